// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/testnet"
	"picot.dev/picot/xsk"
)

// tapTSO holds the tap offload flags of a guest that accepts unsegmented TCP packets (TSO).
const tapTSO = unix.TUN_F_CSUM | unix.TUN_F_TSO4 | unix.TUN_F_TSO6 | unix.TUN_F_TSO_ECN

// guest simulates a virtual machine. It keeps a tap device open in a separate network namespace.
type guest struct {
	t   *testing.T
	ns  *testnet.NS
	tap *os.File
}

// plugTap attaches a port to a new tap device through a packet socket (af_packet). The tap's guest accepts the given
// offloads.
func (r *rig) plugTap(id table.PortID, offloads int) *guest {
	r.t.Helper()
	g, s := openTap(r.t, offloads, xsk.OpenPacket)
	r.Must(r.RemovePort(id.Index()))
	r.Must(r.AddPacketPort(id.Index(), r.places[id], s))
	r.publish()
	return g
}

// openTap creates a tap device, and opens a packet socket on it.
func openTap(t *testing.T, offloads int, open func(ifindex int) (*xsk.PacketSocket, error)) (*guest, *xsk.PacketSocket) {
	t.Helper()
	g := &guest{t: t, ns: testnet.New(t, "tap")}
	g.ns.Sysctl(t, "net.ipv6.conf.default.disable_ipv6", "1")
	testkit.Must(t, g.ns.Do(func() error {
		fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
		if err != nil {
			return err
		}
		request, _ := unix.NewIfreq("tap0")
		request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI | unix.IFF_VNET_HDR)
		err = errors.Join(unix.IoctlIfreq(fd, unix.TUNSETIFF, request), unix.IoctlSetInt(fd, unix.TUNSETOFFLOAD, offloads))
		g.tap = os.NewFile(uintptr(fd), "tap0")
		return err
	}))
	t.Cleanup(func() { _ = g.tap.Close() })
	g.ns.Up(t, "tap0")
	index := g.ns.Link(t, "tap0").Attrs().Index
	var s *xsk.PacketSocket
	testkit.Must(t, g.ns.Do(func() (err error) {
		s, err = open(index)
		return err
	}))
	return g, s
}

// publish makes the workers use the rig's current tables.
func (r *rig) publish() {
	s := r.Snapshot()
	r.Publish(s)
	r.Must(r.Quiesce(r.t.Context(), s.Version))
}

func (g *guest) write(h offload.Header, frame []byte) {
	g.t.Helper()
	_, err := g.tap.Write(append(h[:], frame...))
	testkit.Must(g.t, err)
}

func (g *guest) read() (offload.Header, []byte) {
	g.t.Helper()
	b := make([]byte, 1<<17)
	testkit.Must(g.t, g.tap.SetReadDeadline(time.Now().Add(time.Minute)))
	n, err := g.tap.Read(b)
	testkit.Must(g.t, err)
	return offload.Header(b), b[xsk.VirtioHeaderLen:n]
}

// partial returns a virtio header that asks the device to complete a checksum. The checksum covers the bytes from start
// to the end of the frame, and is stored at start+offset.
func partial(start, offset uint16) (h offload.Header) {
	h[0] = unix.VIRTIO_NET_HDR_F_NEEDS_CSUM
	binary.NativeEndian.PutUint16(h[6:], start)
	binary.NativeEndian.PutUint16(h[8:], offset)
	return h
}

// Frames pass unchanged between af_packet ports and AF_XDP ports. The frames keep their VLAN tags, although the kernel
// strips the tag from a frame on a packet socket.
func TestPacketPortsExchangeFramesWithAllOthers(t *testing.T) {
	for workers := 1; workers <= 2; workers++ {
		r := newRig(t, Config{Workers: workers, Uplinks: 1})
		a := r.plugTap(r.PortA, 0)
		plain := UDPTo(t, MACB, IPB, 9)
		for i, frame := range [][]byte{plain, Tagged(plain, 7), Tagged(plain, 7, 8)} {
			a.write(offload.Header{}, frame)
			r.accounted(r.PortA, uint64(i+1))
			if got := r.kernels[r.PortB].Sent(); len(got) != 1 || !bytes.Equal(got[0], frame) {
				t.Errorf("sent %x, got %x", frame, got)
			}
		}
		back := UDPFrame(MACA, MACD, false, 5, 30)
		r.deliver(r.uplinks[0], Outer(t, back, nil, uint32(Red), 7))
		if h, got := a.read(); h != (offload.Header{}) || !bytes.Equal(got, back) {
			t.Errorf("the frame from the uplink arrived changed: header %x, frame %x", h, got)
		}
		r.Must(r.Send(r.PortA.Index(), plain))
		if _, got := a.read(); !bytes.Equal(got, plain) {
			t.Errorf("the frame from the agent arrived changed: %x", got)
		}
	}
}

