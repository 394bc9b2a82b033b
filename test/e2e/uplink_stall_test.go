// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// When an uplink stops sending, only the frames to other nodes are lost. The status reports the fault until the uplink
// sends again. A traffic shaper in the underlay simulates the stalled network card by holding the first node's frames.
func TestUplinkThatStallsCostsOnlyFramesToOtherNodes(t *testing.T) {
	t.Parallel()
	testkit.RequireTool(t, "tc")
	// With one worker and so few ports, all ports share one pool of packet buffers (a shard).
	s := buildSite(t, overNative, lab.NodeOptions{Workers: 1, Args: []string{"--max-ports", "4"}})
	a3, a4 := s.addPod(s.n1, 4), s.addPod(s.n1, 5)
	s.startAll()
	s.reach(s.a1, s.b1)
	// The shaper also blocks Neighbor Discovery, so give each node a permanent neighbour entry for the other node.
	s.ip(s.n1.Netns(), fmt.Sprintf("neigh change %s dev %s nud permanent", s.n2.Address, lab.UplinkDevice))
	s.ip(s.n2.Netns(), fmt.Sprintf("neigh change %s dev %s nud permanent", s.n1.Address, lab.UplinkDevice))
	// Turn br_netfilter off if the kernel has it. Otherwise the bridge would report each IPv6 frame as sent before the
	// shaper gets the frame.
	if err := s.Underlay().Do(func() error {
		return os.WriteFile("/proc/sys/net/bridge/bridge-nf-call-ip6tables", []byte("0"), 0)
	}); !errors.Is(err, os.ErrNotExist) {
		s.must(err)
	}
	shaper := func(words string) {
		t.Helper()
		_, err := s.Underlay().Run(s.ctx, "tc", strings.Fields(words)...)
		s.must(err)
	}
	shaper("qdisc add dev " + s.n2.RouterIf + " root tbf rate 8bit burst 2k limit 16m")

	// Send until the dropped frames outnumber the shard's buffers. If each drop leaked a buffer, no buffer would be
	// left.
	flood := s.dialUDP(s.a1, s.b1)
	testkit.Eventually(t, "the sender's frames are dropped", func() error {
		for range 200 {
			_, _ = flood.Write(make([]byte, 1400)) // a failed write is harmless: the test checks the drop counter
		}
		if p, _ := port(s.status(s.n1), s.a1.Device); p.Drops["uplink_backlog"] < 3000 {
			return fmt.Errorf("drops %v", p.Drops)
		}
		return nil
	})

	s.transfer(s.b1, s.a1, s.a1.IP4(), true)
	s.transfer(s.a1, s.a2, s.a2.IP4(), true)
	s.transfer(a3, a4, a4.IP4(), true)
	st := s.reports(s.n1, lab.UplinkDevice+": the uplink is stalled")
	if !st.Ready {
		t.Errorf("the agent is not ready: %q", st.Findings)
	}
	for _, p := range st.Ports {
		if p.Drops["no_free_frame"] > 0 || (p.Device != s.a1.Device && p.Drops["uplink_backlog"] > 0) {
			t.Errorf("port %s has the drops %v, want no_free_frame to be 0, and uplink_backlog only at the sender", p.Device, p.Drops)
		}
	}

	shaper("qdisc del dev " + s.n2.RouterIf + " root")
	s.at(s.n1, "the problem ends", func(st status.Status) error {
		if slices.ContainsFunc(st.Findings.Only(finding.Problem).Strings(), func(p string) bool { return strings.Contains(p, "is stalled") }) {
			return fmt.Errorf("problems %q", st.Findings)
		}
		return nil
	})
	s.reach(s.a1, s.b1)
}

// stallPort is the UDP port to which dialUDP sends.
const stallPort = 7006

func (s *site) dialUDP(from, to *lab.Pod) (c *net.UDPConn) {
	s.t.Helper()
	s.must(from.Do(func() (err error) {
		c, err = net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(to.IP4(), stallPort)))
		return err
	}))
	s.t.Cleanup(func() { c.Close() })
	return c
}
