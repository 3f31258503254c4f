package main

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"
)

const (
	authorityFile = "authority.pem"
	tokenKeyFile  = "token.key"
	// Name in the certificate that all members share.
	memberName = "member"
)

type keyKind int

const (
	ecdsaKey keyKind = iota
	rsaKey
)

func (kind keyKind) generate() (crypto.Signer, error) {
	if kind == rsaKey {
		return rsa.GenerateKey(rand.Reader, 2048)
	}
	return ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
}

// write writes a new private key, and returns it.
func (kind keyKind) write(path string) (crypto.Signer, error) {
	key, err := kind.generate()
	if err != nil {
		return nil, err
	}
	encoded, err := x509.MarshalPKCS8PrivateKey(key)
	return key, errors.Join(err, writePEM(path, "PRIVATE KEY", encoded))
}

func writePEM(path, kind string, content []byte) error {
	return os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: content}), 0o600)
}

// authority issues certificates for loopback into a folder.
type authority struct {
	folder      string
	certificate *x509.Certificate
	key         crypto.Signer
}

// newAuthority writes the authority's own certificate to authorityFile.
func newAuthority(folder string) (*authority, error) {
	key, err := ecdsaKey.generate()
	if err != nil {
		return nil, err
	}
	certificate := &x509.Certificate{
		Subject: pkix.Name{CommonName: "authority"}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	a := &authority{folder, certificate, key}
	return a, a.sign(filepath.Join(folder, authorityFile), certificate, key)
}

func (a *authority) sign(path string, certificate *x509.Certificate, key crypto.Signer) error {
	certificate.NotBefore, certificate.NotAfter = time.Now().Add(-time.Hour), time.Now().AddDate(1, 0, 0)
	signed, err := x509.CreateCertificate(rand.Reader, certificate, a.certificate, key.Public(), a.key)
	return errors.Join(err, writePEM(path, "CERTIFICATE", signed))
}

// files returns the paths that issue writes for a name.
func (a *authority) files(name string) (certificate, key string) {
	return filepath.Join(a.folder, name+".pem"), filepath.Join(a.folder, name+".key")
}

// issue writes a key and a certificate that serves both ends of a connection. Members take its name for a user's.
func (a *authority) issue(name string, kind keyKind) error {
	certificatePath, keyPath := a.files(name)
	key, err := kind.write(keyPath)
	if err != nil {
		return err
	}
	return a.sign(certificatePath, &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, key)
}

// writeCertificates writes an authority, and the members' certificate. With mutual TLS, the clients show it too.
func (c *cluster) writeCertificates() (err error) {
	if c.authority, err = newAuthority(c.folder); err != nil {
		return err
	}
	c.access.Authority = filepath.Join(c.folder, authorityFile)
	if c.mutualTLS {
		c.access.Certificate, c.access.Key = c.authority.files(memberName)
	}
	return c.authority.issue(memberName, c.certificateKey)
}

// tokenMethod is a signing method of JSON web tokens, as --auth-token names it.
type tokenMethod string

const (
	hmacTokens  tokenMethod = "HS256"
	ecdsaTokens tokenMethod = "ES256"
	rsaTokens   tokenMethod = "RS256"
)

func (method tokenMethod) writeKey(path string) error {
	switch method {
	case hmacTokens:
		return os.WriteFile(path, []byte(rand.Text()+rand.Text()), 0o600)
	case ecdsaTokens:
		return errorOf(ecdsaKey.write(path))
	case rsaTokens:
		return errorOf(rsaKey.write(path))
	}
	return fmt.Errorf("no key is known for tokens with %s", method)
}
