// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"cmp"
	"net/netip"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/agent/manager"
	"picot.dev/picot/agent/routes"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

func TestTwoNodesUseNativeOnlyIfBothAreSetToIt(t *testing.T) {
	const native, udp = model.Native, model.UDP
	for _, c := range []struct {
		name                        string
		flag, self, peer, published model.Transport
		answers                     []uint32
		want                        model.Transport
	}{
		{name: "the default", flag: udp, published: udp, want: udp},
		{name: "only the other node", flag: udp, published: native, want: udp},
		{name: "only this node", flag: native, published: udp, want: udp},
		{name: "both by the flag", flag: native, published: native, want: native},
		{name: "both by annotations", flag: udp, self: native, peer: native, published: native, want: native},
		{name: "an annotation overrides the flag", flag: native, self: udp, published: native, want: udp},
		{name: "the other node has not attached yet", flag: native, peer: native, published: udp, want: udp},
		{name: "its status is out of date", flag: native, published: native, answers: []uint32{answerUDP}, want: udp},
		{name: "an older agent has published native", flag: native, published: native, answers: []uint32{0}, want: native},
		{name: "manifests, the same flag", flag: native, want: native},
		{name: "it has not seen this node's status yet", flag: native, published: native, answers: []uint32{answerNative | srv6.RefusesNative}, want: udp},
		{name: "manifests, another flag", flag: native, answers: []uint32{answerUDP}, want: udp},
		{name: "manifests, an older agent on UDP", flag: native, answers: []uint32{0}, want: udp},
		{name: "manifests, only this node's spec", flag: udp, self: native, want: udp},
		{name: "manifests, spec and flag", flag: udp, self: native, answers: []uint32{answerNative}, want: native},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := newPair(t, c.flag)
			p.self.Transport, p.peer.Transport, p.peer.Receives.Native = c.self, c.peer, c.published == native
			if c.published == "" {
				p.peer.Receives = nil
			}
			p.lookUp()
			for _, answer := range c.answers {
				p.OnTransportAnswer(p.peer.Name, answer, true)
			}
			if got := p.after(0); got.Transport != c.want || len(got.NextHops) != 1 || !got.UDP.IsValid() || p.problems() != "" {
				t.Errorf("got %+v and %q, want %s", got, p.problems(), c.want)
			}
			trusts := len(p.Findings().WithCode(finding.NativeTrustsLink)) == 1
			if want := cmp.Or(c.self, c.flag) == native; trusts != want || (p.devices.Tries("attach "+uplinkName) > 0) != want {
				t.Errorf("the note is there: %t; want it and an attached uplink: %t", trusts, want)
			}
		})
	}
}

// pairOnUDP returns a pair that uses UDP. The next lookUp sets its own node to native SRv6.
func pairOnUDP(t *testing.T) *pair {
	p := newPair(t, model.UDP)
	p.config.Learns, p.self.Addresses = true, []netip.Addr{netip.MustParseAddr("192.0.2.1")}
	p.lookUp()
	p.self.Transport = model.Native
	return p
}

func TestNodeAnnouncesNativeOnlyOnceItReceivesIt(t *testing.T) {
	for code, obstacle := range map[finding.Code]func(*pair){
		finding.UplinkAttachFailed:      func(p *pair) { p.devices.Fail("attach "+uplinkName, -1) },
		finding.UplinkHasForeignProgram: func(p *pair) { p.devices.PlantForeign(uplinkIndex) },
		finding.UplinkHasTooManyQueues:  func(p *pair) { p.devices.AddDevice(uplinkIndex, uplinkName, 4) },
		finding.UplinkUnsuitable:        func(p *pair) { p.kernel.SetLinkAddresses(uplinkIndex) },
	} {
		p := pairOnUDP(t)
		obstacle(p)
		p.lookUp()
		got, faults := p.after(time.Hour), p.Findings().AtLeast(finding.Problem)
		if got.Transport != model.UDP || p.Receives().Native || len(faults) != 1 || faults[0].Code != code || !faults.Ready() {
			t.Errorf("%s: got %+v, published %+v, and %q", code, got, p.Receives(), p.problems())
		}
	}
}

