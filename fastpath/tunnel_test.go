// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"slices"
	"testing"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/offload"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
)

const tunnelUDP = packet.EthernetLen + packet.IPv4MinLen

// vxlanTCP returns the payload of a VXLAN datagram with a TCP segment of n bytes.
func vxlanTCP(t testing.TB, n int) []byte {
	inner, _ := tcpTo(t, MACD, false, n)
	return slices.Concat([]byte{8, 0, 0, 0, 0, 0, 7, 0}, inner)
}

// tunnelFrame returns the UDP packet with this IPv4 identification between the two ends of a tunnel.
func tunnelFrame(t testing.TB, dst, src packet.MAC, id int, payload []byte) []byte {
	ip := IP4(IPA, IPB, layers.IPProtocolUDP)
	ip.Id = uint16(id)
	udp := &layers.UDP{SrcPort: 50000, DstPort: 4789}
	_ = udp.SetNetworkLayerForChecksum(ip)
	return Serialize(t, Ether(dst, src, layers.EthernetTypeIPv4), ip, udp, gopacket.Payload(payload))
}

// tunnelFrames returns n consecutive datagrams from A to B with the same payload.
func tunnelFrames(t testing.TB, n int, payload []byte) (frames [][]byte) {
	for i := range n {
		frames = append(frames, tunnelFrame(t, MACB, MACA, i, payload))
	}
	return frames
}

// The full segments of a tunnel whose MTU is too large leave their pod as fragments, and the short ones do not.
func TestFragmentsOfATunnelUseTheSocketOfItsOtherDatagrams(t *testing.T) {
	forAnyWorkers(t, "ports", func(s *stepped, last int) {
		const rounds, cut = 20, 1000
		from, to := s.tapPort(0), s.tapPort(last)
		for id := range rounds {
			long := tunnelFrame(s.t, to.mac, from.mac, id, vxlanTCP(s.t, 1400))
			ip := IP4(IPA, IPB, layers.IPProtocolUDP)
			ip.Id = uint16(id)
			ip.Flags = layers.IPv4MoreFragments
			first := Serialize(s.t, Ether(to.mac, from.mac, layers.EthernetTypeIPv4), ip, gopacket.Payload(long[tunnelUDP:][:cut]))
			ip.Flags, ip.FragOffset = 0, cut/8
			second := Serialize(s.t, Ether(to.mac, from.mac, layers.EthernetTypeIPv4), ip, gopacket.Payload(long[tunnelUDP+cut:]))
			for _, frame := range [][]byte{first, second, tunnelFrame(s.t, to.mac, from.mac, rounds+id, vxlanTCP(s.t, 100))} {
				offer(from.queues[0], described(frame, 0), 1)
			}
		}
		s.run(s.workers[0])
		s.wantDelivered(to, 3*rounds)
		if viaRing := len(to.queues[0].Sent()); viaRing > 0 {
			s.t.Errorf("%d frames used the tx ring", viaRing)
		}
	})
}

func TestCaptureHasEachDatagramOfAMergedTunnel(t *testing.T) {
	r := newStillRig(t, Config{Workers: 1})
	r.plugWhole(r.PortB)
	w := r.workers[0]
	c := r.startCapture(ledger.CaptureOptions{Device: ledger.PortDevice(r.PortB)})
	frames := tunnelFrames(t, 10, vxlanTCP(t, 1000))
	w.do(func() {
		// A tap takes whole UDP packets only since Linux 6.2.
		w.byPort[r.PortB.Index()].sendGSO = func(*worker, *sock, [][]byte) unix.Errno { return 0 }
		for _, frame := range frames {
			r.kernels[r.PortA].Deliver(frame)
		}
	})
	r.wantRecords(c, frames...)
	if r.Counters(r.PortB.Index()).TXMerged == 0 {
		t.Error("no datagram was merged")
	}
}

// A router forwards merged datagrams as it has got them.
func TestCaptureHasEachDatagramOfAForwardedTunnel(t *testing.T) {
	const n = 10
	r := newRig(t, Config{Workers: 1})
	a, _ := r.plugWhole(r.PortA)
	c := r.startCapture(ledger.CaptureOptions{Device: ledger.PortDevice(r.PortA)})
	payload := vxlanTCP(t, 1000)
	var h offload.Header
	h.SetUDP(tunnelUDP, len(payload))
	r.deliver(a, behindPrefix(h, tunnelFrame(t, MACB, MACA, 0, slices.Repeat(payload, n))))
	r.wantRecords(c, tunnelFrames(t, n, payload)...)

	// Other UDP stays one record, as in tcpdump.
	other := tunnelFrame(t, MACB, MACA, 0, make([]byte, n*len(payload)))
	r.deliver(a, behindPrefix(h, other))
	r.wantRecords(c, other)
}
