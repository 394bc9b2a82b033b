// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// pathRig is a rig with one other node. That node answers a probe only if the function "passes" returns true for the
// probe.
type pathRig struct {
	*rig
	passes  func(flow uint64, size int) bool
	arrived [][]byte

	spoilsBatches bool
	arrivals      map[string]int // the datagrams from each node
}

func newPathRig(t *testing.T, node model.Node, passes func(flow uint64, size int) bool) *pathRig {
	r := &pathRig{rig: newRig(t, 1, 0, node), passes: passes}
	r.underlay, r.prober = r, r
	return r
}

func (*pathRig) LargestMTU() int { return 1364 }

func (r *pathRig) SendUplink(uplink int, flow uint64, frame []byte) (*atomic.Int64, error) {
	if r.passes(flow, len(frame)-packet.EthernetLen) {
		r.arrived = append(r.arrived, frame)
	}
	return r.rig.SendUplink(uplink, flow, frame)
}

func (r *pathRig) SendAsData(uplink int, flow uint64, frame []byte) (*atomic.Int64, error) {
	full := r.sessions["n1"].probes.sizing.fits
	if !r.spoilsBatches && r.passes(flow, full) && r.passes(flow, len(frame)-packet.EthernetLen-full) {
		r.arrived = append(r.arrived, frame)
	}
	return r.rig.SendUplink(uplink, flow, frame)
}

func (r *pathRig) TakeArrivals(node string) int {
	n := r.arrivals[node]
	delete(r.arrivals, node)
	return n
}

// second advances the time by one second, runs one round of probes, and returns the path MTU.
func (r *pathRig) second() int {
	r.step(time.Second, true)
	return r.sessions["n1"].mtu
}

// step advances the time, runs one round, and queues the answers.
func (r *pathRig) step(d time.Duration, probe bool) {
	r.now = r.now.Add(d)
	r.arrived = nil
	r.OnUpdate(&manager.Update{Probe: probe})
	r.Apply(r.now)
	for token := range r.sent {
		for _, frame := range r.arrived {
			if bytes.Contains(frame[:min(len(frame), 100)], binary.BigEndian.AppendUint32(nil, token)) {
				r.box.Put(walk.EchoAnswer{Token: token, Type: packet.ICMPv6EchoReply, From: packet.IP{Hi: locator(1).Hi}})
			}
		}
	}
}

// Losses from congestion must not lower the path MTU. In each round, a simulated queue has room for the short probe and
// a random number of further bytes, but not for the long probe.
func TestFullQueueDoesNotLowerThePathMTU(t *testing.T) {
	random, room := rand.New(rand.NewPCG(1, 2)), 0
	r := newPathRig(t, model.Node{}, func(_ uint64, size int) bool {
		if size > room {
			return false
		}
		room -= size
		return true
	})
	for second := range 120 {
		room = 800 + random.IntN(600)
		if mtu := r.second(); mtu != 0 {
			t.Fatalf("the path MTU is %d after %d s", mtu, second)
		}
	}
}

func TestLimitOfOneOfSeveralPathsStays(t *testing.T) {
	const limit = 1300
	passes := func(flow uint64, size int) bool { return flow%16 != 5 || size <= limit }
	for name, node := range map[string]model.Node{"a living node": {}, "a node with a stale Lease": {Dead: true}} {
		t.Run(name, func(t *testing.T) {
			r := newPathRig(t, node, passes)
			for second := 0; r.second() != limit; second++ {
				if second > 10000 {
					t.Fatalf("the path MTU is %d, want %d", r.second(), limit)
				}
			}
			for upgrades := range 4 {
				for range 30 {
					if mtu := r.second(); mtu != limit {
						t.Fatalf("the path MTU is %d after %d upgrades, want %d", mtu, upgrades, limit)
					}
				}
				var inventory manager.Inventory
				r.Offer(&inventory)
				r = newPathRig(t, node, passes)
				r.Inherit(inventory)
			}
			r.passes = func(uint64, int) bool { return true }
			for range 3 {
				r.second()
			}
			if mtu := r.second(); mtu != 0 {
				t.Errorf("the path MTU is %d after the repair", mtu)
			}
		})
	}
}
