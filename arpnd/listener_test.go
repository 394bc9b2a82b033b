// SPDX-License-Identifier: Apache-2.0

package arpnd_test

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/internal/packet"
)

// listenerQuery returns an MLD query for a group, with a message of n bytes. It reuses the headers of an MLD report.
func listenerQuery(group string, n int) []byte {
	const headers = 62
	b := make([]byte, arpnd.ReportLen)
	arpnd.BuildReportV1(b, packet.MAC{2, 0, 0, 0, 0, 1}, 0)
	b[headers] = packet.ICMPv6MLDQuery
	copy(b[headers+8:], netip.MustParseAddr(group).AsSlice())
	packet.IPv6(b[packet.EthernetLen:]).SetPayloadLen(8 + n)
	return b[:headers+n]
}

func TestListenerQueries(t *testing.T) {
	for name, c := range map[string]struct {
		frame []byte
		want  arpnd.ListenerQuery
		ok    bool
	}{
		"general MLDv1":   {listenerQuery("::", 24), arpnd.ListenerQuery{V1: true, General: true}, true},
		"general MLDv2":   {listenerQuery("::", 28), arpnd.ListenerQuery{General: true}, true},
		"solicited-node":  {listenerQuery("ff02::1:ff12:3456", 28), arpnd.ListenerQuery{Group: 0x123456}, true},
		"another group":   {frame: listenerQuery("ff05::1:ff12:3456", 28)},
		"neither version": {frame: listenerQuery("::", 26)},
		"too short":       {frame: listenerQuery("::", 20)},
	} {
		if got, ok := arpnd.ParseListenerQuery(c.frame); ok != c.ok || (ok && got != c.want) {
			t.Errorf("%s: ParseListenerQuery returned the wrong result %+v, %t", name, got, ok)
		}
	}
}

func FuzzListenerQuery(f *testing.F) {
	f.Add(listenerQuery("::", 24))
	f.Add(listenerQuery("ff02::1:ff12:3456", 28))
	f.Fuzz(func(t *testing.T, b []byte) {
		if q, ok := arpnd.ParseListenerQuery(b); ok && q.General && q.Group != 0 {
			t.Fatalf("a general query names a group: %+v", q)
		}
	})
}

func TestAFullListenerReportFitsTheMinimumMTU(t *testing.T) {
	var groups []arpnd.Group
	for i := range arpnd.Group(arpnd.MaxReportedGroups) {
		groups = append(groups, 0xabc000+i)
	}
	b := make([]byte, arpnd.ReportLen)
	b = b[:arpnd.BuildReportV2(b, packet.MAC{2, 0, 0, 0, 0, 1}, groups)]
	p := gopacket.NewPacket(b, layers.LayerTypeEthernet, gopacket.Default)
	report, ok := p.Layer(layers.LayerTypeMLDv2MulticastListenerReport).(*layers.MLDv2MulticastListenerReportMessage)
	if !ok || len(b) > packet.EthernetLen+1280 || !slices.EqualFunc(report.MulticastAddressRecords, groups, func(r layers.MLDv2MulticastAddressRecord, g arpnd.Group) bool {
		return r.MulticastAddress.String() == g.IP().String()
	}) {
		t.Errorf("wrong report of %d bytes: %v", len(b), p)
	}
}
