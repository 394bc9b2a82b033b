// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/agent/metrics"
	"picot.dev/picot/agent/node/ports"
	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/learning"
)

// simCluster runs the control planes of several agents against a simulated API server, in a synctest bubble.
type simCluster struct {
	t        *testing.T
	server   *apisim.Server
	nodes    []*simNode
	replicas []*simReplica
	began    time.Time
	// refreshBudget, if set, replaces the default of the agents that start later.
	refreshBudget float64

	mu      sync.Mutex // guards the fields below, and the mutable fields of nodes and hosts
	hosts   []*simHost
	leaders []*simReplica
}

// simHost is a simulated host that answers probes. The host is behind an endpoint that has no fixed MAC, so the node
// must learn the host's MAC and address.
type simHost struct {
	mac   packet.MAC
	ip    netip.Addr
	node  *simNode
	talks bool // if true, the host sends a frame every second; otherwise it is silent
}

// simNode runs an agent's Kubernetes client code and address learning. The event loop and the workers are only
// simulated.
type simNode struct {
	runDir string
	*simCluster
	name    string
	network string // the network of this node's hosts
	link    *apisim.Link
	skew    atomic.Int64 // the offset of this node's wall clock
	stop    func()

	state model.State
	seen  map[packet.MAC]int64
	ring  []snoop.Observation
	wake  chan struct{}
}

var hostPort = table.NewPortID(0, 1)

func newSimCluster(t *testing.T, networks int) *simCluster {
	c := &simCluster{t: t, server: apisim.New(), began: time.Now()}
	for i := range networks {
		c.server.Put(&v1alpha1.Network{Name: simNetwork(i),
			Spec: v1alpha1.NetworkSpec{NamespaceSelector: &v1alpha1.LabelSelector{}, ID: int32(1 + i), PortSecurity: v1alpha1.PortSecurityNone,
				Prefixes: []v1alpha1.Prefix{"10.0.0.0/8", "fd00::/64"}}})
	}
	c.addReplica()
	c.addReplica()
	return c
}

func simNetwork(i int) string { return fmt.Sprint("net", i) }
func simMAC(i int) packet.MAC { return packet.MACFromUint64(2<<40 | uint64(i)) }
func simIP(i int) netip.Addr {
	return netip.AddrFrom4([4]byte{10, byte(1 + i>>16), byte(i >> 8), byte(i)})
}

func simEndpoint(name, node, network string) *v1alpha1.NetworkEndpoint {
	return &v1alpha1.NetworkEndpoint{Namespace: "default", Name: name,
		Spec: v1alpha1.NetworkEndpointSpec{NodeName: node, Network: v1alpha1.NetworkName(network)}}
}

// addNode adds a node and starts its agent.
func (c *simCluster) addNode(network string) *simNode {
	n := &simNode{simCluster: c, name: fmt.Sprint("node", len(c.nodes)), network: network, link: c.server.Link(), wake: make(chan struct{}, 1)}
	c.nodes = append(c.nodes, n)
	c.server.Put(n.object(), simEndpoint(n.name, n.name, network))
	n.start()
	return n
}

func (n *simNode) object() *corev1.Node {
	return &corev1.Node{Name: n.name}
}

func (c *simCluster) close() {
	for _, n := range c.nodes {
		n.stop()
	}
	for _, r := range c.replicas {
		r.stop()
	}
	time.Sleep(10 * time.Minute) // wait until client-go's goroutines have finished their retries
}

