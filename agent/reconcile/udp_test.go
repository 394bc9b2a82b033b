// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/agent/device/devicetest"
	"picot.dev/picot/internal/lab/testnet"
	"picot.dev/picot/internal/model"
)

func udpNode(transport model.Transport, secret model.Secret) (*Reconciler, *devicetest.Kernel) {
	k := devicetest.New()
	r := New(Config{NodeName: "n1", Transport: transport, UDPPort: 4754, MaxPorts: 1, Devices: k, Log: slog.New(slog.DiscardHandler)})
	r.SetDataPath(DataPath{Sockets: k})
	r.tables.state.Secrets.Current = secret
	r.Compile()
	return r, k
}

func TestUDPPortOpensOnlyIfItCanBeUsed(t *testing.T) {
	for _, c := range []struct {
		transport model.Transport
		secret    model.Secret
		why       string
	}{{model.Auto, 1, ""}, {model.UDP, 1, ""}, {model.Native, 1, "--transport native"}, {model.Auto, 0, "no secret"}} {
		r, k := udpNode(c.transport, c.secret)
		next := r.syncUDP(time.Now())
		open, why := len(k.UDPSockets()) == 1, r.udp.whyNot(netip.IPv6Loopback())
		if open != (c.why == "") || open != (why == "") || !strings.Contains(why, c.why) || !next.IsZero() {
			t.Errorf("%+v: open %t, next call at %v: %q", c, open, next, why)
		}
	}
}

func TestUDPPortInUseIsAProblemUntilItIsFree(t *testing.T) {
	r, k := udpNode(model.Auto, 1)
	k.Fail("open udp 4754", 1)
	now := time.Now()
	retry := r.syncUDP(now)
	r.syncUDP(now)
	if p := r.Problems(); len(p) != 1 || !strings.Contains(p[0], "--udp-port") || p[0] != r.udp.whyClosed() || !retry.After(now) {
		t.Fatalf("problems %q, retry at %v", p, retry)
	}
	r.nodes.dirty = false
	if next := r.syncUDP(retry); !next.IsZero() || len(r.Problems()) > 0 || r.udp.whyClosed() != "" || !r.nodes.dirty {
		t.Errorf("problems %q, next call at %v, next hops are looked up again: %t", r.Problems(), next, r.nodes.dirty)
	}
}

func TestUDPPortOfTheOldAgentStaysOpenForAWhile(t *testing.T) {
	for transport, want := range map[model.Transport][]string{model.Auto: {"open udp 5000", "open udp 4754"}, model.Native: {"open udp 5000"}} {
		r, k := udpNode(transport, 1)
		testnet.Must(t, k.OpenUDP(5000, 0))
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

func TestSlowElectionDoesNotUseUpTheWaitForTheSecret(t *testing.T) {
	r, _ := udpNode(model.Auto, 0)
	r.config.Learns = true
	now := time.Now()
	r.ups.watchUDP(now, nil)
	if r.ups.watchUDP(now.Add(2*udpGrace), &model.Node{}); !r.ups.udpExpected {
		t.Error("the agent does not wait for the secret, so it would attach to its uplink")
	}
}

// The agent keeps the nftables rules of a UDP port while the port is open, and removes them whenever it closes.
func TestOnlyUDPPortsInUseStayGuarded(t *testing.T) {
	r, k := udpNode(model.Auto, 1)
	testnet.Must(t, k.OpenUDP(5000, 0))
	now := time.Now()
	expect := func(when string, want ...uint16) {
		if got := slices.Sorted(slices.Values(k.Guarded())); !slices.Equal(got, want) {
			t.Errorf("%s: guarded ports %v, want %v", when, got, want)
		}
	}
	testnet.Must(t, k.GuardPort(6000, 0)) // an earlier agent has left this guard
	r.udp.guard(now)
	expect("at the start", 4754, 5000, 6000)
	r.udp.guard(now.Add(udpLinger))
	expect("when no node sends to the earlier agent's port", 4754, 5000)
	testnet.Must(t, k.CloseUDP(5000))
	r.udp.guard(now.Add(2 * udpLinger))
	expect("when the old port is closed", 4754)
}
