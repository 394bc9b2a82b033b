// SPDX-License-Identifier: Apache-2.0

package router

import (
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/testnet"
)

// trace returns the router's step for an IP packet of the given length that arrives on an interface.
func (s *site) trace(r *Router, in, from, to string, length int) (step status.RouterStep) {
	s.t.Helper()
	src := packet.IPFromAddr(netip.MustParseAddr(from))
	dst := packet.IPFromAddr(netip.MustParseAddr(to))
	const experimental = 253 // RFC 3692
	ip := make([]byte, length)
	etherType := []byte{0x86, 0xdd}
	if dst.Addr().Is4() {
		etherType = []byte{0x08, 0x00}
		h := packet.IPv4(ip)
		h.SetVersion(packet.IPv4MinLen)
		h.SetTotalLen(length)
		h.SetProtocol(experimental)
		h.SetSource(src)
		h.SetDestination(dst)
	} else {
		h := packet.IPv6(ip)
		h.SetVersion(0, 0)
		h.SetPayloadLen(length - packet.IPv6Len)
		h.SetNextHeader(experimental)
		h.SetSource(src)
		h.SetDestination(dst)
	}
	return s.tracePacket(r, in, etherType, ip)
}

func (s *site) tracePacket(r *Router, in string, etherType, ip []byte) (step status.RouterStep) {
	s.t.Helper()
	testkit.Must(s.t, s.pod.Do(func() error {
		device, err := net.InterfaceByName(in)
		if err == nil {
			step, err = r.Trace(slices.Concat(device.HardwareAddr, []byte{2, 0, 0, 0, 0, 9}, etherType, ip))
		}
		return err
	}))
	return step
}

// wantTracedSource checks that a real connection from the member arrives with the source address of its trace.
func (s *site) wantTracedSource(step status.RouterStep, to *testnet.NS, address string) {
	s.t.Helper()
	_, server := s.connect(s.member, to, at(address, 80), at(address, 80))
	if got := hostOf(server.RemoteAddr()); got != step.Source {
		s.t.Errorf("%s sees the source %s, but the trace is %+v", address, got, step)
	}
}

func (s *site) wantDrop(step status.RouterStep, cause string) {
	s.t.Helper()
	if step.Verdict != status.RouterDrops || !strings.Contains(step.Cause, cause) {
		s.t.Errorf("got %+v, want a drop with the cause %q", step, cause)
	}
}

func TestTraceOfAMasqueradingRouterAgreesWithItsKernel(t *testing.T) {
	s := newSite(t, 1500)
	r := s.open()
	for _, f := range families() {
		step := s.trace(r, "net1", f.member, f.server, 100)
		if step.Verdict != status.RouterMasquerades || step.Out != ClusterInterface || step.NextHop != f.node {
			t.Errorf("to the outside: %+v", step)
		}
		s.wantTracedSource(step, s.node, f.server)
		s.wantDrop(s.trace(r, ClusterInterface, f.server, f.member, 100), "only replies and forwarded ports")
	}
}

func TestTraceOfARouterBetweenNetworksAgreesWithItsKernel(t *testing.T) {
	s := newSite(t, 1500)
	second := s.addNetwork("net2", 31, 1300)
	r := s.open()
	for _, f := range families() {
		step := s.trace(r, "net1", f.member, f.second, 1300)
		if step.Verdict != status.RouterForwards || step.Out != "net2" || step.NextHop != "" {
			t.Errorf("to the second network: %+v", step)
		}
		s.wantTracedSource(step, second, f.second)
		s.wantDrop(s.trace(r, "net1", f.member, f.second, 1301), "the MTU behind net2 is 1300")

		if step := s.trace(r, "net2", f.second, f.inside, 100); step.Verdict != status.RouterReceives {
			t.Errorf("to the router's other address: %+v", step)
		}

		s.wantDrop(s.trace(r, "net1", f.member, f.server, 100), "nothing from net1 to eth0")
		s.pod.IP(t, "route add "+f.server+" via "+f.member)
		s.wantDrop(s.trace(r, "net1", f.member, f.server, 100), "nothing from net1 to net1")
		s.pod.IP(t, "route replace "+f.server+" via "+f.second)
		if step := s.trace(r, "net1", f.member, f.server, 100); step.Out != "net2" || step.NextHop != f.second {
			t.Errorf("to a further router: %+v", step)
		}
		s.pod.IP(t, "route del "+f.server)
		s.pod.IP(t, "route del default via "+f.node)
		s.wantDrop(s.trace(r, "net1", f.member, f.server, 100), "has no route")
	}
}
