// SPDX-License-Identifier: Apache-2.0

package metricshttp

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// These limits bound the resources that all HTTP clients together can use. Every pod can reach the metrics
// port, and must not be able to exhaust the memory of the process that forwards frames.
const (
	maxConnections = 64
	// maxAnswers is the maximum number of expensive requests, such as metrics scrapes, that the server
	// handles at once. It handles at most one at a time for each client address.
	maxAnswers     = 4
	maxHeaderBytes = 8 << 10
	readTimeout    = 5 * time.Second
	writeTimeout   = 20 * time.Second // the time limit for an HTTP response, including the request's time in the queue
	idleTimeout    = 2 * time.Minute  // how long an idle connection stays open; longer than a usual scrape interval
)

// NewServer returns an HTTP server for clients that are not trusted. Requests for a path in the mux cheap are
// served immediately. All other requests go to the handler costly, which serves only a few at a time, and
// only one for each client address. If too many connections are open, the server closes the oldest one of the
// address that has the most, so one client cannot lock another out.
//
// NewServer registers the pattern "/" in the mux, so the caller must not.
func NewServer(cheap *http.ServeMux, costly http.Handler) *http.Server {
	c := &clients{turns: make(chan struct{}, maxAnswers), byAddress: map[netip.Addr]*client{}}
	cheap.Handle("/", c.inTurn(costly))
	return &http.Server{
		Handler: cheap, MaxHeaderBytes: maxHeaderBytes, ReadTimeout: readTimeout, WriteTimeout: writeTimeout, IdleTimeout: idleTimeout,
		ConnContext: c.add,
		ConnState: func(conn net.Conn, state http.ConnState) {
			if state == http.StateClosed {
				c.remove(conn)
			}
		},
	}
}

// clients tracks the open connections by their remote address.
type clients struct {
	// turns is a semaphore that limits how many expensive requests, such as metrics scrapes, the server
	// handles at once.
	turns chan struct{}

	mu        sync.Mutex // mu guards byAddress, open and each client's list of connections
	byAddress map[netip.Addr]*client
	open      int
}

type client struct {
	// turn is a semaphore that limits this client to one expensive request, such as a metrics scrape, at a
	// time.
	turn        chan struct{}
	connections []connection // the client's open connections, oldest first
}

type connection struct {
	net.Conn
	cancel context.CancelFunc // cancels the connection's request if the request is still queued
}

// turnKey is the context key under which a request finds the semaphore of its client.
type turnKey struct{}

func addressOf(conn net.Conn) netip.Addr {
	remote, _ := conn.RemoteAddr().(*net.TCPAddr)
	return remote.AddrPort().Addr()
}

// add records a new connection and returns the context for its requests. If too many connections are open, it
// closes the oldest one of the client that has the most.
func (c *clients) add(ctx context.Context, conn net.Conn) context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	address := addressOf(conn)
	owner := c.byAddress[address]
	if owner == nil {
		owner = &client{turn: make(chan struct{}, 1)}
		c.byAddress[address] = owner
	}
	ctx, cancel := context.WithCancel(context.WithValue(ctx, turnKey{}, owner.turn))
	owner.connections = append(owner.connections, connection{conn, cancel})
	c.open++
	if c.open > maxConnections {
		var greediest *client
		for _, other := range c.byAddress {
			if greediest == nil || len(other.connections) > len(greediest.connections) {
				greediest = other
			}
		}
		oldest := greediest.connections[0].Conn
		_ = oldest.Close()
		c.removeLocked(oldest)
	}
	return ctx
}

func (c *clients) remove(conn net.Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removeLocked(conn)
}

func (c *clients) removeLocked(conn net.Conn) {
	address := addressOf(conn)
	owner := c.byAddress[address]
	if owner == nil {
		return
	}
	i := slices.IndexFunc(owner.connections, func(open connection) bool { return open.Conn == conn })
	if i < 0 {
		return
	}
	owner.connections[i].cancel()
	owner.connections = slices.Delete(owner.connections, i, i+1)
	c.open--
	if len(owner.connections) == 0 {
		delete(c.byAddress, address)
	}
}

// inTurn returns a handler that makes each request wait until its client has no other request in progress,
// and the server has fewer than maxAnswers. A request that waits too long gets status 503.
func (c *clients) inTurn(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), writeTimeout/2)
		defer cancel()
		own, _ := ctx.Value(turnKey{}).(chan struct{})
		for _, turns := range []chan struct{}{own, c.turns} {
			select {
			case turns <- struct{}{}:
				defer func() { <-turns }()
			case <-ctx.Done():
				http.Error(w, "too many requests are in progress: try again later", http.StatusServiceUnavailable)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}
