// SPDX-License-Identifier: Apache-2.0

package group

import (
	"encoding/hex"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"

	"picot.dev/picot/internal/packet"
)

// frameOf returns a frame with the given IGMP or MLD message and a correct checksum. It reuses the headers of a query.
func frameOf(v6 bool, message []byte) []byte {
	q, m := Query{From: packet.MAC{2, 5: 1}}, slices.Clone(message)
	frame, sum := q.IGMP()[:38], packet.Fold(packet.Sum(m))
	if h := packet.IPv6(q.MLD()[14:]); v6 {
		frame, sum = q.MLD()[:62], sum6(h.Source(), h.Destination(), m)
		packet.IPv6(frame[14:]).SetPayloadLen(8 + len(m))
	} else {
		packet.IPv4(frame[14:]).SetTotalLen(24 + len(m))
	}
	if len(m) >= 4 {
		m[2] = byte(^sum >> 8)
		m[3] = byte(^sum)
	}
	return append(frame, m...)
}

func recordsOf(frame []byte) (list []Record) {
	var l packet.Layout
	if !packet.Parse(frame, &l) {
		return nil
	}
	r := Read(frame, &l)
	for x, ok := r.Next(); ok; x, ok = r.Next() {
		list = append(list, x)
	}
	return list
}

type example struct {
	name          string
	v6            bool
	message, want string
}

func (e example) bytes() []byte {
	b, _ := hex.DecodeString(strings.ReplaceAll(e.message, " ", ""))
	return b
}

func examples() []example {
	const (
		g  = " ef010101 "
		s  = " 0a000001 "
		g6 = " ff0200000000000000000000000000fb "
		s6 = " fd000000000000000000000000000001 "
	)
	const v3, v2 = "22000000 0000000", "8f000000 0000000"
	return []example{
		{"IGMPv1 report", false, "12000000" + g, "v1 239.1.1.1"},
		{"IGMPv2 report", false, "16000000" + g, "join 239.1.1.1"},
		{"IGMPv2 report with more bytes", false, "16000000" + g + "ef020202", "join 239.1.1.1"},
		{"IGMPv2 leave", false, "17000000" + g, "leave 239.1.1.1"},
		{"IGMP query", false, "11640000" + g, ""},
		{"a unicast address", false, "16000000" + s, ""},
		{"exclude nothing, or a source", false, v3 + "2 04000000" + g + "02000001" + g + s, "join 239.1.1.1 join 239.1.1.1"},
		{"include nothing", false, v3 + "2 03000000" + g + "01000000" + g, "leave 239.1.1.1 leave 239.1.1.1"},
		{"include or allow a source", false, v3 + "3 01000001" + g + s + "03000001" + g + s + "05000001" + g + s, "join 239.1.1.1 join 239.1.1.1 join 239.1.1.1"},
		{"allow nothing, block a source", false, v3 + "2 05000000" + g + "06000001" + g + s, "leave 239.1.1.1"},
		{"an unknown type with auxiliary data", false, v3 + "2 07020000" + g + g + g + "04000000 e0000012", "join 224.0.0.18"},
		{"fewer records than announced", false, v3 + "9 04000000" + g + "04000002" + g + s, "join 239.1.1.1"},
		{"more records than announced", false, v3 + "1 04000000" + g + "04000000" + g, "join 239.1.1.1"},
		{"MLDv1 report", true, "83000000 00000000" + g6, "join ff02::fb"},
		{"MLDv1 done", true, "84000000 00000000" + g6, "leave ff02::fb"},
		{"MLDv1 report without a group", true, "83000000 00000000 ff02", ""},
		{"MLD query", true, "82000000 00000000" + g6, ""},
		{"MLDv2", true, v2 + "2 05010001" + g6 + s6 + "00000000 03000000" + g6, "join ff02::fb leave ff02::fb"},
		{"an IPv4 group in MLD", true, v2 + "1 04000000 00000000000000000000ffff" + g, ""},
	}
}

func TestReportsOfAllVersions(t *testing.T) {
	for _, e := range examples() {
		frame := frameOf(e.v6, e.bytes())
		var got []string
		for _, r := range recordsOf(append(slices.Clone(frame), 0xff, 0xff, 0xff)) { // the three added bytes are Ethernet padding
			got = append(got, fmt.Sprint(map[Change]string{Join: "join ", JoinV1: "v1 ", Leave: "leave "}[r.Change], r.Group))
		}
		if text := strings.Join(got, " "); text != e.want {
			t.Errorf("%s: %q, want %q", e.name, text, e.want)
		}
		frame[len(frame)-1]++
		if got := recordsOf(frame); got != nil {
			t.Errorf("%s with a wrong checksum: %v", e.name, got)
		}
	}
}

func TestQueriesFollowTheRFCs(t *testing.T) {
	tags, _ := packet.ParseTags("s10.20")
	q := Query{From: packet.MAC{2, 5: 1}, Tags: tags, Within: ResponseInterval}
	p := gopacket.NewPacket(q.IGMP(), layers.LayerTypeEthernet, gopacket.Default)
	ip, _ := p.Layer(layers.LayerTypeIPv4).(*layers.IPv4)
	m, _ := p.Layer(layers.LayerTypeIGMP).(*layers.IGMP)
	if ip == nil || m == nil {
		t.Fatalf("the IGMP query does not decode: %v", p)
	}
	if ip.TTL != 1 || !ip.DstIP.Equal(net.IPv4allsys) || len(ip.Options) != 1 {
		t.Errorf("the IGMP query has a wrong IP header: %v", p)
	}
	if packet.Fold(packet.Sum(ip.Payload)) != 0xffff || len(ip.Payload) != 12 {
		t.Errorf("the IGMP query has a wrong checksum or length: %v", p)
	}
	if m.MaxResponseTime != 10*time.Second || m.RobustnessValue != 2 || !m.GroupAddress.IsUnspecified() {
		t.Errorf("the IGMP query has wrong fields: %v", p)
	}
	p = gopacket.NewPacket(q.MLD(), layers.LayerTypeEthernet, gopacket.Default)
	ip6, _ := p.Layer(layers.LayerTypeIPv6).(*layers.IPv6)
	m6, _ := p.Layer(layers.LayerTypeMLDv2MulticastListenerQuery).(*layers.MLDv2MulticastListenerQueryMessage)
	if ip6 == nil || m6 == nil {
		t.Fatalf("the MLD query does not decode: %v", p)
	}
	if ip6.HopLimit != 1 || !ip6.SrcIP.IsLinkLocalUnicast() || ip6.HopByHop == nil {
		t.Errorf("the MLD query has a wrong IP header: %v", p)
	}
	if m6.MaximumResponseCode != 10000 || m6.QueriersRobustnessVariable != 2 || m6.QueriersQueryIntervalCode != 125 {
		t.Errorf("the MLD query has wrong fields: %v", p)
	}
}

func FuzzRead(f *testing.F) {
	for _, e := range examples() {
		f.Add(e.v6, e.bytes())
	}
	f.Fuzz(func(t *testing.T, v6 bool, message []byte) {
		recordsOf(message)
		if len(message) >= 4 {
			message = slices.Concat(message[:2], []byte{0, 0}, message[4:min(len(message), 9000)])
		}
		list := recordsOf(frameOf(v6, message))
		for _, r := range list {
			if !r.Group.IsMulticast() || r.Group.Is4() == v6 || r.Change == 0 || len(list) > len(message)/8 {
				t.Fatalf("invalid records: %v", list)
			}
		}
	})
}
