package main

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

// The user of the loads. It is not root, so the members check its permissions.
const loadUser = "application"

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
	var err error
	if config.TLS, err = a.tlsConfig(); err != nil {
		return nil, err
	}
	return clientv3.New(config)
}

// tlsConfig returns nil without TLS.
func (a access) tlsConfig() (*tls.Config, error) {
	if a.Authority == "" {
		return nil, nil
	}
	text, err := os.ReadFile(a.Authority)
	if err != nil {
		return nil, err
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(text)
	if a.Certificate != "" {
		certificate, err := tls.LoadX509KeyPair(a.Certificate, a.Key)
		if err != nil {
			return nil, err
		}
		config.Certificates = []tls.Certificate{certificate}
	}
	return config, nil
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
