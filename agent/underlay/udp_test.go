// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/agent/device/devicetest"
	"picot.dev/picot/agent/manager"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/lab/testnet"
	"picot.dev/picot/internal/model"
)

func udpNode(t *testing.T, transport model.Transport) (*rig, *devicetest.Kernel) {
	r, _, _ := cluster(t, 0)
	r.config.Transport, r.udp.wanted = transport, true
	return r, r.devices
}

func TestUDPPortOpensForBothTransportsOnceTheNodeHasAnAddress(t *testing.T) {
	for _, transport := range []model.Transport{model.UDP, model.Native} {
		r, _, _ := cluster(t, 0)
		r.config.Transport = transport
		for want, addresses := range [][]netip.Addr{nil, {peer4}} {
			self := bigNode(0)
			self.Addresses = addresses
			r.onDesired(model.Delta{Nodes: map[string]*model.Node{self.Name: self}})
			if next := r.syncUDP(time.Now()); len(r.devices.UDPSockets()) != want || !next.IsZero() {
				t.Errorf("%s with the addresses %v: sockets %v, next call at %v", transport, addresses, r.devices.UDPSockets(), next)
			}
		}
	}
}

func TestUDPPortInUseIsAProblemUntilItIsFree(t *testing.T) {
	r, k := udpNode(t, model.Native)
	k.Fail("open udp 4754", 1)
	now := time.Now()
	retry := r.syncUDP(now)
	r.syncUDP(now)
	if p := r.udp.findings(finding.Problem); len(p) != 1 || !strings.Contains(p[0].Remedy, "--udp-port") || !retry.After(now) {
		t.Fatalf("problems %q, retry at %v", p, retry)
	}
	r.nodes.dirty = false
	if next := r.syncUDP(retry); !next.IsZero() || len(r.udp.findings(finding.Problem)) > 0 || !r.udp.isOpen() || !r.nodes.dirty {
		t.Errorf("problems %q, next call at %v, next hops are looked up again: %t", r.udp.findings(finding.Problem), next, r.nodes.dirty)
	}
}

func TestUDPPortOfTheOldAgentStaysOpenForAWhile(t *testing.T) {
	want := []string{"open udp 5000", "open udp 4754"}
	for _, transport := range []model.Transport{model.UDP, model.Native} {
		r, k := udpNode(t, transport)
		testnet.Must(t, k.OpenUDP(5000))
		now := time.Now()
		r.syncUDP(now)
		end := r.syncUDP(now.Add(udpLinger - time.Second))
		if got := k.Mutations(); !slices.Equal(got, want) || !end.Equal(now.Add(udpLinger)) {
			t.Errorf("%s: %q, next call at %v", transport, got, end)
		}
		next := r.syncUDP(end)
		if got := k.Mutations(); !slices.Equal(got, []string{"close udp 5000"}) || !next.IsZero() {
			t.Errorf("%s: %q, next call at %v", transport, got, next)
		}
	}
}

// The agent keeps the nftables rules of a UDP port while the port is open, and removes them whenever it closes.
func TestOnlyUDPPortsInUseStayGuarded(t *testing.T) {
	r, k := udpNode(t, model.Native)
	testnet.Must(t, k.OpenUDP(5000))
	now := time.Now()
	expect := func(when string, want ...uint16) {
		if got := slices.Sorted(slices.Values(k.Guarded())); !slices.Equal(got, want) {
			t.Errorf("%s: guarded ports %v, want %v", when, got, want)
		}
	}
	_, err := k.GuardPort(6000) // an earlier agent has left this guard
	testnet.Must(t, err)
	r.udp.guard(now)
	expect("at the start", 4754, 5000, 6000)
	r.udp.guard(now.Add(udpLinger))
	expect("when no node sends to the earlier agent's port", 4754, 5000)
	testnet.Must(t, k.CloseUDP(5000))
	r.udp.guard(now.Add(2 * udpLinger))
	expect("when the old port is closed", 4754)
}

// After a failed takeover the agent starts with a new data path, whose workers need the tables before the port
// opens.
func TestNewDataPathWaitsForItsUDPPort(t *testing.T) {
	r, _ := udpNode(t, model.UDP)
	r.syncUDP(time.Now())
	r.OnUpdate(&manager.Update{DataPath: &manager.DataPath{Sockets: devicetest.New()}})
	if !r.udp.waiting() {
		t.Error("the port of the abandoned data path counts as open")
	}
}
