// SPDX-License-Identifier: Apache-2.0

package ovsdb

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"
)

// ErrCertificate reports that, on a TLS connection to a database, the client or the server rejected the
// other's certificate.
var ErrCertificate = errors.New("certificate refused")

// explain returns the TLS error behind a failed connection, or err if TLS was not the cause. A server rejects
// a client certificate only after the handshake (RFC 8446 section 4.4.2), and a request may then see only a
// closed connection. explain therefore repeats the handshake and reads the alert.
func explain(ctx context.Context, endpoint string, f Files, err error) error {
	addr, ok := strings.CutPrefix(endpoint, "ssl:")
	_, unfit := errors.AsType[unfitError](err)
	if !ok || unfit {
		return err
	}
	cfg, cfgErr := f.tlsConfig()
	if cfgErr != nil {
		return cfgErr
	}
	if cause := handshake(ctx, addr, cfg); cause != nil {
		return fmt.Errorf("%w: %w (check the CA, certificate and key configured here, and the server's)", ErrCertificate, cause)
	}
	return err
}

// handshake returns the error of a TLS connection to addr. It returns nil if TLS works or if addr is
// unreachable.
func handshake(ctx context.Context, addr string, cfg *tls.Config) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	var nd net.Dialer
	raw, err := nd.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil
	}
	defer raw.Close()
	c := tls.Client(raw, cfg)
	if err := c.HandshakeContext(ctx); err != nil {
		return err
	}
	_ = c.SetReadDeadline(time.Now().Add(time.Second))
	_, err = c.Read(make([]byte, 1))
	if errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, io.EOF) {
		// A timeout means that the server accepted the client's certificate and waits for a request. EOF
		// means that the server closed the connection without a TLS alert. Neither is a TLS error.
		return nil
	}
	return err
}
