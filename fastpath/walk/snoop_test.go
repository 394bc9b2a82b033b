// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/gopacket/gopacket"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/internal/packet"
)

// learner is a test node with address learning in network red. The node's Walk reports the source addresses of the
// frames from port A.
type learner struct {
	*Node
	w *walk.Walk
	s *table.Snapshot
}

func newLearner(t testing.TB, o snoop.SuppressorOptions) *learner {
	t.Helper()
	n := NewNode(t)
	n.Must(n.SetNetwork(model.Network{
		ID: uint32(Red), Name: "red", Prefixes: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24"), netip.MustParsePrefix("fd00:10::/64")},
		Learning: model.Learning{Enabled: true},
	}))
	s, err := snoop.NewSuppressor(o)
	n.Must(err)
	w := walk.New(16, walk.DefaultLimits())
	w.Snoop(n.PortA, s)
	return &learner{Node: n, w: w, s: n.Snapshot()}
}

// send processes one frame from port A, and returns the frame's observations (reports for address learning).
func (l *learner) send(frame []byte, change func(*table.Port)) []snoop.Observation {
	l.T.Helper()
	Run(l.T, l.s, l.s.Ports[l.PortA.Index()], l.w, Case{Frame: frame, Change: change})
	return l.w.Observations.Take()
}

func ipOf(a netip.Addr) packet.IP { return packet.IPFromAddr(a) }

func naFrame(t testing.TB, src packet.MAC, from netip.Addr, flags byte) []byte {
	t.Helper()
	body := append([]byte{flags, 0, 0, 0}, from.AsSlice()...)
	body = append(append(body, 2, 1), src[:]...)
	return ICMP6Frame(t, packet.MAC{0x33, 0x33, 0, 0, 0, 1}, src, from, Addr("ff02::1"), 136, body)
}

// For any kind of frame, the report for address learning includes the frame's VLAN tags, so that the agent can probe
// the host with the same tags.
func TestObservationsHaveTheTags(t *testing.T) {
	for name, frame := range map[string][]byte{
		"UDP": UDPFrom(t, MACVM, Addr("10.0.0.77"), Addr("10.0.0.12")), "NA": naFrame(t, MACVM, Addr("fd00:10::77"), 0x20),
	} {
		for _, tags := range [][]byte{nil, {0x81, 0, 0, 100}, {0x88, 0xa8, 0, 200, 0x81, 0, 0, 100}} {
			l := newLearner(t, snoop.DefaultSuppressorOptions())
			got := l.send(slices.Concat(frame[:12], tags, frame[12:]), nil)
			if len(got) != 1 {
				t.Fatalf("%s, tags %x: reported %+v, want one observation", name, tags, got)
			}
			b := make([]byte, got[0].Tags.Len())
			got[0].Tags.Put(b)
			if !bytes.Equal(b, tags) {
				t.Errorf("%s: tags %x, want %x", name, b, tags)
			}
		}
	}
}

