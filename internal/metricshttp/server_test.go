// SPDX-License-Identifier: Apache-2.0

package metricshttp

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// The test opens 300 connections that misbehave. The server must limit the number of open connections and of responses
// in progress, and must still serve a client with another address.
func TestHostileClientsAreBounded(t *testing.T) {
	const endless = "GET /endless HTTP/1.1\r\nHost: node\r\n\r\n"
	for _, c := range []struct {
		name      string
		addresses int    // the number of source addresses of the 300 connections
		sends     string // each connection sends this text, and then reads nothing
		served    string // the server must still answer another client's request for this path
	}{
		{"silent", 1, "", "/metrics"},
		{"header without an end", 1, "GET /metrics HTTP/1.1\r\nX: " + strings.Repeat("x", 4<<10), "/metrics"},
		{"answer is never read", 1, endless, "/metrics"},
		{"answers are never read at many addresses", 20, endless, "/livez"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var answering atomic.Int32
			cheap, costly := http.NewServeMux(), http.NewServeMux()
			cheap.HandleFunc("/livez", func(http.ResponseWriter, *http.Request) {})
			costly.HandleFunc("/metrics", func(http.ResponseWriter, *http.Request) {})
			costly.HandleFunc("/endless", func(w http.ResponseWriter, _ *http.Request) {
				defer answering.Add(-1)
				if n := answering.Add(1); n > maxAnswers {
					t.Errorf("%d answers are in progress, want at most %d", n, maxAnswers)
				}
				for block, err := make([]byte, 64<<10), error(nil); err == nil; {
					_, err = w.Write(block)
				}
			})
			inner, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			l := &countingListener{Listener: inner}
			server := NewServer(cheap, costly)
			go func() { _ = server.Serve(l) }()
			defer server.Close()

			from := func(host int) *net.Dialer {
				return &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(host))}}
			}
			for i := range 300 {
				conn, err := from(1+i%c.addresses).Dial("tcp", l.Addr().String())
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()
				_, _ = io.WriteString(conn, c.sends) // the server may already have closed the connection
			}
			other := &http.Client{Timeout: 4 * time.Minute, Transport: &http.Transport{DialContext: from(200).DialContext, DisableKeepAlives: true}}
			answer, err := other.Get(fmt.Sprintf("http://%s%s", l.Addr(), c.served))
			if err != nil {
				t.Fatal(err)
			}
			answer.Body.Close()
			if answer.StatusCode != http.StatusOK {
				t.Errorf("another client got the status %s, want 200", answer.Status)
			}
			// The server accepts connections in order, so by now it has accepted all 300.
			if n := l.open.Load(); n > maxConnections {
				t.Errorf("%d connections are open, want at most %d", n, maxConnections)
			}
		})
	}
}

// countingListener counts the connections that the server has accepted and not closed.
type countingListener struct {
	net.Listener
	open atomic.Int32
}

func (l *countingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	l.open.Add(1)
	return &countedConn{Conn: conn, open: &l.open}, nil
}

type countedConn struct {
	net.Conn
	open   *atomic.Int32
	closed atomic.Bool
}

func (c *countedConn) Close() error {
	if !c.closed.Swap(true) {
		c.open.Add(-1)
	}
	return c.Conn.Close()
}
