// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"net/netip"
	"testing"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

func hostN(mac, ip int) packet.Host { return packet.Host{MAC: macN(mac), IP: ipN(ip)} }

// searchFrom returns the probe that a notice of node B causes on the only port.
func (x tenantNode) searchFrom(sender packet.Host) Probe {
	x.t.Helper()
	x.Take()
	x.Signal(snoop.Signal{Kind: snoop.Unknown, Network: "red", Node: "B", IP: ipN(9), MAC: sender.MAC, Sender: sender}, x.now)
	probes := x.Take().Probes
	if len(probes) != 1 {
		x.t.Fatalf("got the probes %+v, want one", probes)
	}
	return probes[0]
}

func TestSenderOfANoticeMustBelongToItsNode(t *testing.T) {
	for name, c := range map[string]struct {
		sender packet.Host
		used   bool
	}{
		"a host of the node":     {hostN(2, 2), true},
		"a new address":          {hostN(2, 7), true},
		"a new host":             {hostN(7, 7), true},
		"no sender":              {packet.Host{}, false},
		"another node's host":    {hostN(3, 3), false},
		"another node's MAC":     {hostN(3, 7), false},
		"another node's address": {hostN(2, 3), false},
		"another host's address": {hostN(7, 2), false},
		"the requested address":  {hostN(2, 9), false},
		"picot's MAC":            {packet.Host{MAC: model.ReservedMAC(), IP: ipN(7)}, false},
		"a group MAC":            {packet.Host{MAC: packet.Broadcast, IP: ipN(7)}, false},
		"0.0.0.0":                {packet.Host{MAC: macN(2), IP: packet.IPFrom4(0)}, false},
		"the other family":       {packet.Host{MAC: macN(2), IP: macN(2).LinkLocal()}, false},
	} {
		x := newTenantNode(t)
		x.plug(1, podIn("red", "shop", "a"))
		x.storeHost("B", podIn("red", "shop", "b"), 2)
		x.storeHost("C", podIn("red", "shop", "c"), 3)
		got := x.searchFrom(c.sender)
		fromPicot := got.Sender.IsZero() && got.From != packet.IP{}
		if fromPicot == c.used || (c.used && got.Sender != c.sender) {
			t.Errorf("%s: got the probe %+v; the sender must be used: %t", name, got, c.used)
		}
	}
}

func TestSearchWithoutAnAskerDoesNotReplaceOneWithAnAsker(t *testing.T) {
	x := newTenantNode(t)
	x.plug(1, podIn("red", "shop", "a"))
	x.searchFrom(packet.Host{})
	if got := x.searchFrom(hostN(2, 2)); got.Sender != hostN(2, 2) {
		t.Errorf("got the probe %+v", got)
	}
}

func TestOnlyAnAskerFromAnotherPrefixAlternatesWithPicot(t *testing.T) {
	far := packet.Host{MAC: macN(2), IP: packet.IPFromAddr(netip.MustParseAddr("192.0.2.1"))}
	for _, sender := range []packet.Host{hostN(2, 2), far} {
		x := newTenantNode(t)
		x.plug(1, podIn("red", "shop", "a"))
		for round := range 4 {
			if got := x.searchFrom(sender); got.Sender.IsZero() != (sender == far && round%2 == 1) {
				t.Errorf("search %d for %v has the probe %+v", round+1, sender.IP, got)
			}
			x.pass(findPause)
		}
	}
}

func TestOwnerIsProbedOnlyOnBehalfOfAnAskerThatReachesIt(t *testing.T) {
	for namespace, want := range map[string]packet.Host{"shop": hostN(2, 2), "bank": {}} {
		x := newTenantNode(t)
		x.isolateNamespaces()
		n := *x.networks["red"]
		n.Prefixes = nil
		x.SetNetwork(n, x.now)
		owner := podIn("red", "shop", "a")
		x.plug(1, owner)
		x.storeHost("A", owner, 9)
		x.storeHost("B", podIn("red", namespace, "b"), 2)
		trail := arpnd.Trail{}.With(7)
		x.Signal(snoop.Signal{Kind: snoop.Request, Network: "red", Node: "B", IP: ipN(9), MAC: macN(9), Sender: hostN(2, 2), Trail: trail}, x.now)
		x.Take()
		x.pass(probeGap)
		x.LastSeen(redIP(9), 0, false, x.now)
		if got := x.Take().Probes; len(got) != 1 || got[0].Sender != want || (!want.IsZero() && got[0].Trail != trail) {
			t.Errorf("an asker in %s causes the repeated probes %+v, want one from %v", namespace, got, want)
		}
	}
}

