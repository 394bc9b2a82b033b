// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"testing"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/xsk/xsktest"
)

// joinGroup makes the ports, and host D on node2, members of the group of groupFrame.
func joinGroup(n *Node, ports ...table.PortID) {
	s := n.Snapshot()
	groups := []packet.IP{packet.IPFrom4(0xef010101)}
	network := s.Networks[s.PortByID(n.PortA).Net].Network
	network.Multicast.Enabled = true
	n.Must(n.SetNetwork(network))
	n.Must(n.SetFDB(Red, table.FDBEntry{MAC: MACD, Node: "node2", Segment: 7, Static: true, Groups: groups}))
	for _, id := range ports {
		p := *s.PortByID(id)
		p.MTU = 9000
		n.Must(n.SetPort(p))
		n.Must(n.SetFDB(Red, table.FDBEntry{MAC: p.MAC, Port: id, Static: true, Groups: groups}))
	}
	n.SetNode2(9100)
}

// groupFrame returns a UDP frame without the Don't Fragment flag. The payload has n bytes with the value "fill".
func groupFrame(t testing.TB, from packet.MAC, n int, fill byte) []byte {
	ip := IP4(IPA, Addr("239.1.1.1"), layers.IPProtocolUDP)
	u := &layers.UDP{SrcPort: 1, DstPort: 2}
	_ = u.SetNetworkLayerForChecksum(ip)
	return Serialize(t, Ether(packet.MAC{1, 0, 0x5e, 1, 1, 1}, from, layers.EthernetTypeIPv4), ip, u, gopacket.Payload(bytes.Repeat([]byte{fill}, n)))
}

// newGroupRig returns a rig with n local ports in a multicast group. Port B is the first of them.
func newGroupRig(t *testing.T, workers, n int) (*rig, []table.PortID) {
	r := newRig(t, Config{Workers: workers, Uplinks: 1, ChunksPerShard: 2432, PortsPerShard: 4, MaxPorts: n + 8})
	members := []table.PortID{r.PortB}
	for i := 1; i < n; i++ {
		members = append(members, r.AddEndpoint(fmt.Sprint("m", i), Red, packet.MAC{2, 1, 0, 0, 0, byte(i)}))
		r.plug(members[i])
	}
	joinGroup(r.Node, members...)
	r.publish()
	return r, members
}

func wantFrames(t *testing.T, who any, k *xsktest.Kernel, outer int, want [][]byte) {
	t.Helper()
	got := k.Sent()
	if len(got) != len(want) {
		t.Fatalf("%v got %d frames, want %d", who, len(got), len(want))
	}
	for i := range got {
		if !bytes.Equal(got[i][outer:], want[i]) {
			t.Fatalf("%v: frame %d arrived changed: %x", who, i, got[i])
		}
	}
}

func TestEachMemberGetsEachFrameOnceAndInOrder(t *testing.T) {
	const n, frames = 12, 30
	for workers := 1; workers <= 2; workers++ {
		for _, captured := range []bool{false, true} {
			t.Run(fmt.Sprint(workers, " workers, captured ", captured), func(t *testing.T) {
				r, members := newGroupRig(t, workers, n)
				var capture *ledger.Capture
				if captured {
					var err error
					capture, err = r.StartCapture(ledger.CaptureOptions{})
					r.Must(err)
					defer r.EndCapture(capture)
				}
				var all, toB [][]byte
				for i := range frames {
					all = append(all, groupFrame(t, MACA, []int{30, 1400, 5000}[i%10/8+i%10/9], byte(i)))
					toB = append(toB, all[i], UDPFrame(MACB, MACA, false, uint16(i), 30))
					r.deliver(r.kernels[r.PortA], all[i])
					r.deliver(r.kernels[r.PortA], toB[2*i+1])
				}
				if c := r.accounted(r.PortA, frames*(n+2)); c.Verdicts[walk.Remote] != frames || c.Verdicts[walk.Dropped] != 0 {
					t.Fatalf("got the verdicts %v and drops %v, want every copy forwarded", c.Verdicts, c.Drops)
				}
				wantFrames(t, "B", r.kernels[r.PortB], 0, toB)
				for _, id := range members[1:] {
					wantFrames(t, id, r.kernels[id], 0, all)
				}
				wantFrames(t, "node2", r.uplinks[0], srv6.BaseOverhead, all)
				wantFrames(t, "the sender", r.kernels[r.PortA], 0, nil)
				wantFrames(t, "another network", r.kernels[r.PortC], 0, nil)
				if captured {
					to := map[ledger.Device]int{}
					for _, record := range drained(t, capture, frames*(n+2)) {
						to[record.To]++
					}
					if to[ledger.PortDevice(members[n-1])] != frames || to[ledger.UplinkDevice(0)] != frames || missedOf(capture) != 0 {
						t.Errorf("the capture shows the copies %v and missed %d, want every copy shown", to, missedOf(capture))
					}
				}

				inner := groupFrame(t, MACD, 30, 1)
				outer := Outer(t, inner, nil, uint32(Red), 7)
				r.deliver(r.uplinks[0], outer)
				untilUplinkDelivers(t, r, n)
				for _, id := range members {
					wantFrames(t, id, r.kernels[id], 0, [][]byte{inner})
				}
				wantFrames(t, "node2", r.uplinks[0], 0, nil)
				if captured {
					for _, record := range drained(t, capture, n) {
						if !bytes.Equal(record.data, inner) {
							t.Errorf("the captured frame has wrong contents: %x", record.data)
						}
					}
				}
			})
		}
	}
}

