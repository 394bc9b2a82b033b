// SPDX-License-Identifier: Apache-2.0

package udp

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"picot.dev/picot/fastpath/aggfrag"
	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/internal/wiretest"
)

// wireSession returns the session of the node "self" in the test vectors, which is "a" or "b".
func wireSession(t *testing.T, page wiretest.Page, self, other string) *esp.Session {
	direction := func(from, to string) esp.Direction {
		key := (*esp.Key)(page.Bytes(from + "-esp-key"))
		return esp.Direction{SPI: uint32(page.Number(to + "-spi")), Key: key, Senders: int(page.Number(from + "-senders"))}
	}
	s, err := esp.NewSession(esp.NewPeer(self, other, nil, nil), direction(other, self), direction(self, other))
	testkit.Must(t, err)
	return s
}

func TestWireNumbers(t *testing.T) {
	wiretest.Read(t).WantNumbers(map[string]uint64{
		"udp-port":          model.DefaultUDPPort,
		"lanes":             SourcePorts,
		"first-source-port": FirstSourcePort,
		"last-source-port":  lastSourcePort,
		"control-hop-limit": controlHopLimit,
	})
}

func TestWireDatagramsAreWritten(t *testing.T) {
	page := wiretest.Read(t)
	s := Sender{Number: int(page.Number("sender"))}
	path := Path{To: netip.MustParseAddrPort("192.0.2.2:1"), Session: wireSession(t, page, "a", "b"), Size: int(page.Number("cut"))}
	for range 3 {
		s.Add(&path, page.Bytes("packet"))
	}
	lane := int(page.Number("flow-label") % page.Number("lanes"))
	s.sealLane(lane, s.queues[lane])
	if len(s.datagrams) != 3 {
		t.Fatalf("lane %d has %d datagrams, want 3", lane, len(s.datagrams))
	}
	for i, d := range s.datagrams {
		page.WantBytes(fmt.Sprint("datagram-", i+1), s.sealed[d.at:d.at+d.size])
	}
	s.makeMessages(s.datagrams, 1)
	if tos := s.messages[0].TOS; tos != 2 {
		t.Errorf("the DSCP and ECN byte is %#x, want the packets' ECN field", tos)
	}
}

func TestWireDatagramsAreReadInAnyOrder(t *testing.T) {
	page := wiretest.Read(t)
	for _, order := range [][]int{{1, 2, 3}, {3, 1, 2}} {
		keys := esp.NewKeyring(1)
		keys.AddSession(wireSession(t, page, "b", "a"), true)
		opener := esp.Receiver{Workers: 1}
		unpacker := aggfrag.NewReassembler()
		packets := 0
		for _, i := range order {
			datagram := page.Bytes(fmt.Sprint("datagram-", i))
			payload, _, _ := opener.Open(keys, datagram, 0)
			stream, seq := esp.Position(datagram)
			unpacker.Unpack(aggfrag.Origin{Stream: stream, Seq: seq}, payload, func(p *aggfrag.Packet) {
				page.WantBytes("packet", slices.Concat(p.Pieces...))
				packets++
			})
		}
		if packets != 3 {
			t.Errorf("the order %v delivers %d packets, want 3", order, packets)
		}
	}
}

func TestWireLaneIsTheFlowLabelModuloTheLanes(t *testing.T) {
	page := wiretest.Read(t)
	path := Path{To: netip.MustParseAddrPort("192.0.2.2:1"), Session: wireSession(t, page, "a", "b"), Size: 1000}
	for low := range 256 {
		var s Sender
		packet := page.Bytes("packet")
		packet[3] = byte(low)
		s.Add(&path, packet)
		lane := low % SourcePorts
		s.sealLane(lane, s.queues[lane])
		if len(s.datagrams) != 1 || s.sealed[8] != byte(lane) {
			t.Fatalf("a flow label that ends in %#x does not take lane %d", low, lane)
		}
	}
}