// For each kind of frame, the report for address learning has the right address, flags and class (how strong the
// evidence is). A frame from the endpoint's own addresses is not reported.
func TestWhatFramesProve(t *testing.T) {
	mc, sol := Solicited(IP6VM)
	ownMC, ownSol := Solicited(IP6A)
	rarp := Serialize(t, Ether(packet.Broadcast, MACVM, 0x8035), gopacket.Payload(append([]byte{0, 1, 8, 0, 6, 4, 0, 3}, make([]byte, 20)...)))
	copy(rarp[14+8:], MACVM[:])
	macip := func(p *table.Port) { p.Security = model.SecurityMACAndIP }
	dormant := func(p *table.Port) {
		p.Security = model.SecurityMACAndIP
		p.Dormant = true
	}
	strange := Addr("192.0.2.9")
	unspecified4 := Addr("0.0.0.0")
	for _, c := range []struct {
		name   string
		frame  []byte
		change func(*table.Port)
		class  arpnd.Class // the expected class of evidence; None if nothing is reported
		ip     netip.Addr
		flags  snoop.Flags
	}{
		{name: "own", frame: UDPTo(t, MACD, IPD, 9)},
		{name: "own, IPv6", frame: UDPTo(t, MACD, IP6D, 9)},
		{name: "own ARP", frame: ARPFrame(t, packet.Broadcast, MACA, 1, IPA, IPD)},
		{name: "own NS", frame: NSFrame(t, mc, MACA, IP6A, sol, IP6VM)},
		{name: "own link-local", frame: NSFrame(t, mc, MACA, MACA.LinkLocal().Addr(), sol, IP6VM)},
		{name: "own MAC routes for others", frame: UDPFrom(t, MACA, strange, IPD)},
		{name: "own MAC, second address", frame: UDPFrom(t, MACA, IPVM, IPD), class: arpnd.Packet, ip: IPVM},
		{name: "MACAndIP", frame: UDPTo(t, MACD, IPD, 9), change: macip},
		{name: "another's, dropped by MACAndIP", frame: UDPFrom(t, MACVM, IPVM, IPD), change: macip},
		{name: "own ARP probe, MACAndIP", frame: ARPFrame(t, packet.Broadcast, MACA, 1, unspecified4, IPVM), change: macip},
		{name: "IPv4", frame: UDPFrom(t, MACVM, IPVM, IPD), class: arpnd.Packet, ip: IPVM},
		{name: "IPv6", frame: UDPFrom(t, MACVM, IP6VM, IP6D), class: arpnd.Packet, ip: IP6VM},
		{name: "tagged", frame: Tagged(UDPFrom(t, MACVM, IPVM, IPD), 5, 6), class: arpnd.Packet, ip: IPVM},
		{name: "out of prefix", frame: UDPFrom(t, MACVM, strange, IPD), class: arpnd.Packet, ip: strange},
		{name: "group source", frame: UDPFrom(t, packet.MAC{3, 0, 0, 0, 0, 1}, IPVM, IPD)},
		{name: "zero source", frame: UDPFrom(t, packet.MAC{}, IPVM, IPD)},
		{name: "our probe's MAC", frame: UDPFrom(t, model.ReservedMAC(), IPVM, IPD)},
		{name: "zero address", frame: UDPFrom(t, MACVM, unspecified4, IPD), class: arpnd.Weak},
		{name: "multicast address", frame: UDPFrom(t, MACVM, Addr("224.0.0.9"), IPD), class: arpnd.Weak},
		{name: "ARP", frame: ARPFrame(t, packet.Broadcast, MACVM, 1, IPVM, IPD), class: arpnd.Strong, ip: IPVM},
		{name: "GARP", frame: ARPFrame(t, packet.Broadcast, MACVM, 1, IPVM, IPVM), class: arpnd.Strong, ip: IPVM, flags: snoop.Announce},
		{name: "GARP, reply form", frame: ARPFrame(t, packet.Broadcast, MACVM, 2, IPVM, IPVM), class: arpnd.Strong, ip: IPVM, flags: snoop.Announce},
		{name: "answer to our probe", frame: ARPFrame(t, model.ReservedMAC(), MACVM, 2, IPVM, unspecified4), class: arpnd.Strong, ip: IPVM, flags: snoop.Solicited},
		{name: "ARP probe", frame: ARPFrame(t, packet.Broadcast, MACVM, 1, unspecified4, IPVM), class: arpnd.Weak, ip: IPVM, flags: snoop.ARPProbe},
		{name: "own ARP probe", frame: ARPFrame(t, packet.Broadcast, MACA, 1, unspecified4, IPVM), class: arpnd.Weak, ip: IPVM, flags: snoop.ARPProbe},
		{name: "RARP", frame: rarp, class: arpnd.Strong, flags: snoop.Announce},
		{name: "NS", frame: NSFrame(t, mc, MACVM, IP6VM, sol, IP6VM), class: arpnd.Strong, ip: IP6VM},
		{name: "DAD NS", frame: NSFrame(t, mc, MACVM, Addr("::"), sol, IP6VM), class: arpnd.Weak, ip: IP6VM, flags: snoop.DAD},
		{name: "DAD NS of an own address", frame: NSFrame(t, ownMC, MACA, Addr("::"), ownSol, IP6A)},
		{name: "NA, O=1", frame: naFrame(t, MACVM, IP6VM, 0x20), class: arpnd.Strong, ip: IP6VM, flags: snoop.Announce | snoop.Advert},
		{name: "NA of a router", frame: naFrame(t, MACVM, IP6VM, 0xa0), class: arpnd.Strong, ip: IP6VM, flags: snoop.Announce | snoop.Advert | snoop.AdvertRouter},
		{name: "NA, O=0", frame: naFrame(t, MACVM, IP6VM, 0), class: arpnd.Weak, ip: IP6VM, flags: snoop.Announce | snoop.Advert},
		{name: "MLD", frame: ICMP6Frame(t, packet.MAC{0x33, 0x33, 0, 0, 0, 0x16}, MACVM, IP6VM, Addr("ff02::16"), 143, make([]byte, 4)), class: arpnd.Weak, ip: IP6VM},
		{name: "dormant: own", frame: UDPTo(t, MACD, IPD, 9), change: dormant, class: arpnd.Packet, ip: IPA},
		{name: "dormant: own GARP", frame: ARPFrame(t, packet.Broadcast, MACA, 1, IPA, IPA), change: dormant, class: arpnd.Strong, ip: IPA, flags: snoop.Announce},
		{name: "dormant: own NA", frame: naFrame(t, MACA, IP6A, 0x20), change: dormant, class: arpnd.Strong, ip: IP6A, flags: snoop.Announce | snoop.Advert},
		{name: "dormant: DAD NS", frame: NSFrame(t, ownMC, MACA, Addr("::"), ownSol, IP6A), change: dormant},
		{name: "dormant: MLD", frame: ICMP6Frame(t, packet.MAC{0x33, 0x33, 0, 0, 0, 0x16}, MACA, IP6A, Addr("ff02::16"), 143, make([]byte, 4)), change: dormant},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := newLearner(t, snoop.DefaultSuppressorOptions())
			got := l.send(c.frame, c.change)
			if c.class == arpnd.None {
				if len(got) != 0 {
					t.Fatalf("reported %+v, want nothing", got)
				}
				return
			}
			src := packet.MAC(c.frame[6:14])
			var layout packet.Layout
			packet.Parse(c.frame, &layout)
			want := snoop.Observation{IP: ipOf(c.ip), Port: l.PortA, MAC: src, Class: c.class, Flags: c.flags, Tags: packet.TagsOf(c.frame, &layout)}
			if len(got) != 1 || got[0] != want {
				t.Fatalf("reported %+v, want %+v", got, want)
			}
			if again := l.send(c.frame, c.change); len(again) != 0 {
				t.Errorf("reported again at once: %+v", again)
			}
		})
	}
}

