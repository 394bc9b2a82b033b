// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"

	"picot.dev/picot/fastpath/aggfrag"
	"picot.dev/picot/fastpath/conntrack"
	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/fastpath/flowlog"
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/xsk/xsktest"
)

// remotePacket describes a long packet of host D for host A.
type remotePacket struct {
	tcp, v6      bool
	port         uint16
	length, size int // of the payload, and of each segment's
	network      table.NetworkID
	segment      uint32
	to           packet.MAC
}

func ordinaryPacket(tcp, v6 bool, length, size int) remotePacket {
	return remotePacket{tcp: tcp, v6: v6, port: 9, length: length, size: size, network: Red, segment: 7, to: MACA}
}

// segments returns the SRv6 packets into which node2 cuts the packet, with their marks.
func (r remotePacket) segments(t *testing.T) (list [][]byte) {
	proto, kind := layers.IPProtocolUDP, layers.EthernetTypeIPv4
	var transport gopacket.SerializableLayer = &layers.UDP{SrcPort: 5, DstPort: layers.UDPPort(r.port)}
	if r.tcp {
		proto, transport = layers.IPProtocolTCP, &layers.TCP{SrcPort: 5, DstPort: layers.TCPPort(r.port), ACK: true, PSH: true}
	}
	var ip gopacket.NetworkLayer = IP4(IPD, IPA, proto)
	if r.v6 {
		ip, kind = IP6(IP6D, IP6A, proto), layers.EthernetTypeIPv6
	}
	_ = transport.(interface {
		SetNetworkLayerForChecksum(gopacket.NetworkLayer) error
	}).SetNetworkLayerForChecksum(ip)
	payload := make([]byte, r.length)
	for i := range payload {
		payload[i] = byte(i * 7 >> 3)
	}
	frame := Serialize(t, Ether(r.to, MACD, kind), ip.(gopacket.SerializableLayer), transport, gopacket.Payload(payload))
	var l packet.Layout
	packet.Parse(frame, &l)
	var h offload.Header
	h.SetUDP(l.L4, r.size)
	if r.tcp {
		h.SetTCP(!r.v6, l.L4, l.L4+20, r.size)
	}
	frames := framesOf(t, h, DontFragment(frame))
	for i, inner := range frames {
		outer := Outer(t, inner, nil, uint32(r.network), r.segment)[packet.EthernetLen:]
		srv6.MarkSegment(outer, i, len(frames))
		list = append(list, outer)
	}
	return list
}

// framesOf returns the frames for which a packet with a virtio header stands.
func framesOf(t *testing.T, h offload.Header, frame []byte) (frames [][]byte) {
	p := new(offload.Packet)
	switch p.Accept(&h, frame) {
	case offload.Refused:
		t.Fatalf("the header %x does not fit the packet %x", h, frame)
	case offload.Frame:
		return [][]byte{frame}
	case offload.Segments:
	}
	for i := range p.Count() {
		frames = append(frames, make([]byte, p.Len(i)))
		p.Cut(i, frames[i])
	}
	return frames
}

func unmarked(packets [][]byte) (list [][]byte) {
	for _, p := range packets {
		list = append(list, bytes.Clone(p))
		srv6.TakeBatch(list[len(list)-1])
	}
	return list
}

// runRig is a rig whose port A is a guest's tap, and that receives from node2 over UDP.
type runRig struct {
	*rig
	node2    *udpPeer
	a        *guest
	received uint64
}

func newRunRig(t *testing.T, workers int) *runRig {
	xsktest.RequireWholeUDP(t)
	r := &runRig{rig: newStillRig(t, Config{Workers: workers})}
	r.SetUplinks(nil)
	r.node2 = useUDP(t, r.Engine, r.Node)
	const tapUSO = 0x20 | 0x40 // TUN_F_USO4 and TUN_F_USO6
	r.a = r.plugTap(r.PortA, tapTSO|tapUSO)
	return r
}

// pack returns the datagrams that carry SRv6 packets.
func (r *runRig) pack(packets [][]byte) (datagrams [][]byte) {
	var packer aggfrag.Packer
	for _, p := range packets {
		packer.Add([][]byte{p})
	}
	for packer.More() {
		payload, _, _ := packer.Next(datagramSize)
		b, _ := r.node2.session.Seal(nil, 0, 0, payload)
		datagrams = append(datagrams, b)
	}
	return datagrams
}

// receive lets the datagrams wait for one read, and returns the counters after the given number of further packets.
func (r *runRig) receive(packets int, datagrams ...[]byte) ledger.Counters {
	r.paused(func() {
		for _, d := range datagrams {
			r.node2.send(ownPort, d)
		}
	})
	r.received += uint64(packets)
	return udpAccounted(r.t, r.Engine, r.received)
}

// read returns the next n frames that the guest gets, and the number of packets in which they came.
func (r *runRig) read(n int) (frames [][]byte, packets int) {
	for ; len(frames) < n; packets++ {
		h, frame := r.a.read()
		frames = append(frames, framesOf(r.t, h, frame)...)
	}
	return frames, packets
}

