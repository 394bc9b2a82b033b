// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"slices"
	"testing"
	"time"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/packet"
)

// wantFindings fails the test unless the node's findings have exactly the given codes.
func (s *sim) wantFindings(n *simNode, codes ...string) {
	s.t.Helper()
	got := n.core.Findings(s.now(n))
	if !slices.EqualFunc(got, codes, func(f finding.Finding, code string) bool { return string(f.Code) == code }) {
		s.t.Errorf("%s reports %q, want %q", n.name, got, codes)
	}
	if problems := got.AtLeast(finding.Problem); len(problems) > 0 {
		s.t.Errorf("a workload has caused problems of the cluster: %q", problems)
	}
}

func TestLimitIsAFindingFromTheFirstHostWithoutRoomUntilItIsRaised(t *testing.T) {
	for name, nth := range map[string]func(i int) (packet.MAC, packet.IP){
		"MACs":      func(i int) (packet.MAC, packet.IP) { return macN(i), packet.IP{} },
		"addresses": func(i int) (packet.MAC, packet.IP) { return macN(1), ipN(i) },
	} {
		t.Run(name, func(t *testing.T) {
			s := lab(t, Options{MaxMACs: 2, MaxAddresses: 2}, "A")
			a := s.nodes[0]
			for i := range 3 {
				s.wantFindings(a)
				mac, ip := nth(i + 1)
				s.hosts[host{"A", "vm", mac, ip}] = true
				s.observe(a, "vm", mac, ip, arpnd.Strong, 0)
			}
			s.advance(roomWait + time.Second)
			s.wantFindings(a, "LearningLimit")
			for _, n := range a.core.networks {
				n.Learning.MACs = 3
				n.Learning.AddressesPerMAC = 3
			}
			s.wantFindings(a)
		})
	}
}

func TestRateLimitIsANoteForAMinute(t *testing.T) {
	s := lab(t, Options{}, "A")
	a := s.nodes[0]
	a.core.ObservationsDropped(a.ports["vm"], 1000, s.now(a))
	s.wantFindings(a, "LearningRateLimit")
	s.advance(time.Minute)
	s.wantFindings(a)
}
