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

	"picot.dev/picot/internal/lab/testnet"
)

// Proxy is a way to a Server that can be cut: what goes through it then breaks,
// and nothing new gets through, while the server itself runs on.
type Proxy struct {
	t       testing.TB
	server  string // host:port
	address string // its own
	group   sync.WaitGroup

	failing *httptest.Server // gets the connections while status is not 0
	status  atomic.Int64
	delay   atomic.Int64 // nanoseconds

	mu    sync.Mutex
	in    net.Listener // nil: cut
	conns map[net.Conn]bool
}

// Proxy opens a way to the server that ends with the test. The server may be
// restarted behind it.
func (s *Server) Proxy(t testing.TB) *Proxy {
	t.Helper()
	// A socket that does not listen keeps the port for Restore.
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	testnet.Must(t, err)
	t.Cleanup(func() { _ = unix.Close(fd) })
	testnet.Must(t, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEPORT, 1))
	testnet.Must(t, unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	at, err := unix.Getsockname(fd)
	testnet.Must(t, err)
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

// Config returns c with the way through the proxy. The server's certificate is
// good for it: it names the host, not the port.
func (p *Proxy) Config(c *rest.Config) *rest.Config {
	c = rest.CopyConfig(c)
	c.Host = "https://" + p.address
	testnet.Must(p.t, rest.LoadTLSFiles(c))
	c.CAFile, c.CAData = "", slices.Concat(c.CAData, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: p.failing.Certificate().Raw}))
	return c
}

// Fail breaks what is open, and answers each new request with an HTTP status. 0 ends that.
func (p *Proxy) Fail(status int) {
	p.Cut()
	p.status.Store(int64(status))
	p.Restore()
}

// Delay holds back what is read in either direction for d, so that requests are slow and watches lag.
func (p *Proxy) Delay(d time.Duration) { p.delay.Store(int64(d)) }

// Cut breaks what is open and refuses new connections, as a server that is down: a client
// continues its watches after Restore, from where they were.
func (p *Proxy) Cut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.in == nil {
		return
	}
	_ = p.in.Close() // before the connections break, and clients make new ones
	p.in = nil
	for c := range p.conns {
		_ = c.Close()
	}
}

// Restore lets things through again.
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
	testnet.Must(p.t, err)
	p.in = in
	p.group.Go(func() { p.accept(in) })
}

func (p *Proxy) accept(in net.Listener) {
	for {
		c, err := in.Accept()
		if err != nil {
			return
		}
		server := p.server
		if p.status.Load() != 0 {
			server = p.failing.Listener.Addr().String()
		}
		far, err := net.Dial("tcp", server)
		if err != nil || !p.keep(c, far) {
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

// keep notes both ends of a connection; false: the way is cut.
func (p *Proxy) keep(ends ...net.Conn) bool {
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

// copy carries one direction; its end ends both.
func (p *Proxy) copy(to, from net.Conn) {
	for b := make([]byte, 32<<10); ; {
		n, err := from.Read(b)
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
