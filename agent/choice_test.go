// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/agent/routes"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/k8s/resolve"
)

// These functions select the probes that the underlay loses.
func probeByUDP(frame []byte) bool  { return packet.MAC(frame[:6]) == srv6.UDPMAC }
func nativeProbe(frame []byte) bool { return !probeByUDP(frame) }
func nextHeader143(frame []byte) bool {
	return nativeProbe(frame) && packet.IPv6(frame[packet.EthernetLen:]).NextHeader() == packet.ProtoEthernet
}

// bothTransports returns the good state with the given number of further nodes. Native SRv6 and UDP both have
// a next hop to every node.
func (w *world) bothTransports(further int, changes ...func(*resolve.Candidates)) model.State {
	s := changed(func(c *resolve.Candidates) {
		for i := range further {
			c.Nodes = append(c.Nodes, model.Node{Name: fmt.Sprintf("rack%d", i), Locator: netip.MustParsePrefix(fmt.Sprintf("2001:db8:1:%x::/64", i))})
		}
		w.routes.SetLinkAddresses(uplinkIndex, parseAddrs("172.16.0.1 fd00::1 fe80::1")...)
		for i := range c.Nodes {
			n := &c.Nodes[i]
			prefix := n.Locator.Addr().As16()
			n.Addresses = []netip.Addr{netip.AddrFrom4([4]byte{172, 16 + prefix[5], prefix[6], prefix[7]})}
			w.routes.SetPath(n.Addresses[0], routes.Path{Link: uplinkIndex, Source: netip.MustParseAddr("172.16.0.1"), MTU: 1600})
			l, err := srv6.LocatorFrom(n.Locator)
			if err != nil {
				w.t.Fatal(err)
			}
			w.routes.SetHops(srv6.NewSID(l, srv6.DefaultFunction, 0, 0).Addr(), routes.Hop{Link: uplinkIndex, Gateway: netip.MustParseAddr("fd00::fe"), Weight: 1})
		}
		for _, change := range changes {
			change(c)
		}
	})
	s.Secrets.Current = 1
	return s
}

// startWithBoth starts an agent in an underlay that loses the given probes, and lets a tenth of a second pass.
func (w *world) startWithBoth(further int, lost func([]byte) bool) {
	w.start()
	w.loseProbes(lost)
	w.listLinks()
	w.say(all(w.bothTransports(further)))
	w.pass(100 * time.Millisecond)
}

// sendToNode2 marks node2 as a worker does when it forwards a frame, and returns the transport of that frame.
func (w *world) sendToNode2() (transport model.Transport) {
	w.ask(func() {
		for _, n := range w.agent.node.Snapshot().Nodes {
			if n.Name != "node2" || len(n.NextHops) == 0 {
				continue
			}
			n.Used.Store(true)
			if transport = model.Native; int(n.NextHops[0].Uplink) == w.agent.engine.UDPUplink() {
				transport = model.UDP
			}
		}
	})
	return transport
}

// streamUntil sends to node2 until the frames use the wanted transport, which must happen within the limit.
func (w *world) streamUntil(want model.Transport, limit time.Duration) (took time.Duration) {
	w.t.Helper()
	for ; w.sendToNode2() != want; took += 100 * time.Millisecond {
		if took >= limit {
			w.t.Fatalf("the transport is not %s after %v: %+v", want, took, w.node2())
		}
		w.pass(100 * time.Millisecond)
	}
	return took
}

// streamFor sends to node2 for a while, and fails if a frame does not use the wanted transport.
func (w *world) streamFor(want model.Transport, d time.Duration) {
	w.t.Helper()
	for since := time.Duration(0); since < d; since += 100 * time.Millisecond {
		if got := w.sendToNode2(); got != want {
			w.t.Fatalf("the transport is %q after %v, want %s: %+v", got, since, want, w.node2())
		}
		w.pass(100 * time.Millisecond)
	}
}

// wantNoFault fails if the agent reports a problem or is not ready.
func (w *world) wantNoFault() {
	w.t.Helper()
	for where, texts := range w.told() {
		if len(texts) > 0 {
			w.t.Errorf("%s: %q", where, texts)
		}
	}
	if waiting := w.waiting(); len(waiting) > 0 {
		w.t.Errorf("not ready: %q", waiting)
	}
}

