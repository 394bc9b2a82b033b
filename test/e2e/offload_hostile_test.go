// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/netns"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/testnet"
)

// attack is a frame with a virtio header that a hostile guest writes.
type attack struct {
	name   string
	header virtioHeader
	frame  []byte
	reason string // the reason for which picot drops the frame
}

// forgery returns an attack that hides a forged 16-bit field, at the offset "at" of the frame "forged". The field is
// sent with the value "honest", but the virtio header asks for a checksum in that place. Two extra bytes at the frame's
// end make that checksum equal to the forged value.
func forgery(name, reason string, forged []byte, at int, honest uint16) attack {
	frame := slices.Concat(forged, make([]byte, 2+len(forged)%2))
	binary.BigEndian.PutUint16(frame[at:], honest)
	adjustment := ^packet.Fold(packet.Add(packet.Sum(frame[at:]), packet.Sum(forged[at:at+2])))
	binary.BigEndian.PutUint16(frame[len(frame)-2:], adjustment)
	return attack{name, virtioHeader{Flags: unix.VIRTIO_NET_HDR_F_NEEDS_CSUM, ChecksumStart: uint16(at)}, frame, reason}
}

// forgeries returns frames that pass port security as they are sent, but violate port security once their checksum is
// completed. Most of the completed frames claim an address of the pod "victim".
func forgeries(t *testing.T, from, to, victim *lab.Pod) []attack {
	last := func(a netip.Addr) uint16 {
		b := a.As16()
		return binary.BigEndian.Uint16(b[14:])
	}
	thief, otherMAC := *victim, *from
	thief.MAC, otherMAC.MAC = from.MAC, victim.MAC
	arpOfOtherMAC := arpMessage(t, &otherMAC, to, packet.ARPReply, from.IP4(), to.IP4())
	copy(arpOfOtherMAC[6:], macBytes(t, from.MAC))
	advert := ndMessage(t, from, to, linkLocal(t, from), to.IP6(), packet.ICMPv6RouterAdvert, 0, 0, 0, 64, 0, 7, 8, 0, 0, 0, 0, 0, 0, 0, 0)
	hidden := ipFrame(t, from, to, true, unix.IPPROTO_DSTOPTS, 0,
		[]byte{packet.ProtoUDP, 0, 1, 4, 0, 0, 0, 0, 547 >> 8, 547 & 0xff, 546 >> 8, 546 & 0xff, 0, 12, 0, 1, 7, 0, 0, 0})
	const dontFragment = 0x4000 // the forged field must not be 0, because a checksum cannot produce that value
	dhcp := ipFrame(t, from, to, false, packet.ProtoUDP, dontFragment, []byte{0, 67, 0, 68, 0, 16, 0, 0, 2, 1, 6, 0, 0, 0, 0, 0})
	return []attack{
		forgery("IPv4 source", "spoofed_ip", probes(t, &thief, to, 0)[0], 28, last(from.IP4())),
		forgery("IPv6 source", "spoofed_ip", probes(t, &thief, to, 0)[1], 36, last(from.IP6())),
		forgery("ARP sender address", "spoofed_ip", arpMessage(t, from, to, packet.ARPReply, victim.IP4(), to.IP4()), 30, last(from.IP4())),
		forgery("ARP sender MAC", "spoofed_mac", arpOfOtherMAC, 26, binary.BigEndian.Uint16(macBytes(t, from.MAC)[4:])),
		forgery("ND target", "spoofed_ip", neighbourAdvert(t, from, to, victim.IP6()), 76, last(from.IP6())),
		forgery("ICMPv6 type", "rogue_router", advert, 54, 128<<8),
		forgery("IPv6 next header", "rogue_router", advert, 20, experimental<<8|255),
		forgery("next header in an extension header", "rogue_dhcp", hidden, 54, experimental<<8),
		forgery("UDP port", "rogue_dhcp", dhcp, 36, 9),
		forgery("fragment offset", "rogue_dhcp", dhcp, 20, 100),
	}
}

