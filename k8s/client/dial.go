// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"crypto/tls"
	"net"
	"net/http/httptrace"
	"sync"
	"time"

	"picot.dev/picot/internal/retry"
)

// connectEvery is the time between two dials while no machine answers, or while the server refuses them. Neither
// costs the API server anything.
const connectEvery = time.Second

// handshakePause returns how long the next dial waits if the server has accepted n connections in a row without
// finishing a TLS handshake. The first pauses are short, because a load balancer may still choose a dead server. An
// unanswered handshake stays open, so a server that has only paused needs no further one.
func handshakePause(n int) time.Duration {
	switch n {
	case 1, 2:
		return connectEvery
	case 3:
		return 6 * time.Second
	}
	return timeout
}

// dials lets the requests of one client open one connection at a time, with backoff. Without it, all watches of a
// lost connection would each make a TLS handshake, although they then share one connection. If the server refuses
// connections, all requests share one attempt per second. Test: TestStoppedServerGetsFewConnections.
type dials struct {
	connect func(ctx context.Context, network, address string) (net.Conn, error)
	// turn is a lock that a request holds until it has a connection, or until its dial has taken connectEvery.
	turn chan struct{}

	mu      sync.Mutex
	changed chan struct{} // closed and replaced when a waiting dial must check the fields below again
	next    time.Time     // no dial begins before this time
	latest  *attempt      // the request that has dialed last; nil once that dial has a result
	began   time.Time     // when the last dial began
	failure error         // the error of the last dial, if it has failed
	// unanswered counts the accepted connections, and failures the failed dials, since the last success.
	unanswered, failures int
}

// attempt is the state of one request. The lock of dials guards the fields other than sent.
type attempt struct {
	sent    time.Time
	waiting bool // true while the request needs a connection
	hasTurn bool
	endDial context.CancelFunc // cancels the request's last dial; nil before the first
}

// attemptKey is the key under which the context of a request holds its attempt.
type attemptKey struct{}

// begin waits for a request's turn. The caller must send the request with the returned context, and then call end
// with the request's error.
func (d *dials) begin(ctx context.Context) (_ context.Context, end func(error)) {
	a := &attempt{sent: time.Now(), waiting: true, hasTurn: true}
	select {
	case d.turn <- struct{}{}:
	case <-ctx.Done():
		return ctx, func(error) {} // the transport closes the body, and returns the error of the context
	}
	trace := &httptrace.ClientTrace{
		GetConn: func(string) { d.change(func() { a.waiting = true }) },
		GotConn: func(httptrace.GotConnInfo) { d.change(func() { d.connected(a) }) },
		// A handshake outlives a request that has timed out.
		TLSHandshakeDone: func(_ tls.ConnectionState, err error) { d.change(func() { d.noteFailure(a, err) }) },
	}
	return httptrace.WithClientTrace(context.WithValue(ctx, attemptKey{}, a), trace), func(err error) {
		d.change(func() {
			if ctx.Err() == nil {
				d.noteFailure(a, err)
			}
			a.waiting = false
			d.passTurn(a)
		})
	}
}

// change calls f with the lock held, and wakes the dials that wait.
func (d *dials) change(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f()
	close(d.changed)
	d.changed = make(chan struct{})
}

func (d *dials) passTurn(a *attempt) {
	if a.hasTurn {
		a.hasTurn = false
		<-d.turn
	}
}

// connected ends the backoff, because a request has got a connection.
func (d *dials) connected(a *attempt) {
	if a.hasTurn {
		d.next = time.Time{}
	} else if time.Until(d.next) > connectEvery {
		// With HTTP/2 the request whose turn it is gets the same connection in a moment.
		d.next = time.Now().Add(connectEvery)
	}
	d.latest = nil
	d.failure = nil
	d.unanswered = 0
	d.failures = 0
	a.waiting = false
	d.passTurn(a)
	if a.endDial != nil {
		// After a partition, each dial that still waits for an answer would become a needless connection.
		a.endDial()
	}
}

// noteFailure sets the time of the next dial, if err is the error of the last one.
func (d *dials) noteFailure(a *attempt, err error) {
	if err == nil || d.latest != a {
		return
	}
	if time.Since(d.began) < timeout {
		d.unanswered = 0 // the server no longer hangs
	}
	d.latest = nil
	d.failure = err
	d.failures++
	d.next = d.began.Add(retry.Backoff{Min: 10 * time.Millisecond, Max: connectEvery}.Delay(d.failures))
}

// dial is the dial function of the HTTP transport.
func (d *dials) dial(ctx context.Context, network, address string) (net.Conn, error) {
	a, ok := ctx.Value(attemptKey{}).(*attempt)
	if !ok {
		return d.connect(ctx, network, address)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := d.await(a, cancel); err != nil {
		return nil, err
	}
	// If this dial stays unanswered, the connection of a later request serves both.
	time.AfterFunc(connectEvery, func() { d.change(func() { d.passTurn(a) }) })
	conn, err := d.connect(ctx, network, address)
	if ctx.Err() != nil {
		return conn, err
	}
	d.change(func() {
		if err == nil && d.latest == a {
			d.unanswered++
			d.next = d.began.Add(handshakePause(d.unanswered))
		}
		d.noteFailure(a, err)
	})
	return conn, err
}

// await returns nil when a request may dial. If a dial that began after the request has failed, await returns that
// dial's error. So a request never fails because of an outage that has already ended.
func (d *dials) await(a *attempt, endDial context.CancelFunc) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	for a.waiting {
		if d.failure != nil && d.began.After(a.sent) {
			return d.failure
		}
		wait := time.Until(d.next)
		if wait <= 0 {
			a.endDial = endDial
			d.latest = a
			d.failure = nil
			d.began = time.Now()
			d.next = d.began.Add(connectEvery)
			return nil
		}
		changed := d.changed
		d.mu.Unlock()
		select {
		case <-changed:
		case <-time.After(wait):
		}
		d.mu.Lock()
	}
	return context.Canceled
}
