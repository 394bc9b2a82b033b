// SPDX-License-Identifier: Apache-2.0

package ovsdb

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"

	"picot.dev/picot/internal/boundedfile"
)

// ErrRemote is wrapped by every error about the syntax of a database address, which OVSDB calls a remote.
var ErrRemote = errors.New("bad OVSDB remote")

// Files names the PEM files for a TLS connection to a database.
type Files struct {
	CA, Certificate, Key string
	// ServerName is the name that the server's certificate must have. If it is empty, only the chain is
	// verified, as Open vSwitch does, because the certificates of ovs-pki have no host name.
	ServerName string
}

// Remote is the address of a database: one or more endpoints, which are tried in order.
type Remote struct {
	Endpoints []string
	Files     Files
}

// ParseRemote parses a comma-separated list of unix:PATH, tcp:HOST:PORT and ssl:HOST:PORT, the connection
// methods of ovsdb(7). An IPv6 host must be in brackets.
func ParseRemote(s string, f Files) (Remote, error) {
	r := Remote{Files: f}
	for e := range strings.SplitSeq(s, ",") {
		e = strings.TrimSpace(e)
		method, rest, ok := strings.Cut(e, ":")
		if !ok || rest == "" {
			return Remote{}, fmt.Errorf("%w %q: want unix:PATH, tcp:HOST:PORT or ssl:HOST:PORT", ErrRemote, e)
		}
		switch method {
		case "unix":
			// Open vSwitch resolves a relative path against its run directory, not the working directory.
			if !strings.HasPrefix(rest, "/") {
				return Remote{}, fmt.Errorf("%w %q: the path of a unix remote must be absolute", ErrRemote, e)
			}
		case "tcp", "ssl":
			if _, port, err := net.SplitHostPort(rest); err != nil || port == "" {
				return Remote{}, fmt.Errorf("%w %q: want %s:HOST:PORT (an IPv6 host in brackets)", ErrRemote, e, method)
			}
			if method == "ssl" && (f.CA == "" || f.Certificate == "" || f.Key == "") {
				return Remote{}, fmt.Errorf("%w %q: ssl needs a CA, a certificate and a key file", ErrRemote, e)
			}
		default:
			return Remote{}, fmt.Errorf("%w %q: unknown method %q, want unix, tcp or ssl", ErrRemote, e, method)
		}
		r.Endpoints = append(r.Endpoints, e)
	}
	return r, nil
}

func (r Remote) String() string { return strings.Join(r.Endpoints, ",") }

// dial connects to one endpoint of a Remote.
func dial(ctx context.Context, endpoint string, f Files) (net.Conn, error) {
	dialer := &net.Dialer{Timeout: connectTimeout}
	method, addr, _ := strings.Cut(endpoint, ":")
	if method != "ssl" {
		return dialer.DialContext(ctx, method, addr)
	}
	cfg, err := f.tlsConfig()
	if err != nil {
		return nil, err
	}
	tlsDialer := tls.Dialer{NetDialer: dialer, Config: cfg}
	return tlsDialer.DialContext(ctx, "tcp", addr)
}

// maxPEM is the maximum size of a PEM file. A bundle of all public CAs has about 0.2 MiB.
const maxPEM = 16 * boundedfile.MiB

func (f Files) keyPair() (tls.Certificate, error) {
	cert, certErr := boundedfile.Read(f.Certificate, maxPEM)
	key, keyErr := boundedfile.Read(f.Key, maxPEM)
	if err := cmp.Or(certErr, keyErr); err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

// tlsConfig reads the certificate files on every call, so that the next connection uses rotated certificates.
func (f Files) tlsConfig() (*tls.Config, error) {
	pem, err := boundedfile.Read(f.CA, maxPEM)
	if err != nil {
		return nil, fmt.Errorf("read the CA of the OVSDB remote: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("read the CA of the OVSDB remote: no certificate in %s", f.CA)
	}
	cert, err := f.keyPair()
	if err != nil {
		return nil, fmt.Errorf("read the client certificate of the OVSDB remote: %w", err)
	}
	c := &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{cert}, ServerName: f.ServerName, MinVersion: tls.VersionTLS12}
	if f.ServerName == "" {
		// InsecureSkipVerify turns off Go's checks of both the server's name and its certificate chain. The
		// callback VerifyConnection verifies the chain instead, so only the name stays unchecked.
		c.InsecureSkipVerify = true
		c.VerifyConnection = func(s tls.ConnectionState) error { return verifyChain(roots, s.PeerCertificates) }
	}
	return c, nil
}

func verifyChain(roots *x509.CertPool, chain []*x509.Certificate) error {
	if len(chain) == 0 {
		return errors.New("the server sent no certificate")
	}
	middle := x509.NewCertPool()
	for _, c := range chain[1:] {
		middle.AddCert(c)
	}
	_, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: middle})
	return err
}
