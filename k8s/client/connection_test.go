// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"

	"picot.dev/picot/internal/retry"
	"picot.dev/picot/internal/testkit"
)

// counting is a fake API server with one Node. It counts the connections, lists and watches of its clients.
type counting struct {
	connections, lists, watches atomic.Int32
	delay                       atomic.Int64 // how long a write takes
}

// ServeHTTP implements http.Handler.
func (s *counting) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	const object = `{"kind":"Node","apiVersion":"v1","metadata":{"resourceVersion":"7","annotations":{"k8s.io/initial-events-end":"true"}}}`
	query := r.URL.Query()
	switch {
	case r.Method != http.MethodGet:
		time.Sleep(time.Duration(s.delay.Load()))
		fmt.Fprint(w, object)
	case !query.Has("watch"):
		if query.Get("limit") != "1" { // that request only asks for the server's version
			s.lists.Add(1)
		}
		fmt.Fprint(w, `{"kind":"NodeList","apiVersion":"v1","metadata":{"resourceVersion":"7"}}`)
	default:
		s.watches.Add(1)
		if query.Has("sendInitialEvents") {
			s.lists.Add(1)
		}
		fmt.Fprintln(w, `{"type":"BOOKMARK","object":`+object+`}`)
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}
}

// start serves TLS on a listener, and returns a client with as many watches as an agent has.
func (s *counting) start(t *testing.T, l net.Listener, config *rest.Config) *Client {
	server := &httptest.Server{Listener: l, EnableHTTP2: len(config.NextProtos) == 0, Config: &http.Server{
		Handler: s, ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelError),
		ConnContext: func(ctx context.Context, _ net.Conn) context.Context {
			s.connections.Add(1)
			return ctx
		},
	}}
	server.StartTLS()
	t.Cleanup(func() { _ = server.Config.Close() })
	config.Host = server.URL
	config.Insecure = true
	c, err := New(config)
	testkit.Must(t, err)
	for range watchers / 2 {
		go NewInformer(c.Core().Nodes(), InformerOptions[*corev1.Node]{}).Run(t.Context())
		requests := &cache.ListWatch{
			ListWithContextFunc: func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
				return c.Core().Nodes().List(ctx, o)
			},
			WatchFuncWithContext: func(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
				return c.Stream(ctx, Resource{Name: "nodes"}, o, func(watch.EventType, []byte) (runtime.Object, error) {
					return &corev1.Node{ResourceVersion: "7", Annotations: map[string]string{metav1.InitialEventsAnnotationKey: "true"}}, nil
				})
			},
		}
		go c.Reflect(t.Context(), ReflectOptions{
			Resource: "nodes", From: requests, Example: &corev1.Node{}, To: cache.NewStore(cache.MetaNamespaceKeyFunc), Log: slog.New(slog.DiscardHandler),
		})
	}
	return c
}

const watchers = 8

func write(ctx context.Context, c *Client) error {
	_, err := c.Core().Nodes().Create(ctx, &corev1.Node{}, metav1.CreateOptions{})
	return err
}

// wires is a listener with in-memory connections. A test can make the connections discard or delay their data.
type wires struct {
	ctx      context.Context
	accepted chan net.Conn

	mu sync.Mutex
	// dialed counts the connections. silent is the number of connections, counted from the first, that discard their
	// data. All later connections delay their data until the time "paused".
	dialed, silent int
	paused         time.Time
	// Dials fail until the time "down". refused counts them.
	down    time.Time
	refused int
	// Until the time "cut", a dial gets no answer. It tries again after each retransmitAfter.
	cut time.Time
}

const retransmitAfter = 11 * time.Second

func (w *wires) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 443} }
func (w *wires) Close() error   { return nil }