func TestChangeToNativeWaitsBrieflyForTheNextHop(t *testing.T) {
	for _, resolves := range []bool{true, false} {
		p := pairOnUDP(t)
		p.toLocator(routes.Hop{Link: uplinkIndex, Gateway: peerLinkLocal})
		if got := p.lookUp(); got.Transport != model.UDP || len(got.NextHops) != 1 || p.problems() != "" {
			t.Fatalf("before the next hop is resolved: %+v and %q", got, p.problems())
		}
		wait := changeWithin
		if resolves {
			p.toLocator(routes.Hop{Link: uplinkIndex, Gateway: router})
			if got := p.after(0); got.Transport != model.UDP {
				t.Errorf("before the other node has answered: %+v", got)
			}
			p.OnTransportAnswer(p.peer.Name, answerNative, true)
			wait = 0
		}
		got := p.after(wait)
		if got.Transport != model.Native || strings.HasPrefix(p.problems(), string(finding.UnderlayNextHopSilent)) == resolves {
			t.Errorf("the next hop resolves: %t; got %+v and %q", resolves, got, p.problems())
		}
	}
}

func TestBrokenNativePathDoesNotReturnToUDP(t *testing.T) {
	for code, fault := range map[finding.Code]func(*pair){
		finding.NoRouteToNode: func(p *pair) { p.toLocator() },
		finding.UplinkAttachFailed: func(p *pair) {
			p.devices.Fail("check "+uplinkName, -1)
			p.OnUpdate(&manager.Update{LostSocket: &fastpath.SocketEvent{}})
		},
	} {
		p := pairOnUDP(t)
		p.lookUp()
		p.after(changeWithin)
		fault(p)
		got, faults := p.after(0), p.Findings().AtLeast(finding.Problem)
		if len(got.NextHops) > 0 || !p.Receives().Native || len(faults) != 1 || faults[0].Code != code || faults.Ready() {
			t.Errorf("%s: got %+v and %q", code, got, p.problems())
		}
	}
}

func TestNodeReceivesNativeUntilTheOthersKnowOfUDP(t *testing.T) {
	p := pairOnUDP(t)
	p.lookUp()
	p.self.Transport, p.self.Receives = "", p.Receives()
	if got := p.lookUp(); got.Transport != model.UDP || p.Receives().Native {
		t.Errorf("got %+v, published %+v", got, p.Receives())
	}
	wantProgram := func(after time.Duration, want bool) {
		t.Helper()
		p.after(after)
		if ids, _ := p.devices.Attached(); (ids[uplinkIndex] != 0) != want {
			t.Errorf("the uplink runs program %d, want one: %t", ids[uplinkIndex], want)
		}
	}
	wantProgram(time.Hour, true) // the API server has not stored the new status
	p.self.Receives = p.Receives()
	p.lookUp()
	wantProgram(nativeLinger-time.Second, true)
	if notes := p.Findings().WithCode(finding.NativeTrustsLink); len(notes) != 1 || !strings.HasPrefix(notes[0].Remedy, "wait") {
		t.Errorf("got %v, want one note that says to wait, because the node is already set to udp", notes)
	}
	wantProgram(time.Second, false)
}

func TestNativeIsAcceptedOnlyFromNativeNodes(t *testing.T) {
	p := newPair(t, model.Native)
	want := func(when string, after time.Duration, want bool) {
		t.Helper()
		p.after(after)
		l, _ := srv6.LocatorFrom(p.peer.Locator)
		if _, udpOnly := p.tables.Last().Sender(l.Hi); udpOnly == want {
			t.Errorf("%s: accepted is %t", when, !want)
		}
	}
	publish := func(native bool) {
		p.peer.Receives = &model.Receives{Native: native, UDP: p.peer.Receives.UDP}
		p.lookUp()
	}
	publish(false)
	want("the other node is set to udp", 0, false)
	publish(true)
	want("it announces native", 0, true)
	p.OnTransportAnswer(p.peer.Name, answerNative|srv6.RefusesNative, true)
	want("it refuses this node", 0, true)
	want("it keeps refusing this node", time.Hour, true)
	publish(false)
	want("it has just announced udp", nativeLinger-time.Second, true)
	want("its last native packets have arrived", time.Second, false)
	p.now = time.Now() // Inherit reads the clock
	p.Inherit(manager.Inventory{Native: []string{p.peer.Name}})
	want("the old agent has accepted it", 0, true)
	want("long after the upgrade", time.Hour, false)
}