func TestAnExternalPortCountsNoFrameBeforeTheTablesHaveIt(t *testing.T) {
	r := newRig(t, Config{Workers: 1})
	lan, s := openTap(r.t, 0, xsk.OpenPromiscuous)
	hasFrame := func() bool {
		n, err := unix.IoctlGetInt(s.FD(), unix.SIOCINQ)
		r.Must(err)
		return n > 0
	}
	r.Must(r.RemovePort(r.PortA.Index()))
	complete := r.Snapshot()
	without := *complete
	without.Ports = slices.Clone(complete.Ports)
	without.Ports[r.PortA.Index()] = table.Port{}
	publish := func(s *table.Snapshot) {
		r.Publish(s)
		r.runOn(r.workers[0], r.workers[0].loadSnapshot)
	}
	publish(&without)
	lan.write(offload.Header{}, UDPTo(t, MACB, IPB, 9))
	testkit.Until(t, "the socket has the early frame", hasFrame)
	r.Must(r.AddPacketPort(r.PortA.Index(), r.places[r.PortA], s))
	testkit.Until(t, "the worker has read it", func() bool { return !hasFrame() })

	publish(complete)
	lan.write(offload.Header{}, UDPTo(t, MACB, IPB, 9))
	if c := r.accounted(r.PortA, 1); c.Drops[walk.ReasonNetwork] > 0 {
		t.Errorf("the early frame counts as a fault: %+v", c)
	}
}

func TestHostileVirtioHeadersAreCounted(t *testing.T) {
	frame, _ := tcpTo(t, MACB, false, 20000)
	rogue := UDPTo(t, MACB, IPB, 9)
	clear(rogue[40:42])
	binary.BigEndian.PutUint16(rogue[40:], ^packet.Fold(packet.Add(packet.Sum(rogue[34:]), 68)))
	fragmentation := partial(34, 6)
	fragmentation[1] = unix.VIRTIO_NET_HDR_GSO_UDP
	fragmentation[4] = 200
	for _, c := range []struct {
		name   string
		header offload.Header
		frame  []byte
		want   walk.DropReason
	}{
		{"a checksum that becomes the port of a DHCP client", partial(34, 2), rogue, walk.ReasonRogueDHCP},
		{"segments of one byte", whole(frame, 1), frame, walk.ReasonOffload},
		{"UDP fragmentation, which the kernel cannot describe to picot", fragmentation, UDPFrame(MACB, MACA, false, 9, 1000), walk.ReasonOffload},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newRig(t, Config{Workers: 1})
			p := r.Snapshot().Ports[r.PortA.Index()]
			p.Security = model.SecurityMACAndIP
			r.Must(r.SetPort(p))
			a, good := r.plugTap(r.PortA, 0), UDPTo(t, MACB, IP6B, 9)
			// Queue the bad packet between two good ones, so that the worker gets all three in one read.
			func() {
				defer r.pause()()
				a.write(offload.Header{}, good)
				a.write(c.header, c.frame)
				a.write(offload.Header{}, good)
			}()
			if got := r.accounted(r.PortA, 3); got.Drops[c.want] != 1 || got.Verdicts[walk.Local] != 2 {
				t.Errorf("got the verdicts %v and drops %v, want 2 frames forwarded and the bad one dropped", got.Verdicts, got.Drops)
			}
		})
	}
}

// After a port has sent GSO packets with tiny segments, the worker reads only a few packets at a time from that port.
// This limit stays even if the port sends a few ordinary frames between the GSO packets.
func TestPortWithTinySegmentsGetsShortTurns(t *testing.T) {
	r := newStillRig(t, Config{Workers: 1})
	a, w := r.plugTap(r.PortA, 0), r.workers[0]
	costly, _ := tcpTo(t, MACUnknown, false, 16*offload.MaxSegments)
	a.write(whole(costly, 16), costly)
	r.accounted(r.PortA, offload.MaxSegments)
	defer r.pause()()
	for range longRead {
		a.write(offload.Header{}, UDPTo(t, MACUnknown, IPB, 9))
	}
	for range shortRead {
		a.write(whole(costly, 16), costly)
	}
	k := w.byPort[r.PortA.Index()]
	k.used = 0
	w.activate(k)
	if n := w.serve(); n > burst+longRead*offload.MaxSegments {
		t.Errorf("the worker processed %d segments in one turn", n)
	}
}

