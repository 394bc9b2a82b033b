// SPDX-License-Identifier: Apache-2.0

package keys

import (
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"testing"
	"time"

	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/internal/model"
)

// step is the simulated one-way delay of each datagram.
const step = 10 * time.Millisecond

// cluster connects several Managers through an in-memory network, in simulated time.
type cluster struct {
	t        testing.TB
	now      time.Time
	elapsed  time.Duration
	lifetime time.Duration
	nodes    []*node
	inFlight []flight
	recorded []flight          // every datagram that the Managers have sent
	lose     func(flight) bool // if set, returns true for each Manager datagram that the network must drop
	nonces   map[string]bool   // the key and IV of every encrypted packet, to detect reuse
	lost     int               // the number of workload packets that were encrypted but not delivered
}

type flight struct {
	from, to *node
	payload  []byte
	port     int // the index of the source port
	workload bool
}

// node is a Manager together with simulated workers.
type node struct {
	*Manager
	c        *cluster
	name     string
	address  netip.AddrPort
	id       Identity
	skew     time.Duration // the offset of this node's clock
	busy     time.Duration // the real time that this node's Manager has used during run
	sent     int           // the number of datagrams that this node's Manager has sent
	every    time.Duration // if not zero, the Manager gets CPU time only once in this period
	dropped  int           // the number of messages that found the Manager's queue full
	ring     *esp.Keyring
	receiver esp.Receiver
	box      *outbox.Box[esp.Message]
	reader   *outbox.Reader[esp.Message]
}

func (n *node) SetKeys(k *esp.Keyring)                  { n.ring = k }
func (n *node) Senders() int                            { return 2 }
func (n *node) Handshakes() *outbox.Reader[esp.Message] { return n.reader }

func (n *node) SendUDP(_ netip.Addr, to netip.AddrPort, payload []byte) {
	f := flight{from: n, to: n.c.nodes[to.Port()-1], payload: payload, port: n.sent % esp.Lanes}
	n.sent++
	n.c.recorded = append(n.c.recorded, f)
	if n.c.lose == nil || !n.c.lose(f) {
		n.c.inFlight = append(n.c.inFlight, f)
	}
}

func newCluster(t testing.TB, size int, lifetime time.Duration) *cluster {
	c := &cluster{t: t, now: time.Now(), lifetime: lifetime, nonces: map[string]bool{}}
	for i := range size {
		n := &node{c: c, name: fmt.Sprint("node", i), address: netip.AddrPortFrom(netip.IPv6Loopback(), uint16(i+1))}
		n.newIdentity()
		c.nodes = append(c.nodes, n)
	}
	for _, n := range c.nodes {
		n.restart()
	}
	return c
}

func (n *node) newIdentity() {
	var err error
	n.id, err = NewIdentity()
	if err != nil {
		n.c.t.Fatal(err)
	}
}

// restart replaces the node's agent with an agent that has no sessions. In a large cluster, only the first node knows
// all other nodes.
func (n *node) restart() {
	config := manager.Config{NodeName: n.name, KeyLifetime: n.c.lifetime, Log: slog.New(slog.DiscardHandler)}
	n.Manager = New(config, tables.New(tables.Config{NodeName: n.name}), n.id)
	n.ring = &esp.Keyring{}
	n.receiver = esp.Receiver{Workers: 1}
	n.box = outbox.New[esp.Message](min(2048, 64*len(n.c.nodes)))
	n.reader = outbox.NewReader[esp.Message]()
	n.reader.Add(n.box)
	n.OnUpdate(&manager.Update{DataPath: &manager.DataPath{Handshaker: n}})
	for i, other := range n.c.nodes {
		if i == 0 || n == n.c.nodes[0] || len(n.c.nodes) < 10 {
			n.learn(other.name, other.object())
			n.tables.SetPath(other.name, tables.Path{UDP: other.address})
		}
	}
}

