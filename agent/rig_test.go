// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/kernel/device/devicetest"
	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/agent/kernel/routes/routestest"
	"picot.dev/picot/agent/lifecycle/upgrade"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/resolve"
)

// world simulates one node with an in-memory kernel. A test can start several agents on that node, one after another.
// The simulation runs in a synctest bubble, so time advances only while all goroutines are blocked.
type world struct {
	t        *testing.T
	devices  *devicetest.Kernel
	kernel   struct{ device.Kernel } // the agent calls the fake devices through this field; a test may put a wrapper here
	routes   *routestest.Kernel
	links    []linkmon.Event
	log      *logLines
	config   Config
	felixPin string
	// underlay answers the probes that the agent sends to other nodes.
	underlay *fakeUnderlay

	agent  *Agent
	cancel context.CancelFunc
	end    chan error // receives the result of the agent's event loop
}

const (
	uplinkIndex = 10
	uplinkName  = "up0"
	workloads   = 3 // the workloads have the devices v1, v2 and v3, with the indexes 101, 102 and 103
)

// These constants repeat limits of the agent's managers, which the tests check.
const (
	lastRetry   = 10 * time.Second // the longest backoff
	earlyRetry  = time.Second      // the shortest time between two retries that are triggered by events
	peersAtOnce = 50               // the maximum number of nodes that the agent probes per second
)

// inWorld runs a test on a simulated node that has an uplink and the workload devices. The test must start the agent
// and send it the desired state.
func inWorld(t *testing.T, test func(*world)) {
	t.Helper()
	apisim.Test(t, func(t *testing.T) {
		w := &world{t: t, devices: devicetest.New(), routes: routestest.New(), log: &logLines{}, underlay: newUnderlay()}
		w.plug(uplinkIndex, uplinkName)
		for i := 1; i <= workloads; i++ {
			w.plug(100+i, fmt.Sprintf("v%d", i))
		}
		w.routes.SetLink(uplinkIndex, routes.Link{Name: uplinkName, MAC: packet.MAC{2, 0, 0, 0, 1, 0}, MTU: 1600})
		w.routes.SetLinkAddresses(uplinkIndex, netip.MustParseAddr("fe80::1"))
		gateway := netip.MustParseAddr("fd00::fe")
		w.routes.SetPath(gateway, routes.Path{Link: uplinkIndex, MTU: 1600, OnLink: true})
		w.routes.SetNeighbor(routes.Neighbor{
			Link: uplinkIndex, IP: gateway, MAC: packet.MAC{2, 0, 0, 0, 9, 9}, Usable: true,
		})
		for _, n := range good().Nodes {
			l, err := srv6.LocatorFrom(n.Locator)
			if err != nil {
				t.Fatal(err)
			}
			w.routes.SetHops(srv6.NewSID(l, srv6.DefaultFunction, 0, 0).Addr(), routes.Hop{Link: uplinkIndex, Gateway: gateway, Weight: 1})
		}
		w.config = optiontest.Override(DefaultConfig(), Config{
			NodeName: "node1", Uplinks: []string{uplinkName}, Manifests: t.TempDir(), RunDir: t.TempDir(), BPFFS: t.TempDir(),
			Transport: model.Native, Workers: 1, MaxPorts: 16, Log: slog.New(slog.NewTextHandler(w.log, nil)),
		})
		w.config.SweepGrace = 0
		w.config.DeletionHold = 0
		w.config.StateDir = ""
		w.config.identity.Public = testKey
		if err := w.config.Validate(); err != nil {
			t.Fatal(err)
		}
		defer w.die()
		test(w)
	})
}

// plug adds a device to the fake kernel and to the list that listLinks sends.
func (w *world) plug(index int, name string) {
	w.devices.AddDevice(index, name, 1)
	w.links = append(w.links, linkmon.Event{Kind: linkmon.Added, Link: linkmon.Link{
		Index: index, Name: name, MTU: 1500, Admin: true, Carrier: true, Up: true,
	}})
}

