// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"path"
	"time"

	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/transport"
)

// A machine that loses power closes no connection. If it ran the API server, each failover waits until the other
// nodes have noticed that, which takes 45 s with client-go's settings.
//
// With HTTP/1.1 only the kernel checks, so a proxy in between must close the connections of a dead server itself. The
// short timeouts also end the connections to a server that only pauses. To keep that cheap, watches resume without a
// new list. Test: TestSilentConnectionIsReplaced.
const (
	// checkAfter is how long a connection may be idle before it is checked, by an HTTP/2 ping and by TCP keepalive.
	checkAfter = 2 * time.Second
	// answerWithin is how long the server has to answer that check, or to acknowledge data. A request itself may take
	// longer.
	answerWithin = 4 * time.Second
)

// HTTPClient returns an HTTP client with connections of its own, which it replaces when they fall silent. [New] uses
// one, and so should any other client of a program that keeps running.
func HTTPClient(config *rest.Config) (*http.Client, error) {
	c := rest.CopyConfig(config)
	if c.Transport != nil {
		return rest.HTTPClientFor(c)
	}
	server, _, err := rest.DefaultServerUrlFor(c)
	if err != nil {
		return nil, err
	}
	readyz := *server
	readyz.Path = path.Join("/", server.Path, "readyz")
	d := &dials{connect: c.Dial, turn: make(chan struct{}, 1), changed: make(chan struct{})}
	if d.connect == nil {
		d.connect = dialer().DialContext
	}
	// client-go shares no transport that has a dial function, so setTimeouts may change it.
	c.Dial = d.dial
	c.WrapTransport = transport.Wrappers(func(next http.RoundTripper) http.RoundTripper {
		setTimeouts(next)
		return &startAware{next: &reconnecting{next: next, dials: d}, readyz: &readyz}
	}, c.WrapTransport)
	return rest.HTTPClientFor(c)
}

func dialer() *net.Dialer {
	return &net.Dialer{
		Timeout: timeout, Control: limitRetransmissions,
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: checkAfter, Interval: time.Second, Count: int(answerWithin / time.Second)},
	}
}

// setTimeouts sets the times of the TLS handshake and of the HTTP/2 health check in a new transport of client-go.
func setTimeouts(inner http.RoundTripper) {
	for w, ok := inner.(utilnet.RoundTripperWrapper); ok; w, ok = inner.(utilnet.RoundTripperWrapper) {
		inner = w.WrappedRoundTripper()
	}
	if t, ok := inner.(*http.Transport); ok {
		t.TLSHandshakeTimeout = timeout
		t.HTTP2 = &http.HTTP2Config{SendPingTimeout: checkAfter, PingTimeout: answerWithin}
	}
}

// reconnecting makes the loss of a connection cheap for the API server, which may only be slow.
type reconnecting struct {
	next  http.RoundTripper
	dials *dials
}

// RoundTrip implements http.RoundTripper.
func (r *reconnecting) RoundTrip(request *http.Request) (*http.Response, error) {
	ctx, end := r.dials.begin(request.Context())
	response, err := r.next.RoundTrip(request.WithContext(ctx))
	end(err)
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

// unanswered reports whether a request failed without an answer from the API server, or because that server is starting.
func unanswered(err error) bool {
	_, ok := errors.AsType[*url.Error](err)
	return ok
}