func TestStreamFallsBackToUDPAndReturns(t *testing.T) {
	for name, x := range map[string]struct {
		further int
		lost    func([]byte) bool
		within  time.Duration
		reason  string
	}{
		"next header 143":  {0, nextHeader143, 3 * time.Second, "answers ICMPv6, but not SRv6"},
		"a thousand nodes": {1000, nextHeader143, 3 * time.Second, "answers ICMPv6, but not SRv6"},
		"everything":       {0, nativeProbe, 3 * time.Second, "the underlay needs routes"},
		"long packets":     {0, func(b []byte) bool { return nativeProbe(b) && len(b) > 1400 }, 18 * time.Second, "gets short packets, but none of"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.startWithBoth(x.further, noProbe)
				w.streamFor(model.Native, 6*time.Second)
				w.loseProbes(x.lost)
				w.streamUntil(model.UDP, x.within)
				w.streamFor(model.UDP, 10*time.Second)
				s := w.node2()
				if s.Transport != "udp" || s.Standby != "" || s.NextHops[0] != "udp 172.16.0.2:4754" || s.MTU != 1506 || s.RecentLoss != 0 || !strings.Contains(s.TransportReason, x.reason) {
					t.Errorf("%+v", s)
				}
				w.wantNoFault()
				if x.further > 0 {
					return
				}
				w.loseProbes(noProbe)
				if took := w.streamUntil(model.Native, 15*time.Second); took < 10*time.Second {
					t.Errorf("native SRv6 is used again after %v, before the hold-down has ended", took)
				}
				w.streamFor(model.Native, 20*time.Second)
				if n := len(slices.DeleteFunc(slices.Clone(w.log.text), func(s string) bool { return !strings.Contains(s, "the transport to a node changed") })); n != 2 {
					t.Errorf("%d changes were logged, want 2", n)
				}
			})
		})
	}
}

// A starting agent finds the transport that works within a tenth of a second. A broken standby is no fault.
func TestColdStartUsesTheTransportThatWorks(t *testing.T) {
	for want, x := range map[model.Transport]struct {
		lost   func([]byte) bool
		reason string
	}{
		model.UDP:    {nativeProbe, "native SRv6 fails"},
		model.Native: {probeByUDP, "the fallback to UDP would fail: node node2 does not answer at UDP 172.16.0.2:4754"},
	} {
		inWorld(t, func(w *world) {
			w.startWithBoth(0, x.lost)
			w.streamFor(want, 20*time.Second)
			w.wantNoFault()
			if s := w.node2(); !strings.Contains(s.TransportReason, x.reason) || s.Lost > 0 || s.Answered == 0 {
				t.Errorf("%+v", s)
			}
		})
	}
}

// A restarting agent answers nothing at first, then UDP, and then native SRv6 too.
func TestRestartOfAnotherNodeEarnsNoHoldDown(t *testing.T) {
	inWorld(t, func(w *world) {
		w.startWithBoth(0, noProbe)
		w.streamFor(model.Native, 5*time.Second)
		w.loseProbes(everyProbe)
		w.streamFor(model.Native, 10*time.Second)
		if e := w.node2().Error; !strings.Contains(e, "node node2 does not answer: ") || !strings.Contains(e, "UDP fails too") {
			t.Errorf("the problem is %q", e)
		}
		w.loseProbes(nativeProbe)
		w.streamUntil(model.UDP, time.Second)
		w.wantNoFault()
		w.loseProbes(noProbe)
		w.streamUntil(model.Native, 3*time.Second)
	})
}

// Native SRv6 that loses the packets of some flows must not come back whenever a probe takes a good path.
func TestOneBadNativePathDoesNotFlap(t *testing.T) {
	inWorld(t, func(w *world) {
		w.startWithBoth(0, func(b []byte) bool { return nativeProbe(b) && b[17]&1 != 0 })
		w.streamUntil(model.UDP, time.Minute)
		w.streamFor(model.UDP, time.Minute)
	})
}

func TestUDPThatDoesNotPassIsAProblemIfItIsTheOnlyTransport(t *testing.T) {
	for want, lost := range map[string]func([]byte) bool{
		"security groups allow UDP to port 4754":                 everyProbe,
		"gets short UDP packets at 172.16.0.2, but none of 1594": func(b []byte) bool { return len(b) > 1400 },
	} {
		inWorld(t, func(w *world) {
			w.config.Transport = model.UDP
			w.startWithBoth(0, lost)
			w.streamFor(model.UDP, 20*time.Second)
			for where, texts := range w.told() {
				if len(texts) != 1 || !strings.Contains(texts[0], want) {
					t.Errorf("%s: %q, want %q", where, texts, want)
				}
			}
		})
	}
}

