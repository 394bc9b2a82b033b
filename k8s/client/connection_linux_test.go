// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"testing"

	"k8s.io/client-go/rest"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/testnet"
)

// The client also replaces a dead connection that does not use HTTP/2. HTTP/1.1 has no ping, so the kernel must notice
// that the server acknowledges nothing. Without picot's socket options, the kernel needs minutes to notice a dead
// watch, and a write times out after 30 s.
func TestSilentConnectionIsReplacedWithoutHTTP2(t *testing.T) {
	testkit.RequireRoot(t)
	t.Parallel()
	ns := testnet.New(t, "api")
	ns.IP(t, "link set lo up")
	var l net.Listener
	testkit.Must(t, ns.Do(func() (err error) {
		l, err = net.Listen("tcp", "127.0.0.1:0")
		return err
	}))
	var ports sync.Map
	var s counting
	c := s.start(t, l, &rest.Config{NextProtos: []string{"http/1.1"},
		Dial: func(ctx context.Context, network, address string) (conn net.Conn, err error) {
			err = ns.Do(func() (err error) {
				conn, err = dialer().DialContext(ctx, network, address)
				return err
			})
			if err == nil {
				ports.Store(conn.LocalAddr().(*net.TCPAddr).Port, nil)
			}
			return conn, err
		}})
	testkit.Until(t, "all watches", func() bool { return s.watches.Load() == watchers })
	testkit.Must(t, write(t.Context(), c))
	// Add routing rules that drop the server's packets. These rules must come before the rule for the routing table
	// "local".
	ns.IP(t, "rule add pref 2 table local")
	ns.IP(t, "rule del pref 0")
	for port := range ports.Range {
		ns.IP(t, fmt.Sprintf("rule add pref 1 ipproto tcp dport %d blackhole", port))
	}
	ns.IP(t, "route flush cache")
	testkit.Eventually(t, "a write and all watches to work again", func() error {
		err := write(t.Context(), c)
		if errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("the kernel did not end the connection: %v", err)
		}
		if err != nil || s.watches.Load() < 2*watchers {
			return fmt.Errorf("%d watches: %v", s.watches.Load(), err)
		}
		return nil
	})
	if lists := s.lists.Load(); lists != watchers {
		t.Errorf("%d lists, want only the first %d", lists, watchers)
	}
}
