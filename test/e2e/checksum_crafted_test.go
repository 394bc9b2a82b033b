// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"testing"

	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// ether returns an Ethernet frame from one pod to another with the given payload.
func ether(t *testing.T, from, to *lab.Pod, etherType uint16, payload []byte) []byte {
	t.Helper()
	dst, err := packet.ParseMAC(to.MAC)
	testkit.Must(t, err)
	src, err := packet.ParseMAC(from.MAC)
	testkit.Must(t, err)
	b := append(append([]byte{}, dst[:]...), src[:]...)
	return append(binary.BigEndian.AppendUint16(b, etherType), payload...)
}

// ipFrame returns a frame with an IPv4 or IPv6 packet from one pod to another. fragment holds the flags and the
// offset as in an IPv4 header. For IPv6, a value other than 0 adds a Fragment header.
func ipFrame(t *testing.T, from, to *lab.Pod, v6 bool, protocol byte, fragment uint16, payload []byte) []byte {
	t.Helper()
	if !v6 {
		b := make([]byte, 20, 20+len(payload))
		b[0] = 0x45
		b[8] = 64
		b[9] = protocol
		binary.BigEndian.PutUint16(b[2:], uint16(20+len(payload)))
		binary.BigEndian.PutUint16(b[4:], 0x1234)
		binary.BigEndian.PutUint16(b[6:], fragment)
		copy(b[12:], from.IP4().AsSlice())
		copy(b[16:], to.IP4().AsSlice())
		binary.BigEndian.PutUint16(b[10:], ^packet.Fold(packet.Sum(b)))
		return ether(t, from, to, 0x0800, append(b, payload...))
	}
	if fragment != 0 {
		word := fragment&0x1fff<<3 | fragment>>13&1
		payload = append([]byte{protocol, 0, byte(word >> 8), byte(word), 0, 0, 0x12, 0x34}, payload...)
		protocol = 44
	}
	b := make([]byte, 40, 40+len(payload))
	b[0] = 0x60
	b[6] = protocol
	b[7] = 64
	binary.BigEndian.PutUint16(b[4:], uint16(len(payload)))
	copy(b[8:], from.IP6().AsSlice())
	copy(b[24:], to.IP6().AsSlice())
	return ether(t, from, to, 0x86dd, append(b, payload...))
}

// sctp returns an SCTP packet with one DATA chunk and the given CRC field (RFC 9260 sections 3.1 and 3.3.1).
func sctp(port uint16, crc uint32, data string) []byte {
	b := binary.BigEndian.AppendUint16(nil, port)
	b = binary.BigEndian.AppendUint16(b, 5000)
	b = binary.BigEndian.AppendUint32(b, 0xfeedface)
	b = binary.BigEndian.AppendUint32(b, crc)
	b = append(b, 0, 3)
	b = binary.BigEndian.AppendUint16(b, uint16(16+len(data)))
	b = binary.BigEndian.AppendUint32(b, 1) // this field is the Transmission Sequence Number (TSN)
	b = append(b, 0, 0, 0, 0, 0, 0, 0, 0)
	b = append(b, data...)
	return append(b, make([]byte, -len(data)&3)...)
}