func (n *node) object() *model.Node {
	locator := netip.MustParsePrefix(fmt.Sprintf("2001:db8:%d::/64", n.address.Port()))
	return &model.Node{Name: n.name, Locator: locator, Receives: &model.Receives{PublicKey: n.id.Public}}
}

func (n *node) learn(name string, object *model.Node) {
	d := model.Delta{Nodes: map[string]*model.Node{name: object}}
	n.tables.Apply(d)
	n.OnUpdate(&manager.Update{Desired: d})
}

// upgrade replaces the node's agent with a new agent, which inherits the old agent's sessions.
func (n *node) upgrade() { n.snapshot()() }

// snapshot saves the node's sessions and sequence numbers. It returns a function that takes the node back to them.
func (n *node) snapshot() (restore func()) {
	offered := n.Offer(n.c.now)
	state := make([]byte, n.ring.StateLen())
	n.ring.Save(state)
	return func() {
		n.restart()
		n.Inherit(n.c.now.Add(n.skew), offered)
		n.ring.Restore(state)
	}
}

// seal returns an encrypted workload packet for another node, or nil if there is no session.
func (n *node) seal(to *node) []byte {
	s := n.ring.SessionTo(to.name)
	if s == nil {
		return nil
	}
	b, _ := s.Seal(nil, 1, 7, [][]byte{[]byte("packet")})
	_, out := s.Directions()
	nonce := string(out.Key[:]) + string(b[8:16])
	if n.c.nonces[nonce] {
		n.c.t.Fatalf("%s has used a nonce twice", n.name)
	}
	n.c.nonces[nonce] = true
	return b
}

func (n *node) open(b []byte) esp.Verdict {
	_, _, v := n.receiver.Open(n.ring, slices.Clone(b), int64(n.c.elapsed))
	if v == esp.Forged {
		v = n.receiver.Unwrap(n.ring, b, int64(n.c.elapsed))
	}
	if v == esp.Control {
		if !n.box.Put(n.receiver.Message) {
			n.dropped++
		}
		n.OnUpdate(&manager.Update{Handshakes: true})
	}
	return v
}

// run advances the time by d. If traffic is true, the first two nodes send each other a packet in every step.
func (c *cluster) run(d time.Duration, traffic bool) {
	for range d / step {
		c.now = c.now.Add(step)
		c.elapsed = c.elapsed + step
		arrived := c.inFlight
		c.inFlight = nil
		for _, f := range arrived {
			if f.to.open(f.payload) != esp.Data && f.workload {
				c.lost++
			}
		}
		for i, n := range c.nodes {
			n.OnUpdate(&manager.Update{Probe: c.elapsed%time.Second == 0})
			if n.every > 0 && c.elapsed%n.every != 0 {
				continue
			}
			began := time.Now()
			n.Apply(c.now.Add(n.skew))
			n.busy += time.Since(began)
			n.tables.Compile()
			if !traffic || i > 1 {
				continue
			}
			if b := n.seal(c.nodes[1-i]); b != nil {
				c.inFlight = append(c.inFlight, flight{from: n, to: c.nodes[1-i], payload: b, workload: true})
			} else {
				c.lost++
			}
		}
	}
}

// wantConnected fails the test unless packets pass in both directions.
func (c *cluster) wantConnected(a, b *node) {
	c.t.Helper()
	if there, back := b.open(a.seal(b)), a.open(b.seal(a)); there != esp.Data || back != esp.Data {
		c.t.Fatalf("the packets between %s and %s got the verdicts %d and %d", a.name, b.name, there, back)
	}
}

// connectedPair returns two nodes that have started at the same moment, and so have made simultaneous handshakes.
func connectedPair(t testing.TB, lifetime time.Duration) (c *cluster, a, b *node) {
	c = newCluster(t, 2, lifetime)
	c.run(10*step, false)
	c.wantConnected(c.nodes[0], c.nodes[1])
	return c, c.nodes[0], c.nodes[1]
}
