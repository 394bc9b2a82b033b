// SPDX-License-Identifier: Apache-2.0

package flowlog

import (
	"testing"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
)

func keyOf(sender, port int, r walk.DropReason) *Key {
	return &Key{Sender: Sender{Node: 1, Segment: table.Segment(sender)}, Reason: r, To: Host{Port: uint16(port)}}
}

func TestFirstFrameIsReportedAtOnceAndRepeatsAreCounted(t *testing.T) {
	l := New(3)
	for i := range int64(100) {
		l.Add(keyOf(1, 22, walk.ReasonPolicyIngress), 2, i)
		l.Tick(i)
	}
	first := l.Reports.Take()
	if len(first) != 1 || first[0].Frames != 2 || first[0].Repeat {
		t.Fatalf("within the period: %+v, want only the first frames", first)
	}
	l.Tick(period)
	rest := l.Reports.Take()
	if len(rest) != 1 || rest[0].Frames != 198 || !rest[0].Repeat || rest[0].Slot != first[0].Slot || rest[0].Time != 99 {
		t.Fatalf("after the period: %+v, want the other 198 frames in slot %d", rest, first[0].Slot)
	}
}

func TestScansHideNoOtherFlow(t *testing.T) {
	for _, scanners := range []int{1, 100} {
		l := New(0)
		const ports = 500
		for sender := range scanners {
			for port := range ports {
				l.Add(keyOf(100+sender, port, walk.ReasonPolicyIngress), 1, 0)
			}
		}
		wanted := []*Key{keyOf(1, 22, walk.ReasonPolicyIngress), keyOf(1, 0, walk.ReasonSpoofedIP)}
		if scanners == 1 {
			wanted = append(wanted, keyOf(100, 0, walk.ReasonSpoofedIP)) // the scanner's own drop for another reason
		}
		for _, k := range wanted {
			l.Add(k, 1, 0)
		}
		l.Tick(period)
		frames := map[Key]uint32{}
		var total uint32
		reports := l.Reports.Take()
		for _, r := range reports {
			frames[r.Key] += r.Frames
			total += r.Frames
		}
		for _, k := range wanted {
			if frames[*k] != 1 {
				t.Errorf("beside %d scanners, the flow %+v is missing", scanners, *k)
			}
		}
		if scanners == 1 && (total != ports+3 || len(reports) > maxPerSender) {
			t.Errorf("a scan has %d reports with %d frames, want at most %d with all %d", len(reports), total, maxPerSender, ports+3)
		}
	}
}

func TestLogIsBoundedAndDoesNotAllocate(t *testing.T) {
	l := New(0)
	now := int64(0)
	k := keyOf(0, 0, walk.ReasonPolicyIngress)
	allocs := testing.AllocsPerRun(5, func() {
		for sender := range 5 * maxSlots {
			k.Sender.Segment = table.Segment(sender)
			l.Add(k, 1, now)
		}
		now += period
		l.Tick(now)
	})
	if allocs != 0 || cap(l.slots) != maxSlots {
		t.Errorf("%v allocations and room for %d flows, want 0 and %d", allocs, cap(l.slots), maxSlots)
	}
}

// The walk rewrites many frames. The log must still show the addresses with which each was received.
func TestHeadersAreThoseOfTheReceivedFrame(t *testing.T) {
	n := NewNode(t)
	s := n.Snapshot()
	rewritten := map[string]int{}
	for _, c := range PortCases(t) {
		var want, got Headers
		want.Read(c.Frame)
		f := Run(t, s, s.Ports[n.PortA.Index()], walk.New(8, walk.DefaultLimits()), c)
		got.ReadFrame(&f, false)
		if f.SendsError() {
			rewritten["error"]++
		} else if f.Next == walk.Back && want.From.IP.IsUnspecified() {
			continue // the answer to duplicate address detection goes to all hosts
		}
		rewritten[f.Verdict.String()]++
		if got.From.IP != want.From.IP || got.To.IP != want.To.IP || got.To.Port != want.To.Port || got.Proto != want.Proto {
			t.Errorf("%s: got %+v, want %+v", c.Name, got, want)
		}
	}
	if rewritten["error"] == 0 || rewritten["remote"] == 0 || rewritten["answered"] == 0 {
		t.Errorf("the cases lack a kind of rewritten frame: %v", rewritten)
	}
}