// lies returns long packets whose virtio header contradicts the frame, or asks for too much work.
func lies(t *testing.T, from, to *lab.Pod) (all []attack) {
	for _, v6 := range []bool{false, true} {
		add := func(name string, o offloaded, change func(h *virtioHeader, frame []byte)) {
			h, frame := o.build(t, from, to, v6)
			change(&h, frame)
			all = append(all, attack{fmt.Sprintf("%s (IPv6: %t)", name, v6), h, frame, "unsupported_offload"})
		}
		tcp := offloaded{protocol: packet.ProtoTCP, payload: 60000, size: 1000}
		length := map[bool]int{false: 16, true: 18}[v6]
		protocol := map[bool]int{false: 23, true: 20}[v6]
		add("a segment size of 1", tcp, func(h *virtioHeader, _ []byte) { h.GSOSize = 1 })
		add("a checksum over the addresses", tcp, func(h *virtioHeader, _ []byte) { h.ChecksumStart = 20 })
		add("a transport header in the payload", tcp, func(h *virtioHeader, _ []byte) { h.ChecksumStart += 100 })
		add("an IP length beyond the frame", tcp, func(_ *virtioHeader, f []byte) { f[length] = 0xff })
		add("a TCP header of 4 bytes", tcp, func(h *virtioHeader, f []byte) { f[h.ChecksumStart+12] = 1 << 4 })
		add("ICMPv6 that is cut as TCP", tcp, func(_ *virtioHeader, f []byte) { f[protocol] = packet.ProtoICMPv6 })
		add("UDP that is cut as TCP", tcp, func(_ *virtioHeader, f []byte) { f[protocol] = packet.ProtoUDP })
	}
	return all
}

// A guest cannot bypass port security with a crafted virtio header. picot counts each packet that it refuses.
func TestHostileVirtioHeaders(t *testing.T) {
	t.Parallel()
	c := newCluster(t, defaults, lab.Routed)
	c.must(c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, "portSecurity: MACAndIP"))
	n1, n2 := c.node(lab.NodeOptions{}), c.node(lab.NodeOptions{})
	vm, victim := virtualize(c, c.pod(n1, 1), 0), c.pod(n2, 2)
	// The taps of these guests have no offloads, so the kernel completes the checksums and cuts the segments.
	receivers := []*lab.Pod{virtualize(c, c.pod(n1, 3), 0).Pod, virtualize(c, c.pod(n2, 4), 0).Pod}
	c.start(2)
	c.checkForgeriesPassABridge(forgeries(t, vm.Pod, receivers[0], victim))
	for _, to := range receivers {
		seen := startCapture(t, to.Netns(), lab.PodDevice)
		attacks := append(forgeries(t, vm.Pod, to, victim), lies(t, vm.Pod, to)...)
		for _, a := range attacks {
			drops := func() map[string]uint64 { return portOf(t, c.status(n1), vm.Device).Drops }
			before := drops()
			if _, err := vm.port.Write(a.header.forTap(a.frame)); err != nil {
				t.Logf("the kernel refuses %s: %v", a.name, err)
				continue
			}
			testkit.Eventually(t, a.name+" is dropped as "+a.reason, func() error {
				if now := drops(); now[a.reason] == before[a.reason] {
					return fmt.Errorf("the drops are %v, and were %v", now, before)
				}
				return nil
			})
		}
		c.ping(vm, 1, to.IP4().String())
		// The payload of the long packets begins with these bytes.
		if n := cameFrom(t, seen, vm.Pod, func(f []byte) bool { return bytes.Contains(f, []byte{0, 7, 14, 21}) }); n > 0 {
			t.Errorf("%d frames of the attacks reached %s", n, to.Name)
		}
		c.sendRandomHeaders(vm, to, attacks)
		wantNoViolation(t, seen, vm.Pod)
	}
	c.account()
}

// Behind a bridge, a guest's virtio header reaches picot through the XDP program. It cannot bypass port security either.
func TestHostileVirtioHeadersBehindABridge(t *testing.T) {
	t.Parallel()
	c := newCluster(t, defaults, lab.Routed)
	c.must(c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, "portSecurity: MACAndIP"))
	n1, n2 := c.node(lab.NodeOptions{}), c.node(lab.NodeOptions{})
	vm := virtualizeBehindBridge(c, c.pod(n1, 1))
	victim := c.pod(n2, 2)
	receivers := []*lab.Pod{virtualize(c, c.pod(n1, 3), 0).Pod, virtualize(c, c.pod(n2, 4), 0).Pod}
	c.start(2)
	for _, to := range receivers {
		seen := startCapture(t, to.Netns(), lab.PodDevice)
		attacks := append(forgeries(t, vm.Pod, to, victim), lies(t, vm.Pod, to)...)
		c.sendRandomHeaders(vm, to, attacks)
		for _, a := range attacks {
			_, _ = vm.port.Write(a.header.forTap(a.frame)) // the kernel itself refuses some
		}
		c.on(vm, "ping -c 1 -w "+pingPatience+" "+to.IP4().String())
		wantNoViolation(t, seen, vm.Pod)
	}
	if drops := c.portOfPod(vm.Pod).Drops; drops["unsupported_offload"] == 0 {
		t.Errorf("no hostile header reached picot: the drops are %v", drops)
	}
	c.account()
}