func TestNodeWithAStaleLeaseIsDownOnlyIfNoTransportAnswers(t *testing.T) {
	for _, lost := range []func([]byte) bool{nativeProbe, probeByUDP} {
		inWorld(t, func(w *world) {
			w.startWithBoth(0, lost)
			w.say(model.Diff(w.bothTransports(0), w.bothTransports(0, leaseIsStale)))
			w.keepsAnswering(30 * time.Second)
			w.loseProbes(everyProbe)
			if w.pass(25 * time.Second); w.answersForNode2() {
				t.Error("a node that is down is answered for")
			}
		})
	}
}

// Only nodes that carry traffic get frequent probes.
func TestIdleNodeWithBothTransportsGetsFewProbes(t *testing.T) {
	inWorld(t, func(w *world) {
		w.startWithBoth(0, noProbe)
		w.streamFor(model.Native, time.Second)
		w.pass(15 * time.Second)
		w.underlay.sent.Store(0)
		w.pass(100 * time.Second)
		if n := w.underlay.sent.Load(); n < 4*7 || n > 4*14 {
			t.Errorf("%d probes of a node in 100 s, want about 40", n)
		}
	})
}

// An agent that takes over uses the old agent's transport before any probe is answered.
func TestNewAgentInheritsTheTransport(t *testing.T) {
	inWorld(t, func(w *world) {
		w.startWithBoth(0, nativeProbe)
		var onUDP []string
		w.ask(func() { onUDP = w.agent.node.NodesOnUDP() })
		w.die()
		w.start()
		w.loseProbes(everyProbe)
		w.say(all(w.bothTransports(0)))
		w.pass(time.Second)
		w.ask(func() { w.agent.node.InheritNodesOnUDP(onUDP) })
		w.listLinks()
		w.pass(100 * time.Millisecond)
		w.streamFor(model.UDP, 5*time.Second)
	})
}

func TestRolloutRefusesSettingsThatCutOffANode(t *testing.T) {
	onUDP := status.Node{Node: "node2", Alive: true, Transport: "udp", NextHops: []string{"udp 172.16.0.2:4754"}}
	native := status.Node{Node: "node2", Alive: true, Transport: "native"}
	withStandby, broken := native, onUDP
	withStandby.Standby, broken.Error = "udp", "node node2 does not answer"
	for _, x := range []struct {
		old       status.Node
		transport model.Transport
		port      uint16
		refusal   string
	}{
		{onUDP, model.Auto, 4754, ""},
		{onUDP, model.Native, 4754, "--transport native"},
		{onUDP, model.Auto, 4574, "--udp-port 4574"},
		{native, model.UDP, 4754, "--transport udp"},
		{withStandby, model.UDP, 4754, ""},
		{broken, model.Native, 4754, ""},
	} {
		inWorld(t, func(w *world) {
			w.config.Transport, w.config.UDPPort = x.transport, x.port
			w.startWithBoth(0, noProbe)
			var err error
			w.ask(func() { err = w.agent.node.CanReplace(&status.Status{Nodes: []status.Node{x.old}}, 0) })
			if (err == nil) != (x.refusal == "") || err != nil && !strings.HasPrefix(err.Error(), x.refusal) {
				t.Errorf("%+v: %v", x, err)
			}
		})
	}
}

// After a change of --udp-port, the other nodes answer to the old port until they have read the new one. The
// new agent must not be ready before answers reach the new port.
func TestNewUDPPortMustPassTheTrial(t *testing.T) {
	for _, blocked := range []bool{false, true} {
		inWorld(t, func(w *world) {
			w.config.Transport, w.config.UDPPort = model.UDP, 4574
			w.start()
			if err := w.devices.OpenUDP(model.DefaultUDPPort, 0); err != nil {
				t.Fatal(err)
			}
			w.ask(func() { w.agent.trial = &trial{began: time.Now(), nodes: []string{"node2"}} })
			w.listLinks()
			w.say(all(w.bothTransports(0)))
			w.pass(5 * time.Second)
			w.loseProbes(func([]byte) bool { return blocked })
			w.pass(10 * time.Second)
			if waiting := w.waiting(); (len(waiting) > 0) != blocked {
				t.Errorf("the new port is blocked: %t; the agent waits for %q", blocked, waiting)
			}
		})
	}
}
