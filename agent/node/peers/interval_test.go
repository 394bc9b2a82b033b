// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// clusterRig is a rig with many other nodes, which answer unless they are silent. It counts the probes of each.
type clusterRig struct {
	*rig
	silent  func(node int) bool
	probes  map[int]int
	arrived [][]byte
}

func newClusterRig(t *testing.T, nodes int) *clusterRig {
	r := &clusterRig{rig: newRig(t, nodes, 0, model.Node{Receives: &model.Receives{}}), silent: func(int) bool { return false }}
	r.address = netip.MustParseAddrPort("192.0.2.2:4754")
	r.prober = r
	return r
}

func (r *clusterRig) SendUplink(uplink int, flow uint64, frame []byte) (*atomic.Int64, error) {
	node := int(packet.IPv6(frame[packet.EthernetLen:]).Destination().Hi - locator(0).Hi)
	r.probes[node]++
	if !r.silent(node) {
		r.arrived = append(r.arrived, frame[:min(len(frame), 100)])
	}
	return r.rig.SendUplink(uplink, flow, frame)
}

func (r *clusterRig) SendAsData(uplink int, flow uint64, frame []byte) (*atomic.Int64, error) {
	return r.SendUplink(uplink, flow, frame)
}

// pass lets some seconds pass, and returns the number of probes to all nodes.
func (r *clusterRig) pass(seconds int) int {
	r.probes = map[int]int{}
	r.packets = 0
	for range seconds {
		r.now = r.now.Add(time.Second)
		r.arrived = nil
		r.OnUpdate(&manager.Update{Probe: true})
		r.Apply(r.now)
		arrived := bytes.Join(r.arrived, nil)
		for token, request := range r.sent {
			if bytes.Contains(arrived, binary.BigEndian.AppendUint32(nil, token)) {
				delete(r.sent, token)
				request.done(r.now, walk.EchoAnswer{Type: packet.ICMPv6EchoReply}, 1)
			}
		}
	}
	return r.packets
}

// share gives a node a host in a network of the rig's node.
func (r *clusterRig) share(node int) {
	key := model.MACKey("red", packet.MAC{2, 0, 0, 0, 0, byte(node)})
	r.tables.Apply(model.Delta{FDB: map[model.Key]*model.Binding{key: {Node: fmt.Sprint("n", node)}}})
}

func TestOnlyNodesThatShareANetworkAreProbedOften(t *testing.T) {
	r := newClusterRig(t, 100)
	r.share(1)
	r.pass(60)
	// A short and a long probe go to each node: every 10 s to the shared one, and every 5 minutes to the others.
	if all := r.pass(600); r.probes[1] < 2*45 || all-r.probes[1] > 2*99*3 {
		t.Errorf("in 10 minutes the shared node got %d probes, and the 99 others %d", r.probes[1], all-r.probes[1])
	}
	r.share(2)
	r.pass(3)
	if r.probes[2] == 0 {
		t.Error("a newly shared node is not probed at once")
	}
}

func TestSilentNodeGetsFewProbes(t *testing.T) {
	r := newClusterRig(t, 100)
	r.share(1)
	r.pass(60)
	r.silent = func(node int) bool { return node <= 2 }
	r.pass(20)
	if len(r.Findings().About(finding.Node("n1"))) != 1 {
		t.Errorf("the shared node is silent, but the findings are %q", r.Findings())
	}
	r.pass(400)
	r.pass(100)
	if r.probes[1] > 50+11*16 || r.probes[2] > 14 {
		t.Errorf("in 100 s the shared node got %d probes, and the other one %d", r.probes[1], r.probes[2])
	}
	r.silent = func(int) bool { return false }
	r.pass(15)
	if f := r.Findings(); len(f) > 0 {
		t.Errorf("after the repair, the findings are %q", f)
	}
}

func TestNodeNoticesSoonThatItIsCutOff(t *testing.T) {
	for name, x := range map[string]struct{ shared, seconds int }{"without Networks": {0, 35}, "with a Network": {8, 26}} {
		r := newClusterRig(t, 100)
		for node := range x.shared {
			r.share(node + 1)
		}
		r.pass(60)
		r.silent = func(int) bool { return true }
		r.pass(x.seconds)
		if got := len(r.Findings()); got != 100 {
			t.Errorf("%s: %d of 100 nodes are reported after %d s", name, got, x.seconds)
		}
	}
}

// The SRv6Node may keep changing, because a node that gets no answers tries its other address.
func TestStartingNodeIsSilentOnlyInTheEnd(t *testing.T) {
	r := newClusterRig(t, 1)
	r.config.Learns = true
	r.silent = func(int) bool { return true }
	for _, want := range []finding.Code{finding.NodeStarting, finding.NodeSilent} {
		node := r.tables.State().Nodes["n1"]
		r.OnUpdate(&manager.Update{Now: r.now, Desired: model.Delta{Nodes: map[string]*model.Node{"n1": &node}}})
		r.pass(100)
		if f := r.Findings(); len(f) != 1 || f[0].Code != want {
			t.Errorf("the findings are %q, want %s", f, want)
		}
	}
}

// The last nodes of a large installation know the others for minutes before they get an SRv6Node themselves.
func TestNodeThatGetsItsSRv6NodeLateIsStarting(t *testing.T) {
	r := newClusterRig(t, 1)
	r.config.Learns = true
	r.silent = func(int) bool { return true }
	announce := func(name string) {
		node := model.Node{Name: name, Receives: &model.Receives{}}
		r.OnUpdate(&manager.Update{Now: r.now, Desired: model.Delta{Nodes: map[string]*model.Node{name: &node}}})
	}
	announce("n1")
	r.now = r.now.Add(2 * finding.StartWithin)
	for _, want := range []finding.Code{finding.NodeStarting, finding.NodeSilent} {
		announce(r.config.NodeName)
		r.pass(100)
		if f := r.Findings(); len(f) != 1 || f[0].Code != want {
			t.Errorf("the findings are %q, want %s", f, want)
		}
	}
}