// good returns a valid desired state: one dual-stack network, an endpoint on each workload device, and a second node
// with one endpoint.
func good() model.State {
	c := resolve.Candidates{
		Networks: []model.Network{{
			Name: "red", ID: 100,
			Prefixes: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24"), netip.MustParsePrefix("fd00:10::/64")},
		}},
		Nodes: []model.Node{
			{Name: "node1", Locator: netip.MustParsePrefix("2001:db8:0:1::/64")},
			{Name: "node2", Locator: netip.MustParsePrefix("2001:db8:0:2::/64"), NextHop: netip.MustParseAddr("fd00::fe")},
		},
	}
	for i := 1; i <= workloads+1; i++ {
		e := endpoint(i)
		if i > workloads {
			e.Node = "node2"
		}
		c.Endpoints = append(c.Endpoints, e)
	}
	s, problems := new(resolve.Standalone).Resolve(c)
	if len(problems) > 0 {
		panic(fmt.Sprint(problems))
	}
	return s
}

// families lists IPv4 and IPv6, each with a function that returns the address of endpoint i. Tests check endpoints in
// both families. The underlay is IPv6 only, because it uses SRv6.
var families = []struct {
	name string
	of   func(i int) netip.Addr
}{
	{"v4", func(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, byte(10 + i)}) }},
	{"v6", func(i int) netip.Addr { return netip.MustParseAddr(fmt.Sprintf("fd00:10::%d", 10+i)) }},
}

func endpoint(i int) model.Endpoint {
	return model.Endpoint{
		Namespace: "default", Name: fmt.Sprintf("p%d", i),
		Profile: ";", Network: "red", Node: "node1", MAC: packet.MAC{2, 0, 0, 0, 0, byte(i)}, Interface: fmt.Sprintf("v%d", i),
		Addresses: []netip.Addr{families[0].of(i), families[1].of(i)},
	}
}

// all returns the delta that leads from an empty state to s.
func all(s model.State) model.Delta { return model.Diff(model.NewState(), s) }

// start starts an agent that has not yet received any devices or desired state.
func (w *world) start() {
	w.t.Helper()
	w.create()
	w.run()
}

// create builds an agent, but does not run its event loop.
func (w *world) create() {
	w.t.Helper()
	w.kernel.Kernel = w.devices
	a, err := assemble(platform{devices: &w.kernel, routes: w.routes, felixPin: w.felixPin, close: func() {}}, w.config, &upgrade.Owner{})
	if err == nil {
		err = a.newEngine() // the engine is never started, so it has no sockets
	}
	if err != nil {
		w.t.Fatal(err)
	}
	w.agent = a
	w.use(w.devices, noFrames{})
}

// use replaces parts of the agent's data path.
func (w *world) use(sockets device.Sockets, sender manager.Sender) {
	w.agent.node.SetDataPath(manager.DataPath{Engine: w.agent.engine, Sockets: sockets, Sender: sender, Prober: w.underlay})
}

// loseSocket reports to the agent that a port's socket can no longer send. Call loseSocket inside w.ask, so that it
// runs in the event loop.
func (w *world) loseSocket(device string) {
	w.agent.node.OnSocket(fastpath.SocketEvent{Port: w.agent.node.Ports()[device].ID.Index(), Uplink: -1, State: fastpath.SocketGone})
}

// run starts the agent's event loop in the background.
func (w *world) run() {
	var ctx context.Context
	ctx, w.cancel = context.WithCancel(context.Background())
	w.end = make(chan error, 1)
	go w.agent.publishFindings(ctx)
	go func() { w.end <- w.agent.loop(ctx) }()
}

// noFrames is a sender that discards every frame.
type noFrames struct{}

func (noFrames) Send(int, []byte) error { return nil }

