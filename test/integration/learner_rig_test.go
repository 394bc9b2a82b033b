// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/learning"
)

// learningNode is a test node that runs the agent's learning logic (the "learning core"), but without real frames. The node's
// fake data plane reports recent traffic from every host in the field "present".
type learningNode struct {
	*node
	core  *learning.Core
	began time.Time
	wall  atomic.Int64 // the offset of the node's wall clock, in microseconds

	mu      sync.Mutex
	inbox   []func()
	poke    chan struct{}
	present map[packet.MAC]bool
	ops     map[model.Op]int
	stored  map[model.Op]int // the number of writes that the API server has stored, keyed by operation
	done    chan struct{}
}

// startLearningNode starts a node that learns the hosts behind one port of a network.
func startLearningNode(t *testing.T, s *apitest.Server, name, net string, o learning.Options, c config) *learningNode {
	t.Helper()
	o = optiontest.Override(learning.DefaultOptions(), o)
	o.ProbeEvery = o.DefaultProbeEvery()
	core, err := learning.NewCore(name, o)
	testkit.Must(t, err)
	core.SetNodes(2)
	b := &learningNode{core: core, began: time.Now(), poke: make(chan struct{}, 1), present: map[packet.MAC]bool{},
		ops: map[model.Op]int{}, stored: map[model.Op]int{}, done: make(chan struct{})}
	c.feedback = b.feedback
	ep := endpoint("port-"+name+"-"+net, net, name, "")
	testkit.Must(t, create(s.Client(t), ep))
	b.node = startNode(t, s, name, c)
	stop := make(chan struct{})
	t.Cleanup(func() {
		close(stop)
		<-b.done
	})
	go b.run(stop)
	testkit.Eventually(t, "the bindings of "+net, func() error {
		if !b.source.Hosted(net) {
			return errNotYet
		}
		return nil
	})
	key := model.EndpointKey{Namespace: ep.Namespace, Name: ep.Name}
	b.tell(func() {
		now := b.now()
		core.SetNetwork(model.Network{Name: net, Prefixes: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}, Learning: model.Learning{Enabled: true, MACs: 1 << 20}}, now)
		core.SetEndpoint(model.Endpoint{EndpointKey: key, UID: string(ep.UID), Network: net, Segment: 7}, now)
		core.SetPort(learning.Port{ID: 1, Endpoint: key, Up: true}, now)
		core.Gate(true, now)
	})
	return b
}

func (b *learningNode) now() learning.Now {
	return learning.Now{Mono: time.Since(b.began).Nanoseconds() + 1, Wall: time.Now().UnixMicro() + b.wall.Load()}
}

func (b *learningNode) tell(f func()) {
	b.mu.Lock()
	b.inbox = append(b.inbox, f)
	b.mu.Unlock()
	select {
	case b.poke <- struct{}{}:
	default:
	}
}

func (b *learningNode) run(stop chan struct{}) {
	defer close(b.done)
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-stop:
			return
		case <-tick.C:
			b.core.Tick(b.now())
		case <-b.poke:
		}
		b.mu.Lock()
		list := b.inbox
		b.inbox = nil
		b.mu.Unlock()
		for _, f := range list {
			f()
		}
		b.act(b.core.Take())
	}
}

func (b *learningNode) act(in learning.Intents) {
	for _, a := range in.Asks {
		b.mu.Lock()
		seen := b.present[a.MAC]
		b.mu.Unlock()
		b.core.LastSeen(a.Key, b.now().Mono, seen, b.now())
	}
	for _, w := range in.Writes {
		b.mu.Lock()
		b.ops[w.Op]++
		b.mu.Unlock()
		w.Seq = w.Seq<<8 | uint64(w.Op)
		b.learned.Write(w)
	}
}

func (b *learningNode) feedback(f model.Feedback) {
	if f.Kind == model.WriteDone && f.Result.Outcome == model.Stored {
		b.mu.Lock()
		b.stored[model.Op(f.Seq&0xff)]++
		b.mu.Unlock()
	}
	f.Seq >>= 8
	b.tell(func() { b.core.Apply(&f, b.now()) })
}

func (b *learningNode) count(op model.Op) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.stored[op]
}

// issued returns how many writes of this operation the learning core has requested.
func (b *learningNode) issued(op model.Op) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.ops[op]
}

// observe tells the learning core that a host has sent a frame through the port.
func (b *learningNode) observe(mac packet.MAC, ip packet.IP, class arpnd.Class) {
	b.tell(func() {
		b.core.Observe(snoop.Observation{MAC: mac, IP: ip, Port: 1, Class: class, Time: b.now().Mono}, b.now())
	})
}

func (b *learningNode) isPresent(mac packet.MAC, present bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.present[mac] = present
}

// holds waits until the FDBEntry of a MAC is stored and managed by the given node.
func (r *rig) holds(t *testing.T, net, mac, node string) *v1alpha1.FDBEntry {
	t.Helper()
	var e *v1alpha1.FDBEntry
	testkit.Eventually(t, mac+" to be at "+node, func() error {
		e = r.fdb(t, net, mac)
		if e == nil || e.Status == nil || e.Status.ManagingNode != node {
			return fmt.Errorf("%+v", e)
		}
		return nil
	})
	return e
}
