// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/test/lab/testnet"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xsktest"
)

// fakePacketSocket installs a fake packet socket for an AF_XDP port of the first worker. The returned function counts
// the packets that were sent on the socket since the function's last call.
func (r *rig) fakePacketSocket(port table.PortID) (sent func() int) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	r.Must(err)
	r.t.Cleanup(func() { _ = unix.Close(fds[1]) })
	w := r.workers[0]
	w.do(func() { w.byPort[port.Index()].packet = xsk.PacketFromFD(fds[0]) })
	return func() (n int) {
		for ; ; n++ {
			if got, _ := unix.Read(fds[1], make([]byte, 1)); got <= 0 {
				return n
			}
		}
	}
}

// Once a port has a packet socket, TCP frames to the port use only that socket. All other frames use only the tx ring.
func TestEachFlowUsesOneSocket(t *testing.T) {
	r := newRig(t, Config{Workers: 1})
	sent := r.fakePacketSocket(r.PortB)
	tcp4, _ := tcpTo(t, MACB, false, 10)
	tcp6, _ := tcpTo(t, MACB, true, 10)
	udp := UDPTo(t, MACB, IPB, 9)
	r.workers[0].do(func() {
		for _, frame := range [][]byte{udp, tcp4, tcp6, udp, udp, tcp4} {
			r.kernels[r.PortA].Deliver(frame)
		}
	})
	r.accounted(r.PortA, 6)
	ring := r.kernels[r.PortB].Sent()
	if n := sent(); n != 3 || len(ring) != 3 || slices.ContainsFunc(ring, packet.IsTCP) {
		t.Errorf("%d frames used the packet socket and %d the tx ring, want the 3 of TCP and the 3 of UDP", n, len(ring))
	}
}

// Consecutive TCP segments leave as one merged packet, in order with the other frames. If the device refuses the merged
// packet, the segments leave one by one. In both cases each segment counts as one frame.
func TestSegmentsAreMergedInOrder(t *testing.T) {
	for _, c := range []struct {
		name   string
		errno  unix.Errno
		before []int // for each attempt to send a merged packet, the number of single frames that were sent before it
		merged uint64
	}{
		{"taken", 0, []int{1, 3}, 2 * 7},
		{"refused", unix.ENOBUFS, []int{1}, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newStillRig(t, Config{Workers: 1})
			w := r.workers[0]
			var before []int
			sent := r.fakePacketSocket(r.PortB)
			w.do(func() {
				k := w.byPort[r.PortB.Index()]
				k.sendGSO = func(*worker, *sock, [][]byte) unix.Errno {
					before = append(before, int(k.sent-k.row[ledger.TXMerged].Load()*8/7))
					return c.errno
				}
			})
			frame, _ := tcpTo(t, MACB, false, 10*1448) // the first segment has the TCP flag CWR, and the last one has FIN
			var p offload.Packet
			h := whole(frame, 1448)
			p.Accept(&h, frame)
			for i := range uint64(2) {
				w.do(func() {
					for i := range p.Count() {
						b := make([]byte, p.Len(i))
						p.Cut(i, b)
						r.kernels[r.PortA].Deliver(b)
					}
				})
				r.accounted(r.PortA, 10*(i+1))
			}
			got, single := r.Counters(r.PortB.Index()), sent()
			rightCounters := got.TX == 20 && got.TXMerged == c.merged
			if !slices.Equal(before, c.before) || !rightCounters || single != 20-int(c.merged)*8/7 || r.Audit().Batch != 0 {
				t.Errorf("merged sends came after %v frames, and %d frames left singly; counters %+v, buffers %+v", before, single, got, r.Audit())
			}
		})
	}
}

func TestRefusedPacketOfAnotherPortDoesNotPauseMerging(t *testing.T) {
	r := newRig(t, Config{Workers: 1})
	a, w := r.plugTap(r.PortA, 0), r.workers[0]
	var k *sock
	r.fakePacketSocket(r.PortB)
	w.do(func() {
		k = w.byPort[r.PortB.Index()]
		k.sendGSO = func(*worker, *sock, [][]byte) unix.Errno { return unix.ENOBUFS }
	})
	frame, _ := tcpTo(t, MACB, false, 1000)
	a.write(whole(frame, 100), frame)
	c := r.accounted(r.PortA, 10)
	w.do(func() {
		if k.mergeAt != 0 || c.Verdicts[walk.Local] != 10 {
			t.Errorf("merging pauses for %v, and %d of 10 segments were sent", k.mergePause, c.Verdicts[walk.Local])
		}
	})
}

// If a pod holds received packets in its own qdisc, the worker stops merging TCP segments for that pod's port only.
func TestPodThatHoldsPacketsStopsMergingOnlyForItself(t *testing.T) {
	xsktest.RequireSafeKernel(t)
	r := newStillRig(t, Config{Workers: 1, ChunksPerShard: 2432})
	macOther := packet.MAC{2, 0, 0, 0, 0, 0xe}
	other := r.AddEndpoint("other", Red, macOther, Addr("10.0.0.14"), Addr("fd00:10::e"))
	r.plug(other)
	a, w := r.plugTap(r.PortA, 0), r.workers[0]
	for id, name := range map[table.PortID]string{r.PortB: "b", other: "c"} {
		testnet.Veth(t, testnet.End{NS: a.ns, Name: "host-" + name}, testnet.End{NS: a.ns, Name: "pod-" + name})
		at, o := r.places[id], r.options
		o.IfIndex = a.ns.Link(t, "host-"+name).Attrs().Index
		o.MultiBuffer = false
		r.Must(r.RemovePort(id.Index()))
		r.Must(a.ns.Do(func() error {
			xs, err := xsk.Open(r.Memory(), r.Memory().Shard(at.Shard), o)
			if err != nil {
				return err
			}
			return r.AddPort(id.Index(), 0, at, xs)
		}))
	}
	// The worker opens packet sockets in the network namespace of its thread, so the thread must be in the devices'
	// namespace.
	var ns int
	var err error
	r.Must(a.ns.Do(func() error {
		ns, err = unix.Open("/proc/thread-self/ns/net", unix.O_RDONLY|unix.O_CLOEXEC, 0)
		return err
	}))
	w.do(func() { err = unix.Setns(ns, unix.CLONE_NEWNET) })
	r.Must(errors.Join(err, unix.Close(ns)))
	testnet.Veth(t, testnet.End{NS: a.ns, Name: "slow"}, testnet.End{NS: a.ns, Name: "slow-peer"})
	for _, command := range []string{
		"qdisc add dev slow root tbf rate 8kbit burst 128kb limit 200mb",
		"qdisc add dev pod-b clsact",
		"filter add dev pod-b ingress u32 match u32 0 0 action mirred egress redirect dev slow",
	} {
		a.ns.Exec(t, "tc", strings.Fields(command)...)
	}
	defer a.ns.IP(t, "link del slow")

	const segments = 60
	total := uint64(0)
	isMerged := func(to table.PortID, mac packet.MAC) bool {
		frame, _ := tcpTo(t, mac, false, segments*1000)
		before := r.Counters(to.Index()).TXMerged
		a.write(whole(frame, 1000), frame)
		total += segments
		r.accounted(r.PortA, total)
		return r.Counters(to.Index()).TXMerged > before
	}
	for isMerged(r.PortB, MACB) {
		if total > 20000 {
			t.Fatal("the pod holds 20 MB of the port's packets")
		}
	}
	if !isMerged(other, macOther) || total == 2*segments {
		t.Errorf("after %d segments, merging has ended for the other port too, or never began", total)
	}
}