// A burst of multicast frames reaches all group members on another worker. If the sending worker handed off each copy
// separately, the ring between the workers would overflow.
func TestABurstReachesManyMembersOfAnotherWorker(t *testing.T) {
	const n, frames = 2*maxListed + 12, 30
	r, members := newGroupRig(t, 2, n)
	var all [][]byte
	r.paused(func() {
		for i := range frames {
			all = append(all, groupFrame(t, MACA, 30, byte(i)))
			r.deliver(r.kernels[r.PortA], all[i])
		}
	})
	if c := r.accounted(r.PortA, frames*(n+1)); c.Verdicts[walk.Dropped] != 0 {
		t.Fatalf("got the verdicts %v and drops %v, want no drop", c.Verdicts, c.Drops)
	}
	for _, id := range members {
		wantFrames(t, id, r.kernels[id], 0, all)
	}
}

func TestCopiesForNodesNeedNoHandoff(t *testing.T) {
	const flows = 16
	r := newRig(t, Config{Workers: 2, Uplinks: 1}).withQueues(3)
	joinGroup(r.Node)
	r.publish()
	for id, mac := range map[table.PortID]packet.MAC{r.PortA: MACA, r.PortB: MACB} {
		for i := range flows {
			frame := groupFrame(t, mac, 30, 0)
			UDPOf(frame)[0] = byte(i)
			r.deliver(r.kernels[id], frame)
		}
		c, handoffs := r.accounted(id, flows), uint64(0)
		r.paused(func() { handoffs = r.workers[r.places[id].Worker].handoffCount })
		if c.Verdicts[walk.Remote] != flows || handoffs != 0 {
			t.Errorf("counted %v, with %d handoffs", c.Verdicts, handoffs)
		}
	}
}

func untilUplinkDelivers(t *testing.T, r *rig, n uint64) {
	t.Helper()
	testkit.Until(t, "the copies are counted", func() bool {
		c := r.UplinkCounters(0)
		return c.RX == n && c.Verdicts[walk.Local] == n
	})
	r.paused(func() {})
}

func TestFragmentingOneCopySparesTheOthers(t *testing.T) {
	r, members := newGroupRig(t, 1, 2)
	p := *r.Snapshot().PortByID(r.PortB)
	p.MTU = 1500
	r.Must(r.SetPort(p))
	r.SetNode2(1500)
	r.publish()
	frame := groupFrame(t, MACA, 2000, 1)
	r.deliver(r.kernels[r.PortA], frame)
	if c := r.accounted(r.PortA, 5); c.Verdicts[walk.Local] != 3 || c.Verdicts[walk.Remote] != 2 {
		t.Fatalf("got the wrong verdicts %v, with the drops %v", c.Verdicts, c.Drops)
	}
	wantFrames(t, "the member with the large MTU", r.kernels[members[1]], 0, [][]byte{frame})
}