func (w *wires) Accept() (net.Conn, error) {
	select {
	case c := <-w.accepted:
		return c, nil
	case <-w.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (w *wires) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	w.mu.Lock()
	cut := w.cut
	w.mu.Unlock()
	for time.Now().Before(cut) {
		if !retry.Sleep(ctx, retransmitAfter) {
			return nil, ctx.Err()
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Now().Before(w.down) {
		w.refused++
		return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	}
	w.dialed++
	client, near := net.Pipe()
	far, server := net.Pipe()
	w.carry(w.dialed, near, far)
	w.carry(w.dialed, far, near)
	w.accepted <- server
	return client, nil
}

func (w *wires) carry(number int, from, to net.Conn) {
	context.AfterFunc(w.ctx, func() { _ = from.Close() })
	queue := make(chan []byte, 1000)
	go func() {
		defer close(queue)
		for {
			b := make([]byte, 4096)
			n, err := from.Read(b)
			if err != nil {
				return
			}
			queue <- b[:n]
		}
	}()
	go func() {
		for b := range queue {
			w.mu.Lock()
			silent, until := number <= w.silent, w.paused
			w.mu.Unlock()
			time.Sleep(time.Until(until))
			if !silent {
				_, _ = to.Write(b)
			}
		}
	}()
}

func TestSilentConnectionIsReplaced(t *testing.T) {
	for _, x := range []struct {
		name        string
		silent      int           // how many connections discard their data, including new ones
		pause, slow time.Duration // how long the server is stopped, and how long it takes for a write
		cut         time.Duration // how long dials get no answer
		within      time.Duration // a write must succeed, and all watches must work, within this time
		connections int32         // the maximum number of new connections
	}{
		{name: "the server dies", silent: 1, within: 6 * time.Second, connections: 1},
		{name: "the load balancer chooses the dead server twice more", silent: 3, within: 8 * time.Second, connections: 3},
		{name: "a partition", silent: 1, cut: 20 * time.Second, within: 21 * time.Second, connections: 1},
		{name: "slow answers", slow: 20 * time.Second, within: 20 * time.Second},
		{name: "a short pause", pause: 3900 * time.Millisecond, within: 4 * time.Second},
		{name: "a longer pause", pause: 8 * time.Second, within: 8 * time.Second, connections: 3},
		{name: "half a minute's pause", pause: 30 * time.Second, within: 30 * time.Second, connections: 4},
		{name: "a pause that outlasts the handshakes", pause: 5 * time.Minute, within: 5*time.Minute + 10*time.Second, connections: 13},
	} {
		t.Run(x.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var s counting
				w := &wires{ctx: t.Context(), accepted: make(chan net.Conn, 100)}
				c := s.start(t, w, &rest.Config{Dial: w.dial})
				// Wait, so that client-go's retries end before the test ends.
				t.Cleanup(func() { time.Sleep(time.Minute) })
				time.Sleep(time.Minute + time.Millisecond)
				if connections, watches := s.connections.Swap(0), s.watches.Swap(0); connections != 1 || watches != watchers {
					t.Fatalf("an idle client has opened %d connections and %d watches, want one connection and each watch once", connections, watches)
				}
				s.lists.Store(0)
				s.delay.Store(int64(x.slow))
				began := time.Now()
				w.mu.Lock()
				w.silent = x.silent
				w.paused = began.Add(x.pause)
				w.cut = began.Add(x.cut)
				w.mu.Unlock()
				for write(t.Context(), c) != nil {
					time.Sleep(time.Millisecond)
				}
				if took := time.Since(began); took > x.within {
					t.Fatalf("a write succeeded after %v, want at most %v", took, x.within)
				}
				time.Sleep(time.Until(began.Add(x.within)))
				synctest.Wait()
				if watches := s.watches.Load(); watches < min(x.connections, 1)*watchers {
					t.Errorf("only %d watches have resumed, want all", watches)
				}
				time.Sleep(time.Minute)
				if connections, lists := s.connections.Load(), s.lists.Load(); connections > x.connections || lists > 0 {
					t.Errorf("%d new connections and %d lists, want at most %d and none", connections, lists, x.connections)
				}
			})
		})
	}
}

// All requests share the dials to a server that refuses connections. The first request after the outage succeeds.
func TestRefusedRequestsShareTheirDials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const outage = 30 * time.Second
		var s counting
		w := &wires{ctx: t.Context(), accepted: make(chan net.Conn, 100), down: time.Now().Add(outage)}
		c := s.start(t, w, &rest.Config{Dial: w.dial})
		t.Cleanup(func() { time.Sleep(time.Minute) })
		var writers sync.WaitGroup
		for range 20 {
			writers.Go(func() {
				for time.Now().Before(w.down) {
					began := time.Now()
					_ = write(t.Context(), c)
					if took := time.Since(began); took > connectEvery {
						t.Errorf("a write has waited for %v", took)
					}
					time.Sleep(100 * time.Millisecond)
				}
			})
		}
		time.Sleep(outage)
		testkit.Must(t, write(t.Context(), c))
		writers.Wait()
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.refused > 40 || w.dialed != 1 {
			t.Errorf("%d refused dials and %d connections, want at most 40 and one", w.refused, w.dialed)
		}
	})
}
