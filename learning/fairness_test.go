// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/observe"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// twoPorts is a node with the ports "hostile" and "other" in one network.
func twoPorts(t *testing.T) *script {
	r := &script{t: t}
	r.lines("nodes A", "network red 10.0.0.0/16", "endpoint A hostile", "endpoint A other")
	return r
}

func (r *script) lines(lines ...string) {
	r.t.Helper()
	for _, l := range lines {
		r.run(strings.Fields(l))
	}
}

// Within its limits a port may have 16,384 addresses. It gets them slowly, and delays no other port.
func TestOnePortCausesFewWrites(t *testing.T) {
	r := twoPorts(t)
	const seconds = 10
	for i := range seconds * 500 {
		ip := packet.IPFromAddr(netip.AddrFrom4([4]byte{10, 0, byte(1 + i>>8), byte(i)}))
		r.sim.frame(r.sim.node("A"), "hostile", packet.MAC{2, 0, 0, 0, 1, byte(i % 200)}, ip, arpnd.Strong, observe.Announce)
		r.sim.advance(2 * time.Millisecond)
	}
	if got := r.sim.ops[model.OpCreate]; got < 1024 || got > 1024+seconds*50+1 {
		t.Errorf("%d writes in %d s, want a burst of 1024 and 50 a second", got, seconds)
	}
	r.lines("garp A other 02:00:00:00:00:01 10.0.0.1", "neigh 10.0.0.1 A/other/02:00:00:00:00:01")
}

// An address whose MAC changes all the time would make every claim of a pod a conflict.
func TestAddressChangesItsMACOnceASecond(t *testing.T) {
	r := twoPorts(t)
	for i := range 200 {
		r.sim.frame(r.sim.node("A"), "hostile", packet.MAC{2, 0, 0, 0, 1, byte(i)}, mustIP(t, "10.0.0.1"), arpnd.Strong, observe.Announce)
		r.sim.advance(10 * time.Millisecond)
	}
	r.lines("+1s", "writes update 3", "neigh 10.0.0.1 A/hostile/02:00:00:00:01:c7")
}

func TestLearnedAddressGoesWhenTheGatewayGetsIt(t *testing.T) {
	r := twoPorts(t)
	r.lines("garp A hostile 02:00:00:00:00:01 10.0.0.1", "neigh 10.0.0.1 A/hostile/02:00:00:00:00:01")
	n := r.sim.nodes[0].nets[0]
	n.Gateway.Addresses = addrs(mustIP(t, "10.0.0.1"))
	r.sim.setNetwork(n)
	r.lines("neigh 10.0.0.1 none")
}

// A host may move within its segment and namespace even if the rules deny all traffic, as a migrating VM does.
func TestIsolatedMACMovesOnlyWithinItsSegmentAndNamespace(t *testing.T) {
	in := func(namespace, name string) model.EndpointRef {
		return model.EndpointRef{EndpointKey: model.EndpointKey{Namespace: namespace, Name: name}}
	}
	n := &model.Network{Name: "red", Isolation: model.Isolation{DefaultDeny: true}}
	e := &entry{key: model.MACKey("red", macN(1)), have: true, b: &model.Binding{Endpoint: in("a", "vm"), Segment: 1}}
	for ep, want := range map[*model.Endpoint]bool{
		{EndpointRef: in("a", "target"), Segment: 1}:         false,
		{EndpointRef: in("a", "target"), Segment: 1 | 1<<23}: true,
		{EndpointRef: in("b", "target"), Segment: 1}:         true,
		{EndpointRef: in("b", "vm"), Segment: 1}:             true,
	} {
		if got := new(Core).isolated(e, n, ep, macN(1)); got != want {
			t.Errorf("endpoint %s in segment %d: isolated %t, want %t", ep.EndpointKey, ep.Segment, got, want)
		}
	}
}