// No address is reported for learning in three cases: the network has learning disabled, the port is not observed, or
// the frame comes from an uplink.
func TestNoLearning(t *testing.T) {
	frame := UDPFrom(t, MACVM, IPVM, IPD)
	l := newLearner(t, snoop.DefaultSuppressorOptions())
	Run(t, l.s, table.Port{}, l.w, Case{Frame: Outer(t, frame, nil, uint32(Red), 7), Uplink: true})
	if len(l.w.Observations.Take()) > 0 {
		t.Error("learned from a remote frame")
	}
	Run(t, l.s, l.s.Ports[l.PortB.Index()], l.w, Case{Frame: frame})
	Run(t, l.s, l.s.Ports[l.PortC.Index()], l.w, Case{Frame: frame})
	if len(l.w.Observations.Take()) > 0 {
		t.Error("learned at a port that is not observed")
	}
	if got := l.send(frame, func(p *table.Port) { p.ID = table.NewPortID(p.ID.Index(), 99) }); len(got) > 0 {
		t.Errorf("learned by another port's suppressor: %+v", got)
	}
	l.Must(l.SetNetwork(model.Network{ID: uint32(Red), Name: "red"}))
	l.s = l.Snapshot()
	if got := l.send(frame, nil); len(got) > 0 {
		t.Errorf("learned in a network that does not learn: %+v", got)
	}
	if got := l.send(UDPTo(t, MACD, IPD, 9), func(p *table.Port) { p.Dormant = true }); len(got) != 1 {
		t.Errorf("a dormant port reported %+v, want its own frame, though the network does not learn", got)
	}
}

