// SPDX-License-Identifier: Apache-2.0

package drops

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/agent/remedy"
	"picot.dev/picot/fastpath/protocol"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

func TestWorkloadsCauseFewEvents(t *testing.T) {
	for _, c := range []struct {
		name             string
		namespaces, pods int
		varies           bool
		atLeast, atMost  int // bounds for the number of Events in one hour
		othersKeepTheirs bool
	}{
		{"one flow", 1, 1, false, 3, 3, true},
		{"a port scan", 1, 1, true, 10, 22, true},
		{"a port scan by many pods", 1, 100, true, 30, 60, true},
		{"a port scan by many tenants", 50, 2, true, 100, 220, false},
	} {
		l := newEventLimits()
		now := time.Now()
		events := 0
		for round := range int(time.Hour / dropsEvery) {
			now = now.Add(dropsEvery)
			l.expire(now)
			for i := range c.namespaces * c.pods {
				d := walk.DroppedFlow{Port: table.NewPortID(i+1, 1)}
				if c.varies {
					d.Service = uint16(round)
				}
				if l.allow(now, fmt.Sprint(i/c.pods), fmt.Sprint(i), d) {
					events++
				}
			}
		}
		if events < c.atLeast || events > c.atMost {
			t.Errorf("%s: %d Events in an hour, want %d to %d", c.name, events, c.atLeast, c.atMost)
		}
		if !l.allow(now, "0", "0", walk.DroppedFlow{Inbound: true}) {
			t.Errorf("%s: the other direction gets no Event", c.name)
		}
		if c.othersKeepTheirs && !l.allow(now, "other", "0", walk.DroppedFlow{}) {
			t.Errorf("%s: another namespace gets no Event", c.name)
		}
		l.expire(now.Add(2 * time.Hour))
		if len(l.recorded)+len(l.budgets) > 0 {
			t.Errorf("%s: the limiter still has state after two hours: %v", c.name, l)
		}
	}
}

func TestEventNamesNoEndpointOfAnotherNamespace(t *testing.T) {
	db := model.EndpointKey{Namespace: "shop", Name: "db.net1"}
	state := &model.State{Endpoints: map[model.EndpointKey]model.Endpoint{db: {Network: "red"}}, Neighbors: map[model.Key]*model.Binding{}}
	for address, e := range map[string]model.EndpointKey{"10.0.0.1": {Namespace: "shop", Name: "app.net1"}, "10.0.0.2": {Namespace: "bank", Name: "vault.net1"}} {
		state.Neighbors[model.AddrKey("red", netip.MustParseAddr(address))] = &model.Binding{Endpoint: model.EndpointRef{EndpointKey: e}}
	}
	for address, want := range map[string]string{"10.0.0.1": "10.0.0.1 (app.net1)", "10.0.0.2": "10.0.0.2", "fd00::3": "fd00::3"} {
		d := walk.DroppedFlow{Reason: walk.ReasonSegment, IP: true, Proto: packet.ProtoTCP, Service: 22, Peer: packet.IPFromAddr(netip.MustParseAddr(address))}
		want = "picot dropped TCP to " + want + " on port 22 in Network red: spec.isolation of the Network forbids it, and no policy can allow it; ask the administrator"
		if got := eventOf(state, db, &table.Port{}, d); got.Message != want || got.Endpoint != db {
			t.Errorf("%+v, want %q", got, want)
		}
	}
}

func TestDiscoveryIsNoWarningAndHidesNone(t *testing.T) {
	l := newEventLimits()
	now := time.Now()
	e := model.EndpointKey{Namespace: "shop", Name: "a"}
	for i := range 1000 {
		l.allow(now, e.Namespace, fmt.Sprint(i), walk.DroppedFlow{Port: table.NewPortID(i+1, 1), Cause: walk.CauseMulticast, Protocol: protocol.MDNS})
	}
	if !l.allow(now, e.Namespace, e.Name, walk.DroppedFlow{Cause: walk.CauseMulticast, Protocol: protocol.VRRP}) {
		t.Error("Events about the discovery traffic of many pods suppressed a warning")
	}
	for id, warning := range map[protocol.ID]bool{protocol.MDNS: false, protocol.LLMNR: false, protocol.SSDP: false, protocol.VRRP: true, protocol.Unknown: true} {
		d := walk.DroppedFlow{Reason: walk.ReasonSegment, Protocol: id}
		if eventOf(&model.State{}, e, &table.Port{}, d).Warning != warning || adviceEvent(e, "red", d, remedy.Advice{}).Warning != warning {
			t.Errorf("protocol %q: want warning %t", id, warning)
		}
	}
}

func TestOtherEventsHideNoDroppedHeartbeats(t *testing.T) {
	l := newEventLimits()
	now := time.Now()
	for port := range uint16(1000) {
		l.allow(now, "shop", "router", walk.DroppedFlow{Service: port})
	}
	if !l.allow(now, "shop", "router", walk.DroppedFlow{Cause: walk.CauseGroupRate, Protocol: protocol.VRRP}) {
		t.Error("Events about denied flows suppressed the one about heartbeats")
	}
}

func TestAPortKeepsOnlyItsLatestCauses(t *testing.T) {
	c := recentCauses{}
	for port := range uint16(1000) {
		c.add(walk.DroppedFlow{Cause: walk.CauseBroadcast, Service: port})
		c.add(walk.DroppedFlow{Cause: walk.CauseMulticast, Service: port})
	}
	if got := c[0]; len(got) != maxCauses || got[0].Service != 1000-maxCauses+1 {
		t.Errorf("kept %+v, want one multicast and the latest broadcasts", got)
	}
}

func TestPolicyNamesCannotBeReadAsWords(t *testing.T) {
	for names, want := range map[string]string{
		"db":        `it matches no rule of MultiNetworkPolicy "db"; to allow it, add a rule to spec.ingress`,
		"closed db": `it matches no rule of the MultiNetworkPolicies "closed" and "db"; to allow it, add a rule to spec.ingress`,
		"a b c d e": `it matches no rule of the MultiNetworkPolicies "a", "b", "c" and 2 more; to allow it, add a rule to spec.ingress`,
		"bad db":    `it matches no rule of the MultiNetworkPolicies "bad" and "db"; correct "bad", which is invalid`,
	} {
		var policies []*model.Policy
		for name := range strings.FieldsSeq(names) {
			policies = append(policies, &model.Policy{Name: name, Invalid: name == "bad"})
		}
		if got := policyCause(policies, walk.DroppedFlow{Reason: walk.ReasonPolicyIngress}); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