func (r *runRig) wantFrames(packets [][]byte, inPackets int) {
	r.t.Helper()
	got, n := r.read(len(packets))
	same := slices.EqualFunc(got, packets, func(frame, p []byte) bool { return bytes.Equal(frame, p[packet.IPv6Len:]) })
	if !same || n != inPackets {
		r.t.Errorf("%d frames arrived in %d packets, want %d in %d; their bytes are right: %t", len(got), n, len(packets), inPackets, same)
	}
}

func TestMarkedSegmentsArriveAsOnePacket(t *testing.T) {
	for _, workers := range []int{1, 2} {
		r := newRunRig(t, workers)
		for _, tcp := range []bool{false, true} {
			for _, v6 := range []bool{false, true} {
				// The cuts between the datagrams fall into the headers too, and the longest batch takes two reads.
				for _, c := range [][2]int{{17, 8}, {1801, 200}, {1200, 37}, {6400, 200}, {38400, 1200}, {2001, 1400}} {
					batch := ordinaryPacket(tcp, v6, c[0], c[1]).segments(t)
					r.receive(len(batch), r.pack(batch)...)
					r.wantFrames(batch, 1)
				}
			}
		}
	}
}

func TestDatagramsAreJoinedOnlyAsTheyWereSent(t *testing.T) {
	r := newRunRig(t, 1)
	batch := ordinaryPacket(false, true, 800, 200).segments(t)
	mixture := slices.Concat(unmarked(batch), batch, batch, unmarked(batch[:1]))
	r.receive(len(mixture), r.pack(mixture)...)
	r.wantFrames(mixture, len(batch)+3)
}

// Before Linux 6.9, a guest's tunnel loses the datagrams that arrive as one packet.
func TestGuestGetsTheDatagramsOfATunnelSingly(t *testing.T) {
	r := newRunRig(t, 1)
	var batch [][]byte
	for i := range 3 {
		outer := Outer(t, tunnelFrame(t, MACA, MACD, i, vxlanTCP(t, 200)), nil, uint32(Red), 7)[packet.EthernetLen:]
		srv6.MarkSegment(outer, i, 3)
		batch = append(batch, outer)
	}
	r.receive(len(batch), r.pack(batch)...)
	if _, packets := r.read(len(batch)); packets != len(batch) {
		t.Errorf("the guest got %d packets, want %d", packets, len(batch))
	}
}

// A policy exempts only a DHCP message that it sees alone.
func TestEachDHCPMessageOfABatchGetsItsOwnVerdict(t *testing.T) {
	r := newRunRig(t, 1)
	red := model.Network{ID: uint32(Red), Name: "red"}
	red.DHCP.ServerInNetwork = true
	r.Must(r.SetNetwork(red))
	r.publish()
	p := ordinaryPacket(false, true, 900, 300)
	for port, packets := range map[uint16]int{547: 3, 9: 1} {
		p.port = port
		batch := p.segments(t)
		r.receive(len(batch), r.pack(batch)...)
		r.wantFrames(batch, packets)
	}
}

func TestIncompleteRunIsDeliveredAtOnce(t *testing.T) {
	r := newRunRig(t, 1)
	batch := ordinaryPacket(false, false, 3000, 600).segments(t) // each datagram has two segments, and the start of a third
	datagrams := r.pack(batch)
	r.receive(2, datagrams[0])
	r.wantFrames(batch[:2], 1)
	r.receive(3, datagrams[1:]...)
	r.wantFrames(batch[2:], 1)

	datagrams = r.pack(batch)
	r.receive(5, datagrams[0], datagrams[2], datagrams[1])
	if got, _ := r.read(5); len(got) != 5 {
		t.Errorf("%d segments of a reordered run arrived, want 5", len(got))
	}
}

// runOutcome is all that users can see of the frames from an uplink.
type runOutcome struct {
	counters           ledger.Counters
	delivered, records []string
	flows              map[flowlog.Key]uint64
}

// outcomeOf sends groups of packets to a port with a policy, an isolation rule, an MTU and a rate limit.
func outcomeOf(t *testing.T, groups [][][]byte, captured func(*runRig) ledger.Device) (o runOutcome) {
	r := newRunRig(t, 1)
	r.Must(r.SetNetwork(model.Network{ID: uint32(Red), Name: "red",
		Isolation: model.Isolation{Rules: []model.IsolationRule{{From: Apps("closed"), To: Apps("open")}}}}))
	r.Must(r.SetMember(Red, "node2", 66, Member("closed")))
	ports := []model.PolicyPort{{Protocol: packet.ProtoUDP, First: 9, Last: 9}, {Protocol: packet.ProtoTCP, First: 9, Last: 9}}
	allows := model.Direction{Isolates: true, Rules: []model.PolicyRule{{Peers: []model.Peer{{Pods: Apps("open")[0].Pods}}, Ports: ports}}}
	r.Must(r.SetPolicy(Red, &model.Policy{Namespace: "default", Name: "p", Ingress: allows}))
	r.changePort(r.PortA, func(p *table.Port) {
		p.Flows = conntrack.New(conntrack.FewWords)
		p.Bandwidth.Ingress = 1e6
		p.MTU = 1000
	})
	r.publish()
	c, err := r.StartCapture(ledger.CaptureOptions{Device: captured(r), Snaplen: 1500})
	r.Must(err)
	defer r.EndCapture(c)
	o.flows = map[flowlog.Key]uint64{}
	for _, packets := range groups {
		before := r.Counters(r.PortA.Index()).TX
		o.counters = r.receive(len(packets), r.pack(packets)...)
		r.paused(func() {})
		frames, _ := r.read(int(r.Counters(r.PortA.Index()).TX - before))
		for _, f := range frames {
			o.delivered = append(o.delivered, string(f))
		}
		c.Drain(func(x *ledger.Captured) {
			if x.To.Port == 0 || x.Verdict != walk.Local || captured(r) == x.From {
				o.records = append(o.records, fmt.Sprint(x.From, x.To, x.Network, x.Verdict, x.Reason, x.Len, x.Data))
			}
		})
	}
	slices.Sort(o.records)
	r.paused(func() { r.time.advance(idleTick * 1000) })
	r.paused(func() {})
	r.Flows().Drain(outbox.All, func(x flowlog.Report) { o.flows[x.Key] += uint64(x.Frames) })
	return o
}

