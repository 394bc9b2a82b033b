// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"sync"
	"time"

	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/transport"
)

// A machine that loses power closes no connection. If it ran the API server, each failover waits until the other
// nodes have noticed that, which takes 45 s with client-go's settings.
const (
	// checkAfter is how long a connection may be idle before it is checked, by an HTTP/2 ping and by TCP keepalive.
	checkAfter = 2 * time.Second
	// answerWithin is how long the server has to answer that check, or to acknowledge data. A request itself may take
	// longer.
	answerWithin = 4 * time.Second
	// connectEvery is how long a request that waits for a new connection keeps the others from opening their own.
	connectEvery = time.Second
)

// httpClient returns an HTTP client with connections of its own, which it replaces when they fall silent.
func httpClient(config *rest.Config) (*http.Client, error) {
	c := rest.CopyConfig(config)
	if c.Transport != nil {
		return rest.HTTPClientFor(c)
	}
	// client-go shares no transport that has a dial function, so checked may change it.
	if c.Dial == nil {
		c.Dial = dialer().DialContext
	}
	c.WrapTransport = transport.Wrappers(checked, c.WrapTransport)
	return rest.HTTPClientFor(c)
}

func dialer() *net.Dialer {
	return &net.Dialer{
		Timeout: timeout, Control: limitRetransmissions,
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: checkAfter, Interval: time.Second, Count: int(answerWithin / time.Second)},
	}
}

// checked sets the times of the HTTP/2 health check in a new transport of client-go.
func checked(next http.RoundTripper) http.RoundTripper {
	inner := next
	for w, ok := inner.(utilnet.RoundTripperWrapper); ok; w, ok = inner.(utilnet.RoundTripperWrapper) {
		inner = w.WrappedRoundTripper()
	}
	if t, ok := inner.(*http.Transport); ok {
		t.HTTP2 = &http.HTTP2Config{SendPingTimeout: checkAfter, PingTimeout: answerWithin}
	}
	return &reconnecting{next: next, connecting: make(chan struct{}, 1)}
}

// reconnecting makes the loss of a connection cheap for the API server, which may only be slow.
type reconnecting struct {
	next http.RoundTripper
	// connecting is a lock that a request holds until it has a connection. Without it, all watches of a lost
	// connection would each make a TLS handshake, although they then share one connection.
	connecting chan struct{}
}

// RoundTrip implements http.RoundTripper.
func (r *reconnecting) RoundTrip(request *http.Request) (*http.Response, error) {
	select {
	case r.connecting <- struct{}{}:
	case <-request.Context().Done():
		return r.next.RoundTrip(request) // it closes the body, and returns the error of the context
	}
	unlock := sync.OnceFunc(func() { <-r.connecting })
	defer unlock()
	// A load balancer may still choose the dead server. The next request's connection then serves both.
	defer time.AfterFunc(connectEvery, unlock).Stop()
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { unlock() }}
	response, err := r.next.RoundTrip(request.WithContext(httptrace.WithClientTrace(request.Context(), trace)))
	if err == nil && request.URL.Query().Has("watch") {
		response.Body = resumable{response.Body}
	}
	return response, err
}

// resumable is the body of a watch. It reports a lost connection as an early end, after which client-go resumes the
// watch. After any other error it would list all objects again.
type resumable struct{ io.ReadCloser }

// Read implements io.Reader.
func (r resumable) Read(b []byte) (int, error) {
	n, err := r.ReadCloser.Read(b)
	if _, failed := errors.AsType[*net.OpError](err); failed || utilnet.IsHTTP2ConnectionLost(err) {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

// unanswered reports whether a request failed without an answer from the API server.
func unanswered(err error) bool {
	_, ok := errors.AsType[*url.Error](err)
	return ok
}