// A router forwards packets with many source addresses outside the network's prefixes. These packets cause only one
// report, for the router's MAC.
func TestOneSlotForARoutersAddresses(t *testing.T) {
	l := newLearner(t, snoop.DefaultSuppressorOptions())
	n := 0
	for i := range 200 {
		n += len(l.send(UDPFrom(t, MACVM, Addr(fmt.Sprintf("192.0.2.%d", i)), IPD), nil))
	}
	if n != 1 {
		t.Errorf("%d reports of one MAC", n)
	}
}

// A host that is bound to this port is reported for address learning only once in each interval (ReReport). When a new
// snapshot binds the host to another port or node, the host's next frame is reported at once.
func TestSlotCountsOnlyForTheOwner(t *testing.T) {
	const second = 1e9
	l := newLearner(t, optiontest.Override(snoop.DefaultSuppressorOptions(), snoop.SuppressorOptions{ReReport: 30 * second, ShortSlot: second}))
	frame := UDPFrom(t, MACVM, IPVM, IPD)
	step := func(what string, want int) {
		t.Helper()
		l.w.Now += 2 * second
		if got := l.send(frame, nil); len(got) != want {
			t.Errorf("%s: reported %d times, want %d", what, len(got), want)
		}
	}
	own := func(e table.FDBEntry) {
		e.MAC = MACVM
		l.Must(l.SetFDB(Red, e))
		l.s = l.Snapshot()
	}
	step("first", 1)
	step("the report led to no binding", 1)
	own(table.FDBEntry{Port: l.PortA})
	step("the MAC is here, its address not yet", 1)
	l.Must(l.SetNeighbor(Red, table.NeighborEntry{IP: IPVM, MAC: MACVM}))
	l.s = l.Snapshot()
	step("both are here", 0)
	step("still", 0)
	own(table.FDBEntry{Port: l.PortB})
	step("at another port", 1)
	own(table.FDBEntry{Node: "node2"})
	step("at another node", 1)
	own(table.FDBEntry{Port: l.PortA})
	step("back", 0)
	l.w.Now += 30 * second
	step("re-report", 1)
}

// Checking a frame for address learning allocates no memory, whether the frame is reported, suppressed or rate-limited.
func TestObservingDoesNotAllocate(t *testing.T) {
	l := newLearner(t, snoop.DefaultSuppressorOptions())
	p := &l.s.Ports[l.PortA.Index()]
	for _, frame := range [][]byte{UDPFrom(t, MACVM, IPVM, IPD), UDPFrom(t, MACVM, IP6VM, IP6D), ARPFrame(t, packet.Broadcast, MACVM, 1, IPVM, IPVM)} {
		buf := make([]byte, 4096)
		fs := make([]walk.Frame, 1)
		if got := testing.AllocsPerRun(100, func() {
			l.w.Now += 1e8
			copy(buf[walk.Headroom:], frame)
			fs[0] = walk.Frame{Buf: buf, Off: walk.Headroom, Len: len(frame)}
			l.w.FromPort(l.s, p, fs)
		}); got != 0 {
			t.Errorf("%v allocations, want 0", got)
		}
	}
	if len(l.w.Observations.Take()) == 0 {
		t.Error("nothing was reported")
	}
}