// silentOwnerNode returns a node of a plain switch with two ports. Address 9 is bound to a host on node B.
func silentOwnerNode(t *testing.T) tenantNode {
	x := newTenantNode(t)
	n := *x.networks["red"]
	n.Prefixes = nil
	x.SetNetwork(n, x.now)
	x.plug(1, podIn("red", "shop", "asker"))
	x.plug(2, podIn("red", "shop", "guest"))
	x.storeHost("B", podIn("red", "shop", "owner"), 9)
	return x
}

// silentRound lets node B report the owner of address 9 as silent. It returns the search probes, and the number of
// notices that ask other nodes to search.
func (x tenantNode) silentRound() (probes []Probe, notices int) {
	x.pass(second)
	x.Take()
	x.Signal(snoop.Signal{Kind: snoop.Silent, Network: "red", Node: "B", IP: ipN(9), MAC: macN(9)}, x.now)
	out := x.Take()
	for _, p := range out.Probes {
		if p.Search {
			probes = append(probes, p)
		}
	}
	for _, m := range out.Notices {
		if m.Kind == snoop.Unknown || m.Kind == snoop.Scan {
			notices++
		}
	}
	return probes, notices
}

func TestPlainSwitchDoesNotSearchForANewOwnerWithoutARequest(t *testing.T) {
	if probes, _ := silentOwnerNode(t).silentRound(); len(probes) != 0 {
		t.Errorf("got the probes %+v, want none", probes)
	}
}

func TestEachRequestCausesOneSearchForANewOwner(t *testing.T) {
	for name, c := range map[string]struct{ sender, want packet.Host }{
		"a usable sender":       {hostN(2, 2), hostN(2, 2)},
		"another node's sender": {hostN(9, 2), packet.Host{}},
		"no sender":             {},
	} {
		x := silentOwnerNode(t)
		for range 2 {
			x.Signal(snoop.Signal{Kind: snoop.Request, Network: "red", Port: 1, IP: ipN(9), Sender: c.sender}, x.now)
			if probes, notices := x.silentRound(); len(probes) != 1 || probes[0].Port != 2 || probes[0].Sender != c.want || notices != 1 {
				t.Errorf("%s: got %d notices and the probes %+v, want one of each, from %v", name, notices, probes, c.want)
			}
			if probes, notices := x.silentRound(); len(probes) != 0 || notices != 0 {
				t.Errorf("%s: a repeated round causes %d notices and the probes %+v", name, notices, probes)
			}
		}
	}
}

func TestSearchPassesItsTrailToEveryPortAndNode(t *testing.T) {
	x := newTenantNode(t)
	n := *x.networks["red"]
	n.PortSecurity = model.SecurityNone
	x.SetNetwork(n, x.now)
	x.plug(1, podIn("red", "shop", "bridge"))
	x.plug(2, podIn("red", "shop", "guest"))
	x.Take()
	trail := arpnd.Trail{}.With(7)
	x.Signal(snoop.Signal{Kind: snoop.Unknown, Network: "red", Port: 1, IP: ipN(9), MAC: macN(7), Sender: hostN(7, 7), Trail: trail}, x.now)
	out := x.Take()
	if len(out.Probes) != 1 || out.Probes[0].Trail != trail || len(out.Notices) != 1 || out.Notices[0].Trail != trail {
		t.Errorf("got the probes %+v and the notices %+v, want one of each with the trail", out.Probes, out.Notices)
	}
}