// A peer marks frames that are no packet's segments: they differ in their ports, addresses or SIDs. Each must fare as if it
// had no mark, in its delivery, the counters, the flow log and every capture.
func TestMarkOnUnrelatedFramesPassesNothing(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var marked, plain [][][]byte
	for range 150 {
		p := ordinaryPacket(random.IntN(2) == 0, random.IntN(2) == 0, 2400+50*random.IntN(3), []int{300, 800, 1100}[random.IntN(3)])
		packets := p.segments(t)
		[]func(){
			func() {}, func() { p.port++ }, func() { p.segment = 66 }, func() { p.network = Blue },
			func() { p.to = MACUnknown }, func() { p.v6 = !p.v6 },
		}[random.IntN(6)]()
		from := random.IntN(len(packets))
		to := from + 1 + random.IntN(len(packets)-from)
		copy(packets[from:to], p.segments(t)[from:to])
		marked = append(marked, packets)
		plain = append(plain, unmarked(packets))
	}
	for name, captured := range map[string]func(*runRig) ledger.Device{
		"all devices": func(*runRig) ledger.Device { return ledger.Device{} },
		"the uplink":  func(r *runRig) ledger.Device { return ledger.UplinkDevice(r.UDPUplink()) },
		"the port":    func(r *runRig) ledger.Device { return ledger.PortDevice(r.PortA) },
	} {
		t.Run(name, func(t *testing.T) {
			got, want := outcomeOf(t, marked, captured), outcomeOf(t, plain, captured)
			for _, reason := range []walk.DropReason{walk.ReasonPolicyIngress, walk.ReasonSegment, walk.ReasonIngressLimit, walk.ReasonNotLocal} {
				if want.counters.Drops[reason] == 0 {
					t.Errorf("no frame was dropped as %v", reason)
				}
			}
			if got.counters != want.counters {
				t.Errorf("the counters are\n%+v, want\n%+v", got.counters, want.counters)
			}
			if !slices.Equal(got.delivered, want.delivered) || len(want.delivered) == 0 {
				t.Errorf("%d frames were delivered, want the same %d", len(got.delivered), len(want.delivered))
			}
			if !slices.Equal(got.records, want.records) || len(want.records) == 0 {
				t.Errorf("the capture has %d records, want the same %d", len(got.records), len(want.records))
			}
			if fmt.Sprint(got.flows) != fmt.Sprint(want.flows) || len(want.flows) == 0 {
				t.Errorf("the flow log has\n%v, want\n%v", got.flows, want.flows)
			}
		})
	}
}

// A router marks single datagrams, so only their segments may carry the mark to the workload.
func TestCongestionMarkEndsARun(t *testing.T) {
	r := newRunRig(t, 1)
	batch := ordinaryPacket(false, true, 900, 300).segments(t)
	const ect, ce = 0x20, 0x30
	for _, p := range batch {
		p[1] |= ect
		p[packet.IPv6Len+packet.EthernetLen+1] |= ect
	}
	batch[1][1] |= ce
	r.receive(len(batch), r.pack(batch)...)
	batch[1][packet.IPv6Len+packet.EthernetLen+1] |= ce
	r.wantFrames(batch, 3)
}

func TestRunsDoNotAllocate(t *testing.T) {
	r := newRunRig(t, 1)
	w := r.workers[0]
	peer := esp.NewPeer("node1", "node2", nil, nil)
	batch := ordinaryPacket(true, false, 900, 300).segments(t)
	p := &aggfrag.Packet{Pieces: make([][]byte, 1)}
	var n float64
	r.paused(func() {
		w.ledger.SetIngress(w.udp.port)
		n = testing.AllocsPerRun(20, func() {
			for _, segment := range batch {
				p.Pieces[0], p.Len = segment, len(segment)
				w.receiveSRv6(peer, p)
			}
			w.endRun()
		})
	})
	r.wantFrames(batch, 1)
	if n != 0 {
		t.Errorf("%v allocations, want 0", n)
	}
}
