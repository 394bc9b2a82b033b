// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"time"
)

// Upload sends n random bytes over TCP from a to an address of b. It returns an error unless exactly the same
// bytes arrive.
func Upload(a, b *Pod, to netip.Addr, n int) error {
	connecting, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	client, server, err := Connect(connecting, a, b, to)
	if err != nil {
		return err
	}
	sending, cancel := context.WithTimeout(context.Background(), 4*time.Minute)
	defer cancel()
	return Transfer(sending, client, server, n)
}

// Connect returns both ends of a new TCP connection from a to an address of b. ctx limits only the handshake.
func Connect(ctx context.Context, a, b *Pod, to netip.Addr) (client, server net.Conn, err error) {
	var l net.Listener
	if err := b.Do(func() (err error) {
		l, err = net.Listen("tcp", netip.AddrPortFrom(to, 0).String())
		return err
	}); err != nil {
		return nil, nil, err
	}
	defer l.Close()
	defer context.AfterFunc(ctx, func() { l.Close() })()
	if err := a.Do(func() (err error) {
		client, err = new(net.Dialer).DialContext(ctx, "tcp", l.Addr().String())
		return err
	}); err != nil {
		return nil, nil, err
	}
	server, err = l.Accept()
	if err != nil {
		return nil, nil, errors.Join(err, ctx.Err(), client.Close())
	}
	return client, server, nil
}

// Transfer writes n random bytes to one end of a connection, and returns an error unless exactly the same bytes
// arrive at the other end. It closes both ends.
func Transfer(ctx context.Context, from, to net.Conn, n int) error {
	defer to.Close()
	defer context.AfterFunc(ctx, func() { to.Close() })()
	sent := make([]byte, n)
	_, _ = rand.Read(sent) // it never fails
	written := make(chan error, 1)
	go func() {
		_, err := from.Write(sent)
		from.Close()
		written <- err
	}()
	got, err := io.ReadAll(to)
	from.Close() // this ends a write that still waits
	err = errors.Join(err, <-written)
	if err != nil {
		return fmt.Errorf("after %d of %d bytes: %w", len(got), n, errors.Join(ctx.Err(), err))
	}
	if !bytes.Equal(got, sent) {
		return fmt.Errorf("the %d bytes that arrived differ from the %d that were sent", len(got), n)
	}
	return nil
}