// BenchmarkObserve measures the cost that learning adds to a frame, for the endpoint's own address and for a learned
// host that has already been reported.
func BenchmarkObserve(b *testing.B) {
	for _, c := range []struct {
		name  string
		src   packet.MAC
		learn bool
	}{{"off", MACA, false}, {"own", MACA, true}, {"learned", MACVM, true}} {
		b.Run(c.name, func(b *testing.B) {
			l := newLearner(b, snoop.DefaultSuppressorOptions())
			l.Must(l.SetFDB(Red, table.FDBEntry{MAC: MACVM, Port: l.PortA, Segment: 7}))
			if !c.learn {
				l.Must(l.SetNetwork(model.Network{ID: uint32(Red), Name: "red", Prefixes: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}}))
			}
			l.s = l.Snapshot()
			p := &l.s.Ports[l.PortA.Index()]
			frame := UDPFrame(MACD, c.src, false, 7, 22)
			frames := make([]walk.Frame, table.Batch)
			for i := range frames {
				frames[i].Buf = make([]byte, 512)
				copy(frames[i].Buf[walk.Headroom:], frame)
			}
			b.ReportAllocs()
			for i := 0; i < b.N; i += table.Batch {
				for j := range frames {
					frames[j].Off = walk.Headroom
					frames[j].Len = len(frame)
				}
				l.w.FromPort(l.s, p, frames)
			}
		})
	}
}

// If a report for address learning is lost because the queue is full, the host's next frame causes a new report.
func TestFullRingSuppressesNothing(t *testing.T) {
	l := newLearner(t, optiontest.Override(snoop.DefaultSuppressorOptions(), snoop.SuppressorOptions{Rate: 1_000_000, Burst: 1_000_000}))
	reader := outbox.NewReader[snoop.Observation]()
	reader.Add(l.w.Observations)
	if len(reader.Wait()) > 0 {
		t.Error("observations before any frame")
	}
	frame := UDPFrom(t, MACVM, IPVM, IPD)
	for i := range 4096 + 1 {
		binary.BigEndian.PutUint16(frame[8:], uint16(i))
		Run(t, l.s, l.s.Ports[l.PortA.Index()], l.w, Case{Frame: frame})
	}
	if reported, full := reader.Counts(); reported != 4096 || full != 1 {
		t.Errorf("%d reported, %d times full; want 4096 and 1", reported, full)
	}
	if len(reader.Wait()) != 1 {
		t.Error("the reader was not woken")
	}
	l.send(nil, nil) // this call also empties the ring of observations
	if got := l.send(frame, nil); len(got) != 1 {
		t.Errorf("with room in the ring: reported %+v, want one observation", got)
	}
}

func TestOnlyObservedPortsHaveASuppressor(t *testing.T) {
	l := newLearner(t, snoop.DefaultSuppressorOptions())
	for _, id := range []table.PortID{l.PortA, l.PortB, 0, table.NewPortID(l.PortA.Index(), 99), table.NewPortID(16, 1)} {
		if got := l.w.Suppressor(id) != nil; got != (id == l.PortA) {
			t.Errorf("port %v has a suppressor: %t", id, got)
		}
	}
}

func TestAddressWhoseMACHasChangedIsReportedAgain(t *testing.T) {
	x := newSnoopedScene(t)
	for _, mac := range []packet.MAC{MACA, macGuest} {
		x.Must(x.SetNeighbor(Red, table.NeighborEntry{IP: ipY, MAC: mac}))
		x.fromPort(datagram(t, MACB, MACA, ipY, IPB))
		if got := x.w.Observations.Take(); len(got) != 1 {
			t.Errorf("while %v has the address: got %+v, want one observation", mac, got)
		}
	}
}