// wantNoViolation checks that port security allows each captured frame of a pod.
func wantNoViolation(t *testing.T, seen *capture, from *lab.Pod) {
	t.Helper()
	for _, f := range seen.all(func(f captured) bool { return !f.outgoing && bytes.Equal(f.data[6:12], macBytes(t, from.MAC)) }) {
		if why := violation(t, f.data, from); why != "" {
			t.Fatalf("a frame arrived with %s:\n% .100x", why, f.data)
		}
	}
}

// checkForgeriesPassABridge proves that the attacks are real: each forged frame violates port security after the frame
// has passed a Linux bridge.
func (c *cluster) checkForgeriesPassABridge(attacks []attack) {
	t, sender := c.t, c.Pods()[0]
	ns := testnet.New(t, "bridge")
	in := openTap(t, ns.Do, "in", 0)
	c.on(ns, `sysctl -qew net.bridge.bridge-nf-call-iptables=0 net.bridge.bridge-nf-call-ip6tables=0
		ip link add br0 up type bridge mcast_snooping 0; ip link set in up master br0
		ip link add port up master br0 type veth peer name receiver; ip link set receiver up; ethtool -K port tx off`)
	c.waitForwarding(ns)
	seen := startCapture(t, netns.Path(ns.Name), "receiver")
	forged := 0
	for _, a := range attacks {
		if why := violation(t, a.frame, sender); why != "" {
			t.Errorf("%s: the frame has %s even before its checksum is completed", a.name, why)
		}
		if _, err := in.Write(a.header.forTap(a.frame)); err != nil {
			continue // new kernels refuse a checksum that starts within the IP header
		}
		forged++
		testkit.Until(t, "the bridge delivers the forged "+a.name, func() bool {
			return cameFrom(t, seen, sender, func(f []byte) bool { return violation(t, f, sender) != "" }) == forged
		})
	}
	if forged < 4 {
		t.Errorf("the kernel accepts only %d forgeries", forged)
	}
}

// sendRandomHeaders sends the frames of the attacks, and some valid frames, with random virtio headers.
func (c *cluster) sendRandomHeaders(vm *guest, to *lab.Pod, attacks []attack) {
	var frames [][]byte
	for _, a := range attacks {
		frames = append(frames, a.frame[:min(len(a.frame), 3000)])
	}
	for _, protocol := range []byte{packet.ProtoTCP, packet.ProtoUDP} {
		for _, v6 := range []bool{false, true} {
			_, frame := offloaded{protocol: protocol, payload: 1300}.build(c.t, vm.Pod, to, v6)
			frames = append(frames, frame, frame, frame)
		}
	}
	r := rand.New(rand.NewPCG(1, 1))
	oneOf := func(values ...int) uint16 { return uint16(values[r.IntN(len(values))]) }
	for range 20 {
		for range 100 {
			h := virtioHeader{
				Flags: uint8(oneOf(0, 1, 1, 1, 2)), GSOType: uint8(oneOf(0, 0, 1, 3, 4, 5, 0x81)), HeaderLen: oneOf(0, 14, 54, 86),
				GSOSize: oneOf(8, 100, 1000, 65000), ChecksumStart: oneOf(34, 54, r.IntN(90)), ChecksumOffset: oneOf(6, 16, r.IntN(30)),
			}
			_, _ = vm.port.Write(h.forTap(frames[r.IntN(len(frames))])) // the kernel itself refuses many of these headers
		}
		testkit.Eventually(c.t, "the agents catch up", func() error {
			_, err := testnet.Echoes(c.ctx, vm, 1, "-w", "1", to.IP4().String())
			return err
		})
	}
}

// violation returns the reason for which port security must drop a frame from a pod, or "" if the frame is allowed.
// violation uses gopacket, which shares no code with picot.
func violation(t *testing.T, frame []byte, from *lab.Pod) string {
	foreign := func(ip []byte) bool {
		a, _ := netip.AddrFromSlice(ip)
		return a.IsValid() && !a.IsUnspecified() && a != linkLocal(t, from) && !slices.Contains(from.Addresses, a)
	}
	for _, layer := range gopacket.NewPacket(frame, layers.LayerTypeEthernet, gopacket.NoCopy).Layers() {
		var bad bool
		switch l := layer.(type) {
		case *layers.IPv4:
			bad = foreign(l.SrcIP)
		case *layers.IPv6:
			bad = foreign(l.SrcIP)
		case *layers.ARP:
			bad = foreign(l.SourceProtAddress) || !bytes.Equal(l.SourceHwAddress, macBytes(t, from.MAC))
		case *layers.ICMPv6NeighborAdvertisement:
			bad = foreign(l.TargetAddress)
		case *layers.ICMPv6RouterAdvertisement:
			bad = true
		case *layers.UDP:
			bad = l.DstPort == 68 || l.DstPort == 546
		}
		if bad {
			return "a forbidden " + layer.LayerType().String() + " header"
		}
	}
	return ""
}