func TestPacketPortThatIsDownOrGoneDropsWithAReason(t *testing.T) {
	r := newRig(t, Config{Workers: 2})
	b := r.plugTap(r.PortB, 0)
	for i, step := range []struct {
		change string
		want   walk.DropReason
	}{{"link set tap0 down", walk.ReasonPortDown}, {"link del tap0", walk.ReasonNoSocket}} {
		b.ns.IP(t, step.change)
		r.deliver(r.kernels[r.PortA], UDPTo(t, MACB, IPB, 9))
		if c := r.accounted(r.PortA, uint64(i+1)); c.Drops[step.want] != 1 {
			t.Errorf("%s: got the drops %v, want one with this step's reason", step.change, c.Drops)
		}
	}
}

func TestPacketPortsDoNotAllocate(t *testing.T) {
	r := newStillRig(t, Config{Workers: 1, Uplinks: 1})
	a := r.plugTap(r.PortA, 0)
	r.plugTap(r.PortB, tapTSO)
	long, _ := tcpTo(t, MACB, false, 20000)
	h := whole(long, 1000)
	packets := [][]byte{append(h[:], long...), append(make([]byte, len(h)), UDPTo(t, MACB, IPB, 9)...)}
	w := r.workers[0]
	w.do(func() {
		k := w.byPort[r.PortA.Index()]
		allocs := testing.AllocsPerRun(20, func() {
			for _, p := range packets {
				_, _ = a.tap.Write(p)
			}
			w.activate(k)
			w.serve()
			w.flushAll()
		})
		if frames := k.row[ledger.RX].Load(); allocs != 0 || frames != 21*21 {
			t.Errorf("%v allocations in each round, %d frames", allocs, frames)
		}
	})
}

// In a takeover, the old and the new process share the packet socket. Packets that arrive while neither process
// forwards wait in that socket.
func TestTakeoverKeepsThePacketSocket(t *testing.T) {
	r := bareRig(t, Config{Workers: 2, Uplinks: 1})
	a, b := r.plugTap(r.PortA, 0), r.plugTap(r.PortB, 0)
	h, _ := r.Offer()
	next := r.succeed(h)
	n, err := h.StateLen()
	r.Must(err)
	state := make([]byte, n)
	r.Freeze(state, func() {})
	frames := [][]byte{UDPTo(t, MACB, IPB, 9), UDPTo(t, MACB, IP6B, 9)}
	a.write(offload.Header{}, frames[0])
	_, err = next.Adopt(h, state, yes, yes)
	r.Must(err)
	r.stopFrozen()
	r.Must(errors.Join(r.closeSlots(r.slots[1:]), r.close()))
	a.write(offload.Header{}, frames[1])
	for _, want := range frames {
		if _, got := b.read(); !bytes.Equal(got, want) {
			t.Errorf("got %x, want %x", got, want)
		}
	}
	r.Must(next.Stop())
}

// When the kernel refuses an offloaded packet, each of its segments counts as a drop.
func TestEachSegmentOfARefusedPacketIsADrop(t *testing.T) {
	const segments = 20
	r := newRig(t, Config{Workers: 1, Uplinks: 1})
	a, b := r.plugTap(r.PortA, 0), r.plugTap(r.PortB, tapTSO)
	long, _ := tcpTo(t, MACB, false, segments*1000)
	for i, change := range []string{"link set tap0 down", "link del tap0"} {
		b.ns.IP(t, change)
		a.write(whole(long, 1000), long)
		want := uint64(i+1) * segments
		testkit.Until(t, "the packet is received", func() bool { return r.Counters(r.PortA.Index()).RX == want })
		var c ledger.Counters
		r.paused(func() { c = r.Counters(r.PortA.Index()) })
		if c.Verdicts[walk.Dropped] != want || unaccounted(c) != 0 {
			t.Errorf("%s: verdicts %v, want %d drops", change, c.Verdicts, want)
		}
	}
}
