package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

const (
	authorityFile   = "authority.pem"
	certificateFile = "member.pem"
	keyFile         = "member.key"
	// The user of the loads. It is not root, so the members check its permissions.
	loadUser = "application"
)

// access holds what a client needs to reach a cluster.
type access struct {
	// Client addresses. The leader's is the first.
	Endpoints []string
	// File of the certificate authority; empty without TLS.
	Authority string
	// Files with which the client identifies itself; empty without mutual TLS.
	Certificate, Key string
	// Empty without authentication.
	User, Password string
	// Takes the place of the password, so that many connections need only one login.
	Token string
	// Whether requests and answers are compressed.
	Gzip bool
}

// connect returns a client with one connection to each of the endpoints.
func (a access) connect(endpoints ...string) (*clientv3.Client, error) {
	config := clientv3.Config{
		Endpoints: endpoints, Username: a.User, Password: a.Password, Token: a.Token,
		DialTimeout: callTimeout, Logger: zap.NewNop(),
	}
	if a.Gzip {
		// The package encoding/gzip would add a header to the calls of all clients. These older options do not.
		config.DialOptions = []grpc.DialOption{
			grpc.WithCompressor(grpc.NewGZIPCompressor()), grpc.WithDecompressor(grpc.NewGZIPDecompressor()),
		}
	}
	if a.Authority != "" {
		text, err := os.ReadFile(a.Authority)
		if err != nil {
			return nil, err
		}
		config.TLS = &tls.Config{RootCAs: x509.NewCertPool()}
		config.TLS.RootCAs.AppendCertsFromPEM(text)
	}
	if a.Certificate != "" {
		certificate, err := tls.LoadX509KeyPair(a.Certificate, a.Key)
		if err != nil {
			return nil, err
		}
		config.TLS.Certificates = []tls.Certificate{certificate}
	}
	return clientv3.New(config)
}

// writeCertificates writes an authority, and a certificate for loopback that all members and clients share.
func writeCertificates(folder string) error {
	authorityKey, authorityErr := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	memberKey, memberErr := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err := errors.Join(authorityErr, memberErr); err != nil {
		return err
	}
	from, until := time.Now().Add(-time.Hour), time.Now().AddDate(1, 0, 0)
	authority := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "authority"}, NotBefore: from, NotAfter: until,
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	member := &x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: "member"}, NotBefore: from, NotAfter: until,
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	sign := func(subject *x509.Certificate, key *ecdsa.PrivateKey) ([]byte, error) {
		return x509.CreateCertificate(rand.Reader, subject, authority, key.Public(), authorityKey)
	}
	authorityBytes, authorityErr := sign(authority, authorityKey)
	memberBytes, memberErr := sign(member, memberKey)
	keyBytes, keyErr := x509.MarshalPKCS8PrivateKey(memberKey)
	write := func(name, kind string, content []byte) error {
		return os.WriteFile(filepath.Join(folder, name), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: content}), 0o600)
	}
	return errors.Join(authorityErr, memberErr, keyErr,
		write(authorityFile, "CERTIFICATE", authorityBytes),
		write(certificateFile, "CERTIFICATE", memberBytes),
		write(keyFile, "PRIVATE KEY", keyBytes))
}

// enableUsers turns authentication on. Afterwards the loads run as loadUser, and c.admin as root.
func (c *cluster) enableUsers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	password := rand.Text()
	for _, name := range []string{"root", loadUser} {
		err := errors.Join(
			errorOf(c.admin.RoleAdd(ctx, name)),
			errorOf(c.admin.UserAdd(ctx, name, password)),
			errorOf(c.admin.UserGrantRole(ctx, name, name)))
		if err != nil {
			return err
		}
	}
	readWrite := clientv3.PermissionType(clientv3.PermReadWrite)
	err := errors.Join(
		errorOf(c.admin.RoleGrantPermission(ctx, loadUser, "/", clientv3.GetPrefixRangeEnd("/"), readWrite)),
		errorOf(c.admin.AuthEnable(ctx)))
	if err != nil {
		return err
	}
	c.access.User, c.access.Password = "root", password
	if err := c.connectAdmin(); err != nil {
		return err
	}
	c.access.User = loadUser
	return nil
}

// errorOf drops the answer of a call.
func errorOf[Answer any](_ Answer, err error) error { return err }
