// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"picot.dev/picot/agent/capture"
	"picot.dev/picot/agent/node/ports"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xsktest"
)

// onePort is a node whose only port belongs to the endpoint default/p1.
type onePort struct {
	Node
	id table.PortID
}

func (n onePort) Ports() map[string]ports.Port {
	return map[string]ports.Port{"v1": {ID: n.id, Endpoint: model.EndpointKey{Namespace: "default", Name: "p1"}}}
}

// A capture finds the endpoint of a newly added port at its next lookup. If the agent's event loop is busy, the capture
// waits for the loop only once, not once per frame.
func TestCaptureAsksForEndpointsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		id, busy := table.NewPortID(1, 1), false
		s := &Server{Node: onePort{id: id}, InLoop: func(ctx context.Context, f func()) error {
			if busy {
				<-ctx.Done()
				return ctx.Err()
			}
			f()
			return nil
		}}
		c := &capturing{server: s, ctx: context.Background(), lastLookup: time.Now()}
		took := func(want string) time.Duration {
			t.Helper()
			start := time.Now()
			if got := c.Endpoint(id); got != want {
				t.Errorf("port %v is %q, want %q", id, got, want)
			}
			return time.Since(start)
		}
		took("")
		time.Sleep(lookupInterval)
		took("default/p1")

		c.endpoints = nil
		time.Sleep(lookupInterval)
		busy = true
		if d := took(""); d != lookupInterval {
			t.Errorf("the capture waited %v for a busy event loop, want %v", d, lookupInterval)
		}
		if d := took(""); d != 0 {
			t.Errorf("the next frame waited %v, want no wait", d)
		}
		busy = false
		time.Sleep(lookupInterval)
		took("default/p1")
	})
}

// The server rejects a filter parameter that is misspelt, repeated or empty. If the server ignored such a parameter,
// the capture would show every frame.
func TestCaptureRefusesUnknownParameters(t *testing.T) {
	mux := http.NewServeMux()
	new(Server).Handle(context.Background(), mux)
	for query, say := range map[string]string{
		"prot=v1": `unknown parameter "prot"`, "port=v1&port=v2": `parameter "port" is given 2 times`, "ip=": "--ip is given, but empty",
	} {
		rec := httptest.NewRecorder()
		mux.ServeHTTP(rec, httptest.NewRequest(http.MethodGet, "/capture?"+query, nil))
		if rec.Code != http.StatusBadRequest || !strings.Contains(rec.Body.String(), say) {
			t.Errorf("%s: got %d %q, want status 400 with the reason", query, rec.Code, rec.Body)
		}
	}
}

// twoTenants is a node with equally named pods in the Networks red and blue.
type twoTenants struct {
	*walktest.Node
	kernels map[table.PortID]*xsktest.Kernel
}

func (twoTenants) UplinkNames() []string { return []string{"eth0"} }

func (twoTenants) NetworkID(name string) (table.NetworkID, bool) {
	return walktest.Blue, name == "blue"
}

func (n twoTenants) Ports() map[string]ports.Port {
	return map[string]ports.Port{
		"a": {ID: n.PortA, Endpoint: model.EndpointKey{Namespace: "shop", Name: "web"}},
		"c": {ID: n.PortC, Endpoint: model.EndpointKey{Namespace: "bank", Name: "web"}},
	}
}

func serveTwoTenants(t *testing.T) (*Server, twoTenants) {
	n := twoTenants{walktest.NewNode(t), map[table.PortID]*xsktest.Kernel{}}
	e, err := fastpath.New(optiontest.Override(fastpath.DefaultConfig(), fastpath.Config{Workers: 1, MaxPorts: 4}))
	n.Must(err)
	for _, p := range n.Ports() {
		at, err := e.Place()
		n.Must(err)
		socket, kernel := xsktest.New(t, e.Memory(), e.Memory().Shard(at.Shard), xsk.Options{Fill: 256, RX: 256, TX: 256, Completion: 512})
		n.Must(e.AddPort(p.ID.Index(), 0, at, socket))
		n.kernels[p.ID] = kernel
	}
	e.Publish(n.Snapshot())
	n.Must(e.Start())
	t.Cleanup(func() { n.Must(e.Stop()) })
	return &Server{
		Node:   n,
		Engine: e,
		InLoop: func(_ context.Context, f func()) error {
			f()
			return nil
		},
		ForRequest: func(_ http.ResponseWriter, _ *http.Request, f func()) bool {
			f()
			return true
		},
	}, n
}

func TestCaptureHasOnlyTheRequestedNetworkOrPort(t *testing.T) {
	for _, r := range []capture.Request{{Network: "blue"}, {Port: "bank/web"}, {Port: "c"}} {
		s, n := serveTwoTenants(t)
		if _, found := s.deviceOf("other/web"); found {
			t.Error("found a pod of another namespace")
		}
		c, err := s.startCapture(t.Context(), r)
		n.Must(err)
		frame := walktest.UDPFrame(walktest.MACUnknown, walktest.MACA, false, 5, 30)
		for id, kernel := range n.kernels {
			testkit.Until(t, "room for a frame", func() bool { return kernel.Deliver(frame) })
			testkit.Until(t, "the frame is counted", func() bool { return s.Engine.Counters(id.Index()).RX == 1 })
		}
		c.end()
		var got []table.PortID
		c.Drain(func(f *ledger.Captured) { got = append(got, f.From.Port) })
		if !slices.Equal(got, []table.PortID{n.PortC}) {
			t.Errorf("%+v: captured the ports %v, want only %v", r, got, n.PortC)
		}
	}
}

func TestFailedCaptureDoesNotDisturbTheNext(t *testing.T) {
	s, n := serveTwoTenants(t)
	first, err := s.startCapture(t.Context(), capture.Request{ID: "first"})
	n.Must(err)
	disconnected, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := first.serve(disconnected, httptest.NewRecorder()); err == nil {
		t.Fatal("the capture has not failed")
	}
	second, err := s.startCapture(t.Context(), capture.Request{ID: "second", Port: "a"})
	n.Must(err)
	defer second.end()
	first.end()
	mux := http.NewServeMux()
	s.Handle(t.Context(), mux)
	mux.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/capture/stop?id=first", nil))
	if s.running != second || len(second.stop) != 0 || second.gone() {
		t.Error("the second capture has ended with the first")
	}
	n.DeletePort(n.PortA)
	n.Release(n.Snapshot().Version)
	n.AddEndpoint("next", walktest.Blue, walktest.MACB)
	s.Engine.Publish(n.Snapshot())
	if !second.gone() {
		t.Error("the capture continues on the next port at its index")
	}
}

func TestCaptureOfAWrongPortNamesTheRightOne(t *testing.T) {
	s, _ := serveTwoTenants(t)
	for _, x := range []struct {
		transport model.Transport
		port, say string
	}{
		{model.UDP, "eth0", "use --port udp"},
		{model.Native, "udp", "choose an uplink of [eth0]"},
		{model.UDP, "80", "use --l4-port 80"},
	} {
		s.Transport = x.transport
		if _, err := s.startCapture(t.Context(), capture.Request{Port: x.port}); err == nil || !strings.Contains(err.Error(), x.say) {
			t.Fatalf("--port %s with the transport %s: got %v, want %q", x.port, x.transport, err, x.say)
		}
	}
}
