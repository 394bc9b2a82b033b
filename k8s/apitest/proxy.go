// SPDX-License-Identifier: Apache-2.0

package apitest

import (
	"cmp"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"k8s.io/client-go/rest"

	"picot.dev/picot/internal/testkit"
)

// Proxy is a TCP proxy in front of a Server. A test can cut, delay or fail one client's connections while the
// server keeps running.
type Proxy struct {
	t       testing.TB
	server  string // server is the host and port of the API server.
	address string // address is the host and port on which the proxy listens.
	group   sync.WaitGroup

	failing *httptest.Server // failing is a stub server that answers instead of the API server after Proxy.Fail.
	status  atomic.Int64
	delay   atomic.Int64 // delay is how long the proxy delays forwarded data, in nanoseconds.

	accepted, forwarded atomic.Int64 // the numbers of connections and bytes so far

	mu    sync.Mutex
	in    net.Listener      // in accepts the clients' connections. It is nil between Proxy.Cut and Proxy.Restore.
	conns map[net.Conn]bool // conns holds both ends of each connection. The value is false after Proxy.Silence.
}

// Proxy starts a proxy to the server, which stops when the test ends. The server may be restarted while the
// proxy runs.
func (s *Server) Proxy(t testing.TB) *Proxy {
	t.Helper()
	// Bind a second socket to the proxy's TCP port, and never listen on it. That socket keeps other programs
	// from taking the port while Proxy.Cut has closed the listener.
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM, 0)
	testkit.Must(t, err)
	unix.CloseOnExec(fd)
	t.Cleanup(func() { _ = unix.Close(fd) })
	testkit.Must(t, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEPORT, 1))
	testkit.Must(t, unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	at, err := unix.Getsockname(fd)
	testkit.Must(t, err)
	p := &Proxy{t: t, server: strings.TrimPrefix(s.admin.Host, "https://"), conns: map[net.Conn]bool{},
		address: fmt.Sprintf("127.0.0.1:%d", at.(*unix.SockaddrInet4).Port)}
	p.failing = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Connection", "close")
		w.WriteHeader(cmp.Or(int(p.status.Load()), http.StatusServiceUnavailable))
	}))
	p.failing.Config.ErrorLog = log.New(io.Discard, "", 0)
	p.failing.StartTLS()
	t.Cleanup(p.failing.Close)
	p.Restore()
	t.Cleanup(func() {
		p.Cut()
		p.group.Wait()
	})
	return p
}

// Config returns a copy of c that connects through the proxy. The server's certificate stays valid, because
// only the port differs.
func (p *Proxy) Config(c *rest.Config) *rest.Config {
	c = rest.CopyConfig(c)
	c.Host = "https://" + p.address
	testkit.Must(p.t, rest.LoadTLSFiles(c))
	c.CAFile, c.CAData = "", slices.Concat(c.CAData, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: p.failing.Certificate().Raw}))
	return c
}

// Fail closes all open connections and answers each new request with the given HTTP status. Status 0 restores
// normal forwarding.
func (p *Proxy) Fail(status int) {
	p.Cut()
	p.status.Store(int64(status))
	p.Restore()
}

// Delay delays the data in both directions by d, so that requests are slow and watches lag.
func (p *Proxy) Delay(d time.Duration) { p.delay.Store(int64(d)) }

// Traffic returns the number of connections that clients have opened, and of the bytes forwarded in both
// directions.
func (p *Proxy) Traffic() (connections, bytes int64) { return p.accepted.Load(), p.forwarded.Load() }

// Silence makes all open connections discard their data, as if their API server had lost power behind a load
// balancer. New connections work.
func (p *Proxy) Silence() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		p.conns[c] = false
	}
}

func (p *Proxy) forwards(c net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.conns[c]
}

// Cut closes all open connections and refuses new ones, as if the server were down. After Restore, clients
// can resume their watches.
func (p *Proxy) Cut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.in == nil {
		return
	}
	// Close the listener before the open connections, so that clients cannot reconnect.
	_ = p.in.Close()
	p.in = nil
	for c := range p.conns {
		_ = c.Close()
	}
}

// Restore makes the proxy accept connections again after Cut.
func (p *Proxy) Restore() {
	p.t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.in != nil {
		return
	}
	shared := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) (err error) {
		return errors.Join(c.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1) }), err)
	}}
	in, err := shared.Listen(context.Background(), "tcp", p.address)
	testkit.Must(p.t, err)
	p.in = in
	p.group.Go(func() { p.accept(in) })
}

func (p *Proxy) accept(in net.Listener) {
	for {
		c, err := in.Accept()
		if err != nil {
			return
		}
		p.accepted.Add(1)
		server := p.server
		if p.status.Load() != 0 {
			server = p.failing.Listener.Addr().String()
		}
		far, err := net.Dial("tcp", server)
		if err != nil || !p.track(c, far) {
			_ = c.Close()
			if far != nil {
				_ = far.Close()
			}
			continue
		}
		p.group.Go(func() { p.copy(c, far) })
		p.group.Go(func() { p.copy(far, c) })
	}
}

// track records both ends of a connection, so that Cut can close them. It returns false if Cut was called and
// Restore was not.
func (p *Proxy) track(ends ...net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.in == nil {
		return false
	}
	for _, c := range ends {
		p.conns[c] = true
	}
	return true
}

// copy forwards data in one direction, and closes both connections when either fails.
func (p *Proxy) copy(to, from net.Conn) {
	for b := make([]byte, 32<<10); ; {
		n, err := from.Read(b)
		if err == nil && !p.forwards(from) {
			continue
		}
		p.forwarded.Add(int64(n))
		time.Sleep(time.Duration(p.delay.Load()))
		if _, failed := to.Write(b[:n]); err != nil || failed != nil {
			break
		}
	}
	_, _ = to.Close(), from.Close()
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.conns, to)
	delete(p.conns, from)
}