func TestHeadersKeepOnlyWhatRepeats(t *testing.T) {
	group, solicited := Solicited(IP6B)
	ip := packet.IPFromAddr
	for name, c := range map[string]struct {
		frame []byte
		want  Host
	}{
		"UDP":         {UDPTo(t, MACB, IPB, 53), Host{IP: ip(IPB), MAC: MACB, Port: 53}},
		"tagged UDP":  {Tagged(UDPTo(t, MACB, IP6B, 53), 5), Host{IP: ip(IP6B), MAC: MACB, Port: 53}},
		"ARP request": {ARPFrame(t, packet.Broadcast, MACA, 1, IPA, IPB), Host{IP: ip(IPB), MAC: packet.Broadcast}},
		"NDP request": {NSFrame(t, group, MACA, IP6A, solicited, IP6B), Host{IP: ip(IP6B), MAC: group}},
		"truncated":   {UDPTo(t, MACB, IPB, 53)[:20], Host{MAC: MACB}},
	} {
		var h Headers
		h.Read(c.frame)
		if h.To != c.want || h.From.MAC != MACA || h.From.Port != 0 {
			t.Errorf("%s: got %+v, want the target %+v", name, h, c.want)
		}
	}
	reply := Headers{Proto: packet.ProtoUDP}
	reply.readPorts([]byte{0, 53, 0xc0, 0})
	if reply.From.Port != 53 || reply.To.Port != 0 {
		t.Errorf("a reply from port 53 has the headers %+v", reply)
	}
}

// No frame makes a worker panic while it reads the headers.
func FuzzHeaders(f *testing.F) {
	for _, c := range AllCases(f) {
		f.Add(c.Frame)
	}
	f.Fuzz(func(_ *testing.T, frame []byte) {
		for _, b := range [][]byte{frame, Inner(frame)} {
			new(Headers).Read(b)
			new(Headers).readQuote(b)
		}
	})
}

func TestManyScansLeaveRoomForEachOtherSender(t *testing.T) {
	const scanners, quiet = 150, 50
	l := New(0)
	for sender := range scanners {
		for port := range 2 * maxFlows {
			l.Add(keyOf(quiet+sender, port, walk.ReasonPolicyIngress), 1, 0)
		}
	}
	l.Reports.Take()
	for sender := range quiet {
		l.Add(keyOf(sender, 22, walk.ReasonPolicyIngress), 1, 0)
	}
	if got := len(l.Reports.Take()); got != quiet {
		t.Errorf("%d of %d quiet senders are reported", got, quiet)
	}
}

// Senders that differ only in their uplink have the same hash.
func TestSendersWithOneHashStayApart(t *testing.T) {
	l := New(0)
	for port := range 2 * maxFlows {
		l.Add(keyOf(1, port, walk.ReasonPolicyIngress), 1, 0)
	}
	l.Reports.Take()
	other := keyOf(1, 22, walk.ReasonPolicyIngress)
	other.Sender.Uplink = 1
	l.Add(other, 1, 0)
	if got := l.Reports.Take(); len(got) != 1 || got[0].Key != *other {
		t.Errorf("got %+v, want the other sender's flow", got)
	}
}

// With a late reader, the queue is full too.
func TestFullLogReportsHowManyFramesItHasMissed(t *testing.T) {
	const senders, periods = 3 * maxSlots, 3
	l := New(0)
	now := int64(0)
	for range periods {
		for sender := range senders {
			l.Add(keyOf(sender, 22, walk.ReasonPolicyIngress), 1, now)
			l.Add(keyOf(sender, 22, walk.ReasonPolicyIngress), 2, now)
		}
		now += period
		l.Tick(now)
	}
	reports := l.Reports.Take()
	l.Tick(now + period)
	var named, missed uint32
	for _, r := range append(reports, l.Reports.Take()...) {
		if r.Sender.IsUnknown() && r.Others && r.Reason == walk.ReasonPolicyIngress {
			missed += r.Frames
		} else {
			named += r.Frames
		}
	}
	if missed == 0 || named+missed != 3*senders*periods {
		t.Errorf("%d frames are named and %d missed, want %d together", named, missed, 3*senders*periods)
	}
}
