// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// twoPorts returns a script for one node with the ports "hostile" and "other" in one network.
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

// A port may learn up to 16,384 addresses, but the writes for these addresses are rate-limited. They do not delay the
// writes for another port.
func TestOnePortCausesFewWrites(t *testing.T) {
	r := twoPorts(t)
	const seconds = 10
	for i := range seconds * 500 {
		ip := packet.IPFromAddr(netip.AddrFrom4([4]byte{10, 0, byte(1 + i>>8), byte(i)}))
		r.sim.frame(r.sim.node("A"), "hostile", packet.MAC{2, 0, 0, 0, 1, byte(i % 200)}, ip, arpnd.Strong, snoop.Announce)
		r.sim.advance(2 * time.Millisecond)
	}
	if got := r.sim.ops[model.OpCreate]; got < 1024 || got > 1024+seconds*50+1 {
		t.Errorf("%d writes in %d s, want a burst of 1024 and 50 a second", got, seconds)
	}
	r.lines("garp A other 02:00:00:00:00:01 10.0.0.1", "neigh 10.0.0.1 A/other/02:00:00:00:00:01")
}

// A learned address changes its MAC at most once per second. Otherwise the binding could change so often that a pod
// could never claim the address: every write for the pod would fail with a conflict.
func TestAddressChangesItsMACOnceASecond(t *testing.T) {
	r := twoPorts(t)
	for i := range 200 {
		r.sim.frame(r.sim.node("A"), "hostile", packet.MAC{2, 0, 0, 0, 1, byte(i)}, mustIP(t, "10.0.0.1"), arpnd.Strong, snoop.Announce)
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

// group returns an isolation peer that selects the pods whose label "group" has the given value.
func group(value string) []model.IsolationPeer {
	return []model.IsolationPeer{{Pods: model.Selector{{Key: "group", Operator: model.OpIn, Values: []string{value}}}}}
}

// In a network with isolation rules, a MAC may move only between endpoints that the rules treat alike. The MAC may move
// even if the rules deny all traffic between the two endpoints, so that a VM can migrate.
func TestIsolatedMACMovesOnlyBetweenEndpointsThatTheRulesTreatAlike(t *testing.T) {
	in := func(namespace, name string) model.EndpointRef {
		return model.EndpointRef{Namespace: namespace, Name: name}
	}
	friends := []model.IsolationPeer{{Namespaces: model.Selector{{Key: "friend", Operator: model.OpExists}}}}
	n := &model.Network{Name: "red", Isolation: model.Isolation{DefaultDeny: true, Rules: []model.IsolationRule{
		{From: group("1"), To: group("2")}, {From: friends, To: group("1")}, {From: group("1"), To: friends},
	}}}
	core := &Core{namespaces: map[string]model.Namespace{}}
	core.SetNamespace("c", &model.Namespace{Labels: map[string]string{"friend": ""}})
	for _, c := range []struct {
		holder, claimant model.Profile
		at               model.EndpointRef
		want             bool
	}{
		{"group=1;", "group=1,migration=7;", in("a", "target"), false},
		{"group=1;", "group=2;", in("a", "target"), true},
		{"group=1;", ";", in("a", "target"), true},
		{"group=1;", "group=1;", in("b", "vm"), true},
		{"group=1;", ";", in("c", "target"), false},
		{"", ";", in("a", "target"), true},
	} {
		e := &entry{key: model.MACKey("red", macN(1)), have: true, b: &model.Binding{Endpoint: in("a", "vm"), Profile: c.holder}}
		if got := core.isolated(e, n, &model.Endpoint{EndpointRef: c.at, Profile: c.claimant}, macN(1)); got != c.want {
			t.Errorf("%+v: isolated returned %t", c, got)
		}
	}
}
