// SPDX-License-Identifier: Apache-2.0

package srv6

import (
	"bytes"
	"testing"

	"picot.dev/picot/internal/packet"
)

// A complete extension header is accepted even at the very end of a packet. A truncated header is refused.
func TestExtensionHeaderAtThePacketsEnd(t *testing.T) {
	for units := range 3 {
		p := make([]byte, packet.IPv6Len+8+8*units) // the zero bytes are Pad1 options
		p[6] = packet.ProtoDestOpts
		p[40] = packet.ProtoEthernet
		p[41] = byte(units)
		if c := walkChain(p); c.reason != OK || c.at != len(p) || c.next != packet.ProtoEthernet {
			t.Errorf("complete header, %d bytes: got %+v, want OK", len(p), c)
		}
		for n := packet.IPv6Len; n < len(p); n++ {
			if c := walkChain(p[:n:n]); c.reason != HeaderCut {
				t.Errorf("truncated to %d of %d bytes: got %+v, want HeaderCut", n, len(p), c)
			}
		}
	}
}

func TestEchoReplyNeedsAWholeHeader(t *testing.T) {
	whole := errorAbout(make([]byte, BaseOverhead), packet.ICMPv6EchoReply, 0, 0, 0)
	whole[12] = 0x86
	whole[13] = 0xdd
	for n := range icmpHeader + 1 {
		frame := bytes.Clone(whole[:BaseOverhead+n])
		packet.IPv6(frame[packet.EthernetLen:]).SetPayloadLen(n)
		if m := packet.ICMPv6(frame[BaseOverhead:]); n >= 4 {
			m.SetChecksum(0)
			m.SetChecksum(^icmpSum(frame, m))
		}
		if _, ok := ParseEchoAnswer(frame); ok != (n == icmpHeader) {
			t.Errorf("ICMP header of %d bytes: accepted is %t, want the opposite", n, ok)
		}
	}
}

func TestZeroLocatorHasNoPrefix(t *testing.T) {
	if p := (Locator{}).Prefix(); p.IsValid() {
		t.Error(p)
	}
}

// An IPv6 option that directly follows padding is not skipped (RFC 8200 section 4.2).
func TestOptionAfterPadding(t *testing.T) {
	var c chain
	c.options([]byte{0, 0, 1, 1, 0, 0x80, 0, 0})
	if c.reason != Option || c.pointer != 5 {
		t.Errorf("got %+v, want the reason Option with pointer 5", c)
	}
}

func TestOnlyICMPv6AnswersAProbe(t *testing.T) {
	frame := errorAbout(make([]byte, BaseOverhead), packet.ICMPv6EchoReply, 0, 0, 0)
	frame[12] = 0x86
	frame[13] = 0xdd
	frame[20] = packet.ProtoUDP
	if _, ok := ParseEchoAnswer(frame); ok {
		t.Error("UDP was taken for an echo reply")
	}
}

// A node that has no locator yet has no SIDs, not even in ::/64.
func TestNoSIDWithoutALocator(t *testing.T) {
	frame := pushed(encap(t, "2001:db9:0:1::/64", "2001:db8:0:40::/61"), inner(60), 100, 7, 5, 0)
	clear(frame[38:46])
	if Decap(frame, Locator{}, DefaultFunction, new(Outer)) == OK {
		t.Error("Decap accepted a frame although the node has no locator")
	}
}