// picot computes the CRC of an SCTP packet whose CRC field is zero, because the sender left that work to the device.
// picot leaves any other value unchanged, even a wrong one. tshark verifies the CRCs.
func TestSCTPZeroCRCIsCompleted(t *testing.T) {
	t.Parallel()
	c := fourPods(t, defaults)
	pods := c.Pods()
	for _, to := range []*lab.Pod{pods[1], pods[3]} {
		k := c.dump(to, lab.PodDevice, "ip proto 132 or ip6 proto 132")
		var frames [][]byte
		for _, v6 := range []bool{false, true} {
			for i, data := range []string{"even", "odd", "a longer one that is no multiple"} {
				frames = append(frames, ipFrame(t, pods[0], to, v6, 132, 0, sctp(uint16(1000+i), 0, data)))
			}
			frames = append(frames, ipFrame(t, pods[0], to, v6, 132, 0, sctp(2000, 0x01020304, "wrong")))
		}
		seen := startCapture(t, to.Netns(), lab.PodDevice)
		sendRaw(t, pods[0].Netns(), lab.PodDevice, frames...)
		testkit.Eventually(t, "SCTP at "+to.Name, func() error {
			if n := len(seen.all(func(f captured) bool { return isIP(f.data, 132) })); n != len(frames) {
				return fmt.Errorf("%d of %d frames", n, len(frames))
			}
			return nil
		})
		rows := k.tshark("sctp", "sctp.srcport", "sctp.checksum.status", "sctp.checksum")
		if len(rows) != len(frames) {
			t.Fatalf("%s: tshark read %d frames of %d: %v", to.Name, len(rows), len(frames), rows)
		}
		for _, r := range rows {
			wrong := r[0] == "2000"
			if good := r[1] == "1"; good == wrong || (wrong && r[2] != "0x01020304") {
				t.Errorf("%s: port %s: checksum status %s, field %s", to.Name, r[0], r[1], r[2])
			}
		}
	}
	c.account()
}

// isIP reports whether an untagged frame is an IP packet or fragment of the given protocol.
func isIP(b []byte, protocol byte) bool {
	if len(b) < 54 {
		return false
	}
	switch binary.BigEndian.Uint16(b[12:]) {
	case 0x0800:
		return b[23] == protocol
	case 0x86dd:
		return b[20] == protocol || (b[20] == 44 && b[54] == protocol)
	}
	return false
}

// picot forwards a fragment unchanged, whatever its checksum field holds, because the checksum covers the whole
// datagram.
func TestFragmentsPassUntouched(t *testing.T) {
	t.Parallel()
	c := fourPods(t, defaults)
	pods := c.Pods()
	for _, to := range []*lab.Pod{pods[1], pods[2]} {
		var want [][]byte
		for _, v6 := range []bool{false, true} {
			pseudo := packet.PseudoHeader4(packet.IPFromAddr(pods[0].IP4()).V4(), packet.IPFromAddr(to.IP4()).V4(), 17, 1208)
			if v6 {
				pseudo = packet.PseudoHeader6(packet.IPFromAddr(pods[0].IP6()), packet.IPFromAddr(to.IP6()), 17, 1208)
			}
			udp := make([]byte, 1208)
			copy(udp, []byte{0x10, 0x00, 0x20, 0x00, 0x04, 0xb8})
			// Write only the sum of the pseudo-header, like a sender that leaves the checksum to its device.
			binary.BigEndian.PutUint16(udp[6:], packet.Fold(pseudo))
			for i := range udp[8:] {
				udp[8+i] = byte(i)
			}
			const more = 0x2000
			want = append(want, ipFrame(t, pods[0], to, v6, 17, more, udp[:600]), ipFrame(t, pods[0], to, v6, 17, 600/8, udp[600:]))
			s := sctp(7, 0, "zero CRC in a fragment, and so on and on")
			want = append(want, ipFrame(t, pods[0], to, v6, 132, more, s[:40]), ipFrame(t, pods[0], to, v6, 132, 40/8, s[40:]))
		}
		seen := startCapture(t, to.Netns(), lab.PodDevice)
		sendRaw(t, pods[0].Netns(), lab.PodDevice, want...)
		testkit.Eventually(t, "fragments at "+to.Name, func() error {
			got := seen.all(func(f captured) bool { return !f.outgoing && (isIP(f.data, 17) || isIP(f.data, 132)) })
			if len(got) != len(want) {
				return fmt.Errorf("%d of %d", len(got), len(want))
			}
			for _, w := range want {
				n := 0
				for _, g := range got {
					if bytes.Equal(g.data, w) {
						n++
					}
				}
				if n != 1 {
					return fmt.Errorf("this fragment arrived %d times, want once:\n% x", n, w)
				}
			}
			return nil
		})
		// Pings that the sender's kernel fragments must work too.
		for _, a := range to.Addresses {
			c.ping(pods[0], 5, "-i", "0.01", "-s", "4000", a.String())
		}
	}
	c.account()
}
