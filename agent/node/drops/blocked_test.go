// SPDX-License-Identifier: Apache-2.0

package drops

import (
	"net/netip"
	"regexp"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// networkWithAPrefix returns a network that contains none of the addresses that the tests' workloads use.
func networkWithAPrefix() *table.NetworkView {
	var n table.NetworkView
	n.Prefixes = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	return &n
}

// play runs a script in which each letter is one sample of a port's traffic. It returns one letter for the port's state
// after each sample: B for blocked, f for only a reported finding, and otherwise a dot.
//
// The script's letters are: x for forged frames, o for requests outside the prefixes, g for a good frame, and a dot for
// silence. X and O are like x and o, but add a good frame. c changes the port's security settings, and s makes the port
// the target of a migration.
func play(script string) string {
	var port table.Port
	var counters ledger.Counters
	var states strings.Builder
	s, now := suspect{wait: firstWait}, time.Now()
	for _, step := range script {
		now = now.Add(dropsEvery)
		for range minRefusals {
			switch step {
			case 'x', 'X':
				s.add(now, walk.Refusal{Reason: walk.ReasonSpoofedMAC, MAC: packet.MAC{2}})
			case 'o', 'O':
				s.add(now, walk.Refusal{Reason: walk.ReasonUnansweredUnknown, IP: packet.IPFrom4(0x0a000001)})
			}
		}
		switch step {
		case 'g', 'X', 'O':
			counters.Verdicts[walk.Remote]++
		case 'c':
			port.Security = model.SecurityNone
		case 's':
			port.Dormant = true
		}
		s.judge(now, &port, networkWithAPrefix(), &counters)
		switch {
		case s.blocked():
			states.WriteByte('B')
		case s.found.Code != "":
			states.WriteByte('f')
		default:
			states.WriteByte('.')
		}
	}
	return states.String()
}

func TestPortIsBlockedOnlyWhileNothingPasses(t *testing.T) {
	for name, c := range map[string]struct{ script, want string }{
		"wrong from the start":                   {"x....g.", "..BBB.."},
		"wrong later":                            {"gxxx.g", "...BB."},
		"forged frames among good ones":          {"XXxXxxXX", "........"},
		"one burst of a good port":               {"gx.....", "......."},
		"the second time is slower":              {"xxxgxxxxx", "..B.....B"},
		"remedy applied":                         {"xxxc..", "..B..."},
		"dormant":                                {"sxxxx", "....."},
		"outside the prefixes":                   {"ooog", "ffBf"},
		"outside the prefixes, with good frames": {"OOOO", "ffff"},
	} {
		if got := play(c.script); got != c.want {
			t.Errorf("%s: %s gives %s, want %s", name, c.script, got, c.want)
		}
	}
}

// A workload cannot toggle its port's readiness often, because each change causes a write of the endpoint's status.
func TestWorkloadCannotChangeItsReadinessOften(t *testing.T) {
	for period := 1; period < 200; period++ {
		script := strings.Repeat(strings.Repeat("x", period)+"g", 720)[:time.Hour/dropsEvery]
		if n := strings.Count(play(script), ".B"); n > 10 {
			t.Errorf("with a good frame after %d samples, the port is blocked %d times in an hour", period, n)
		}
	}
}

func TestWorkloadCannotChangeItsFindingOften(t *testing.T) {
	var counters ledger.Counters
	s := suspect{wait: firstWait}
	now := time.Now()
	texts := map[string]bool{}
	for i := range uint32(time.Hour / dropsEvery) {
		now = now.Add(dropsEvery)
		s.add(now, walk.Refusal{Reason: walk.ReasonUnansweredUnknown, IP: packet.IPFrom4(0x0a000001 + i)})
		counters.Verdicts[walk.Remote]++
		s.judge(now, &table.Port{}, networkWithAPrefix(), &counters)
		texts[s.found.Cause] = true
	}
	if len(texts) < 2 || len(texts) > 10 {
		t.Errorf("the finding had %d different texts in an hour, want 2 to 10", len(texts))
	}
}

func TestRemedyForAnAddressOutsideThePrefixesFitsThePort(t *testing.T) {
	prefixes := []netip.Prefix{netip.MustParsePrefix("10.1.0.0/24")}
	allocated := []netip.Addr{netip.MustParseAddr("10.1.0.5")}
	for name, c := range map[string]struct {
		prefixes []netip.Prefix
		port     table.Port
		want     string
	}{
		"a VM with the lease of another Network": {prefixes, table.Port{Addresses: allocated, Security: model.SecurityMACAndIP}, `^renew .*spec.portSecurity: MAC`},
		"a VM that chooses its own addresses":    {prefixes, table.Port{Security: model.SecurityMAC}, `^add the subnet .*spec.allocation.exclude$`},
		"a Network without prefixes":             {nil, table.Port{Security: model.SecurityMACAndIP}, `^set spec.portSecurity: MAC`},
	} {
		var n table.NetworkView
		n.Prefixes = c.prefixes
		s := suspect{port: c.port}
		for _, reason := range []walk.DropReason{walk.ReasonSpoofedIP, walk.ReasonUnansweredUnknown} {
			f := s.describe(walk.Refusal{Reason: reason, IP: packet.IPFrom4(0x0a000009)}, &n)
			if !regexp.MustCompile(c.want).MatchString(f.Remedy) {
				t.Errorf("%s, %v: got the remedy %q, want %q", name, reason, f.Remedy, c.want)
			}
		}
	}
}

func TestAnIPv4LinkLocalAddressIsOutsideThePrefixes(t *testing.T) {
	s := suspect{port: table.Port{Security: model.SecurityMAC}}
	r := walk.Refusal{Reason: walk.ReasonUnansweredUnknown, IP: packet.IPFromAddr(netip.MustParseAddr("169.254.1.1"))}
	if f := s.describe(r, networkWithAPrefix()); f.Code != finding.WorkloadOutsidePrefixes {
		t.Errorf("got %+v, want %s", f, finding.WorkloadOutsidePrefixes)
	}
}

// A guest that sends only through a macvlan looks like one with a wrong MAC.
func TestRemedyForAnotherMACCoversAMacvlan(t *testing.T) {
	var s suspect
	f := s.describe(walk.Refusal{Reason: walk.ReasonSpoofedMAC}, &table.NetworkView{})
	if !strings.Contains(f.Remedy, "portSecurity: None") {
		t.Errorf("got the remedy %q, want portSecurity: None in it", f.Remedy)
	}
}
