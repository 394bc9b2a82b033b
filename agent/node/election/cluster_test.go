// SPDX-License-Identifier: Apache-2.0

package election

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/external"
)

// node is a simulated node with its agent.
type node struct {
	name     string
	election *Election // nil while no agent runs
	selected bool
	fault    string
	noAPI    bool
	island   int // only nodes on the same island reach each other
	peers    []string
	nic

	lease         external.Lease // the node's cache of the Lease
	listed, open  bool
	asked, before []string // the nodes that this node queried in the last round, and in the round before
	opens         int
	announcements int
}

// cluster simulates the nodes and the Lease, one round at a time.
type cluster struct {
	t       *testing.T
	network string
	nodes   []*node
	byName  map[string]*node
	lease   external.Lease
	writes  int // the number of attempted writes of the Lease
	version int
	lan
	// mostActive is the largest number of nodes that had the port open at the same time.
	mostActive int
}

// newCluster starts a cluster in which every node may hold the external port, and waits until one node holds the port.
// The name of the network determines the order in which the nodes compete for the port.
func newCluster(t *testing.T, network string, size int) *cluster {
	c := &cluster{t: t, network: network, byName: map[string]*node{}}
	for i := range size {
		n := &node{name: fmt.Sprintf("node%03d", i), selected: true}
		for j := range size {
			if j != i {
				n.peers = append(n.peers, fmt.Sprintf("node%03d", j))
			}
		}
		c.nodes = append(c.nodes, n)
		c.byName[n.name] = n
		c.start(n, model.Holder{})
	}
	c.settles(4 * time.Second)
	c.run(5 * time.Second)
	return c
}

func (c *cluster) start(n *node, saved model.Holder) {
	n.election = New(c.network, n.name, saved)
	n.lease = external.Lease{}
	n.listed = false
	n.open = false
	n.asked = nil
	n.before = nil
}

// kill ends a node's agent. It returns the agent's saved record of which node holds the external port.
func (c *cluster) kill(n *node) model.Holder {
	saved := n.election.Holder()
	n.election, n.open = nil, false
	return saved
}

func (c *cluster) store(l external.Lease) {
	c.version++
	c.lease, c.lease.Version = l, strconv.Itoa(c.version)
}

// step runs one election round on all nodes. All nodes see the Lease as it was at the start of the round, so their
// writes can conflict.
func (c *cluster) step() {
	watched := c.lease
	for _, n := range c.nodes {
		if n.election == nil {
			continue
		}
		if !n.noAPI {
			n.lease = watched
			n.listed = true
		}
		c.checkLink(n)
		a := n.election.Step(c.facts(n))
		if a.Write != nil && !n.noAPI {
			c.write(n, *a.Write)
		}
		if a.Open && !n.open {
			n.opens++
		}
		if a.Announce {
			n.announcements++
		}
		n.open = a.Open
		n.before = n.asked
		n.asked = a.Ask
	}
	c.mostActive = max(c.mostActive, len(c.active()))
}

func (c *cluster) facts(n *node) Facts {
	f := Facts{
		Lease: n.lease, Listed: n.listed, Selected: n.selected, Fault: n.fault, Open: n.open, Members: true,
		Lost: n.check.Lost(), Better: n.check.Better(),
		Peers: n.peers, Alive: func(string) bool { return true }, Answers: map[string]Answer{},
	}
	for _, name := range n.asked {
		// The first answer takes two rounds: one to send the query, and one to read the reply.
		if m := c.byName[name]; m.election != nil && m.island == n.island && slices.Contains(n.before, name) {
			state, holder := Answer{Holder: m.election.Holder(), Active: m.open}.Encode()
			f.Answers[name] = Decode(state, holder, []string{n.name}, f.Peers)
		}
	}
	return f
}

// write stores the Lease that node n writes. It applies the API server's version check and the rules of the admission
// policy picot-lease.
func (c *cluster) write(n *node, l external.Lease) {
	c.writes++
	if n.lease.Version != c.lease.Version {
		return
	}
	namesAnother := l.Node != n.name && l.Node != ""
	releasesAnother := l.Node == "" && c.lease.Node != "" && c.lease.Node != n.name
	if (namesAnother || releasesAnother) && l.Holder != c.lease.Holder {
		c.t.Fatalf("%s replaces %+v by %+v, which the admission policy refuses", n.name, c.lease, l)
	}
	c.store(l)
}

func (c *cluster) run(d time.Duration) {
	for range d / Round {
		c.step()
	}
}

func (c *cluster) active() []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return !n.open })
}

// holder returns the node that holds the external port according to the Lease.
func (c *cluster) holder() *node { return c.byName[c.lease.Node] }

// other returns a node that does not hold the Lease.
func (c *cluster) other() *node {
	return c.nodes[slices.IndexFunc(c.nodes, func(n *node) bool { return n != c.holder() })]
}

// settles waits until only the node that holds the Lease has the external port open, and all running agents agree on
// that node. settles ignores the nodes in "except".
func (c *cluster) settles(within time.Duration, except ...*node) {
	c.t.Helper()
	for range within / Round {
		c.step()
		if h := c.holder(); h != nil && h.open && !slices.Contains(except, h) && !slices.ContainsFunc(c.nodes, func(n *node) bool {
			if n.election == nil || slices.Contains(except, n) {
				return false
			}
			return n.election.Holder() != c.lease.Holder || (n.open && n != h)
		}) {
			return
		}
	}
	c.t.Fatalf("the nodes do not agree on one holder after %v: the Lease is %+v, and %d nodes are active", within, c.lease, len(c.active()))
}

// stays runs the cluster for half a minute, and checks that the node h keeps the external port without a new election.
// It returns the number of attempted writes of the Lease.
func (c *cluster) stays(h *node) (writes int) {
	c.t.Helper()
	term, writes := h.election.Holder(), c.writes
	for i := range 30 * time.Second / Round {
		c.step()
		if !h.open || h.election.Holder() != term || c.lease.Term > term.Term {
			c.t.Fatalf("after %v, %s is active: %t, and the Lease is %+v; want the term %d to last", i*Round, h.name, h.open, c.lease, term.Term)
		}
	}
	return c.writes - writes
}

// quiet is like stays, but also fails the test if any node writes the Lease.
func (c *cluster) quiet(h *node) {
	c.t.Helper()
	c.run(time.Second)
	if writes := c.stays(h); writes > 0 {
		c.t.Fatalf("%d writes of the Lease, want none", writes)
	}
}

func (c *cluster) setAPI(up bool) {
	for _, n := range c.nodes {
		n.noAPI = !up
	}
}