// die stops the agent without any cleanup, as SIGKILL does.
func (w *world) die() {
	if w.agent == nil {
		return
	}
	w.cancel()
	synctest.Wait()
	if err := w.agent.engine.Stop(); err != nil {
		w.t.Error(err)
	}
	w.agent = nil
	w.devices.Die()
}

// listLinks sends the list of devices to the agent.
func (w *world) listLinks() { w.agent.links <- w.links }

// say sends a change of the desired state to the agent, from a source that has synced.
func (w *world) say(d model.Delta) { w.agent.desired <- update{delta: d, synced: true} }

// sayNot is like say, but the source has not synced yet.
func (w *world) sayNot(d model.Delta) { w.agent.desired <- update{delta: d} }

// pass advances the simulated time by d, and waits until all goroutines are blocked.
func (w *world) pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// started starts an agent, sends it the devices and the state good(), and fails the test unless it becomes ready.
func (w *world) started() {
	w.t.Helper()
	w.start()
	w.listLinks()
	w.say(all(good()))
	w.pass(time.Second)
	if waiting := w.waiting(); len(waiting) > 0 {
		w.t.Fatalf("the agent is not ready: %q", waiting)
	}
	w.bound("once ready", good())
	w.mutations()
}

// waiting returns the findings that keep the agent from being ready.
func (w *world) waiting() (list []string) {
	w.t.Helper()
	w.ask(func() { list = w.agent.status().Findings.Only(finding.Unready).Sorted().Strings() })
	return list
}

// ask runs f in the agent's event loop and waits for it.
func (w *world) ask(f func()) {
	w.t.Helper()
	if err := w.agent.ask(context.Background(), f); err != nil {
		w.t.Fatal(err)
	}
}

// mutations returns, sorted, the changes that the agent has made to the fake kernel's devices and routes since the last
// call.
func (w *world) mutations() []string {
	m := append(w.devices.Mutations(), w.routes.Mutations()...)
	slices.Sort(m)
	return m
}

// want fails the test unless the kernel has had exactly these changes, in any order, since the last check.
func (w *world) want(what string, want ...string) {
	w.t.Helper()
	got := w.mutations()
	slices.Sort(want)
	if !slices.Equal(got, want) {
		w.t.Errorf("%s: the changes in the kernel are\n%s\nwant\n%s", what, strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// bound checks the workers' tables. The tables must map the IPv4 and IPv6 address of each endpoint in s to that
// endpoint's MAC, and must have no entry for any other endpoint.
func (w *world) bound(what string, s model.State) {
	w.t.Helper()
	w.ask(func() {
		snapshot := w.agent.node.Snapshot()
		net, _ := snapshot.NetworkByID(100) // if the network is missing, net is zero and has no neighbors
		for i := 1; i <= workloads+1; i++ {
			e, want := s.Endpoints[endpoint(i).EndpointKey]
			for _, f := range families {
				n, ok := snapshot.Neighbor(net, packet.IPFromAddr(f.of(i)))
				if ok != want || (ok && n.MAC48() != e.MAC.Uint64()) {
					w.t.Errorf("%s, %s: endpoint %d has a neighbor entry: %t, want %t (with its MAC)", what, f.name, i, ok, want)
				}
			}
		}
	})
}

// closed fails the test if frames from any workload device can reach the host's network stack.
func (w *world) closed(what string) {
	w.t.Helper()
	if open := w.devices.Open("v"); len(open) > 0 {
		w.t.Errorf("%s: frames from %v can reach the host's network stack", what, open)
	}
}

// ended reports whether the event loop has returned, and with which error.
func (w *world) ended() (err error, ended bool) {
	select {
	case err = <-w.end:
		w.end <- err
		return err, true
	default:
		return nil, false
	}
}

// logLines is a writer that stores the agent's log lines.
type logLines struct {
	mu   sync.Mutex
	text []string
}

func (l *logLines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text = append(l.text, string(b))
	return len(b), nil
}

func (l *logLines) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.text)
}