func TestEachSegmentOfAWholePacketReachesEachMember(t *testing.T) {
	const size, segments = 1000, 5
	for workers := 1; workers <= 2; workers++ {
		r, members := newGroupRig(t, workers, 3)
		a, b := r.plugTap(r.PortA, 0), r.plugTap(r.PortB, 0)
		h := partial(34, 6)
		h[1] = unix.VIRTIO_NET_HDR_GSO_UDP_L4
		binary.NativeEndian.PutUint16(h[2:], 42)
		binary.NativeEndian.PutUint16(h[4:], size)
		a.write(h, groupFrame(t, MACA, size*segments, 1))
		if c := r.accounted(r.PortA, 4*segments); c.Verdicts[walk.Local] != 3*segments || c.Verdicts[walk.Remote] != segments {
			t.Fatalf("got the wrong verdicts %v, with the drops %v", c.Verdicts, c.Drops)
		}
		var got [][]byte
		for range segments {
			_, frame := b.read()
			got = append(got, frame)
		}
		wantFrames(t, "an af_xdp port", r.kernels[members[2]], 0, got)
		wantFrames(t, "node2", r.uplinks[0], srv6.BaseOverhead, got)
	}
}

// In each round of its worker, a port may send only a limited number of frames (one burst). Each copy of a multicast
// frame counts against that limit.
func TestCopiesCountTowardsTheSendersShareOfTheWorker(t *testing.T) {
	r := newRound(t, UDPTo(t, MACB, IPB, 9))
	joinGroup(r.Node, r.PortB)
	r.Publish(r.Snapshot())
	r.w.loadSnapshot()
	r.frame = groupFrame(t, MACA, 30, 1)
	before := r.Counters(r.PortA.Index())
	r.burst()
	if c := r.Counters(r.PortA.Index()); c.RX-before.RX != burst || c.Verdicts[walk.Remote]-before.Verdicts[walk.Remote] != burst/2 {
		t.Errorf("a round made %d copies, want %d: %v", c.RX-before.RX, burst, c.Drops)
	}
	if allocs := testing.AllocsPerRun(20, func() { r.burst() }); allocs != 0 {
		t.Errorf("%v allocations in a round", allocs)
	}
}

// The worker needs several rounds to send a Router Advertisement to many hosts. Each host gets one copy, and each copy
// is counted.
func TestAnAdvertisementReachesEachHostOnce(t *testing.T) {
	const remote = 3 * burst
	r := newRig(t, Config{Workers: 1, Uplinks: 1})
	s := r.Snapshot()
	router := s.Ports[r.PortA.Index()]
	network := s.Networks[router.Net].Network
	router.Roles = model.RoleRouter
	network.DHCP.RouterInNetwork = true
	r.Must(r.SetPort(router))
	r.Must(r.SetNetwork(network))
	r.Must(r.SetFDB(Red, table.FDBEntry{MAC: MACB, Port: r.PortB, Static: true, AutoconfigureIPv6: true}))
	for i := range remote {
		r.Must(r.SetFDB(Red, table.FDBEntry{MAC: packet.MAC{2, 1, 0, 0, byte(i >> 8), byte(i)}, Node: "node2", Static: true, AutoconfigureIPv6: true}))
	}
	r.publishAndWait()
	r.deliver(r.kernels[r.PortA], RouterFrames(t, packet.MAC{0x33, 0x33, 0, 0, 0, 1}, IPB, IP6B)["RA to all nodes"])
	if c := r.accounted(r.PortA, 1+remote); c.Verdicts[walk.Local] != 1 || c.Verdicts[walk.Remote] != remote {
		t.Fatalf("got the verdicts %v and drops %v, want one copy for each host", c.Verdicts, c.Drops)
	}
	hosts := map[packet.MAC]bool{}
	for _, b := range r.uplinks[0].Sent() {
		hosts[packet.MAC(b[srv6.BaseOverhead:])] = true
	}
	if local := len(r.kernels[r.PortB].Sent()); len(hosts) != remote || local != 1 {
		t.Errorf("%d hosts on the other node got the advertisement, and the local one got %d", len(hosts), local)
	}
}