func (n *simNode) start() {
	c := DefaultConfig()
	c.NodeName = n.name
	c.CNI = false
	c.Learning.RefreshBudget = cmp.Or(n.refreshBudget, c.Learning.RefreshBudget)
	c.Log = slog.New(slog.DiscardHandler)
	if n.runDir == "" {
		n.runDir = n.t.TempDir()
	}
	c.RunDir = n.runDir
	k, err := connect(n.link.Config(), &c, metrics.NewTimings(), func() time.Time { return time.Now().Add(time.Duration(n.skew.Load())) })
	testkit.Must(n.t, err)
	k.summary = func() string { return healthySummary }
	k.mayWrite <- true
	n.mu.Lock()
	n.state = model.NewState()
	n.seen = map[packet.MAC]int64{}
	n.ring = nil
	n.mu.Unlock()

	ctx, cancel := context.WithCancel(context.Background())
	var group sync.WaitGroup
	n.stop = func() {
		cancel()
		group.Wait()
	}
	group.Go(k.learner.Start(ctx, n))
	group.Go(func() { k.run(ctx, func(u update) { n.apply(k, u) }) })
	group.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-k.learner.Requests():
				n.mu.Lock()
				k.learner.RunRequests(n, &table.Snapshot{})
				n.mu.Unlock()
			}
		}
	})
}

// kill stops the agent as a crash would: the agent cannot send a final request to the API server.
func (n *simNode) kill() {
	n.link.Set(apisim.Faults{Cut: true})
	n.stop()
	n.link.Set(apisim.Faults{})
}

// apply opens a port for each endpoint.
func (n *simNode) apply(k *kube, u update) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.state.Apply(u.delta)
	k.learner.OnDesired(u.delta, u.hosted, u.synced)
	if !u.synced {
		return
	}
	states := map[model.EndpointKey]ports.State{}
	observed := map[table.PortID]learning.Port{}
	for key, e := range n.state.Endpoints {
		states[key] = (ports.State{Device: e.Interface, Open: true})
		if key.Name == n.name {
			observed[hostPort] = learning.Port{ID: hostPort, Endpoint: key, Up: true}
		}
	}
	k.learner.SnoopPorts(n, observed, &n.state, true)
	k.setPortStates(states)
}

// speak makes the host send an ARP frame. The caller must hold the lock.
func (h *simHost) speak() {
	n := h.node
	n.seen[h.mac] = n.Now()
	n.ring = append(n.ring, snoop.Observation{Time: n.Now(), Port: hostPort, MAC: h.mac, IP: packet.IPFromAddr(h.ip), Class: arpnd.Strong})
	select {
	case n.wake <- struct{}{}:
	default:
	}
}

// The following methods implement learner.Observations and learner.Workers.

func (n *simNode) Now() int64                                      { return int64(time.Since(n.began)) }
func (n *simNode) Wait() <-chan struct{}                           { return n.wake }
func (*simNode) Counts() (reported, full uint64)                   { return 0, 0 }
func (*simNode) Limited() map[table.PortID]uint64                  { return nil }
func (*simNode) Snoop(table.PortID, snoop.SuppressorOptions) error { return nil }

func (*simNode) Signals() *outbox.Reader[snoop.Signal]                 { return outbox.NewReader[snoop.Signal]() }
func (*simNode) SendUplink(int, uint64, []byte) (*atomic.Int64, error) { return nil, nil }

func (n *simNode) SendAsData(uplink int, flow uint64, frame []byte) (*atomic.Int64, error) {
	return n.SendUplink(uplink, flow, frame)
}

func (*simNode) TakeArrivals(string) int { return 0 }

func (n *simNode) Drain(most int, f func(snoop.Observation)) int {
	n.mu.Lock()
	taken := n.ring[:min(most, len(n.ring))]
	n.ring = n.ring[len(taken):]
	n.mu.Unlock()
	for _, o := range taken {
		f(o)
	}
	return len(taken)
}

func (n *simNode) LastSeen(questions []fastpath.Sighting) {
	for i, q := range questions {
		questions[i].At, questions[i].OK = n.seen[q.MAC]
	}
}

func (n *simNode) Send(_ int, probe []byte) error {
	for _, h := range n.hosts {
		if h.node == n && bytes.HasSuffix(probe[:42], h.ip.AsSlice()) { // an ARP frame ends with the target address
			h.speak()
		}
	}
	return nil
}

// healthySummary is a fixed status for a node's Lease. In a real agent the event loop supplies it.
const healthySummary = `{"ports":100,"peers":499,"peersReached":499,"peersEncrypted":499,"transports":{"udp":499},"droppedLastMinute":0,"ready":true}`
