// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"errors"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/gro"
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/xsk"
)

// This file sends on packet sockets. Every worker can send on a port's packet socket through a sock of its own. The kernel
// copies a frame during the system call, so no chunk is in flight afterwards.
//
// AF_XDP cannot send a packet of many segments. An AF_XDP port therefore gets a packet socket for that, when it
// first needs one. It always has one if it delivers whole packets, or if there are several workers, which all send on it.
// No two ports share such a socket, so a workload that holds on to its packets fills only its own send buffer.
//
// The kernel does not keep the order between the two sockets. For example, a veth with rx-udp-gro-forwarding or
// rx-gro-list queues only the packet socket's frames for NAPI (veth_skb_is_eligible_for_gro in
// drivers/net/veth.c), and a pod can change that at any time. So each flow uses one socket: once the packet socket
// is open, it sends all TCP frames of the port, and the tx ring sends all others. tx_datagrams.go has the exceptions.
//
// Because all workers send TCP on that socket, TCP needs no second worker. That saves a wake-up, and a worker without a
// CPU stops only the flows that it reads. Frames from an af_packet port use the packet socket too, because one read
// there can return more segments than may wait for another worker. TCP inside a pod's VXLAN or Geneve counts as TCP, so
// each inner flow keeps its order. So do the fragments of such a tunnel's datagrams.
//
// Tests: TestAFlowKeepsItsOrderWithAnySettingOfTheReceiver, TestWholeUDPPacketsOvertakeNoDatagram,
// TestSegmentsInsideAPodsOwnTunnelAreMerged.

// transmitPackets sends k.staged[from:to] on a packet socket, counts the frames, and frees their chunks.
func (w *worker) transmitPackets(k *sock, from, to int) {
	out := &w.packets.writer
	out.Reset()
	for i := from; i < to; i++ {
		if i == from || k.staged[i-1].Options&xsk.OptionContinues == 0 {
			out.Add(w.packets.plain[:])
		}
		out.Extend(w.mem.Frame(k.staged[i].Addr, int(k.staged[i].Len)))
	}
	for at, frame := from, 0; at < to; {
		began := w.beginDelivery(k)
		n, errno := out.Send(k.packet, frame)
		w.endDelivery(k, began, n)
		end := k.skipFrames(at, max(n, 1))
		if errno == 0 {
			w.end(k, at, end, end, walk.ReasonNone)
		} else {
			w.end(k, at, at, end, w.sendFailed(k, errno))
		}
		at, frame = end, frame+max(n, 1)
	}
	for _, d := range k.staged[from:to] {
		w.chunks.Free(d.Addr)
	}
}

// sendFailed returns the drop reason for a packet that the kernel refused on the packet socket of k.
func (w *worker) sendFailed(k *sock, errno unix.Errno) walk.DropReason {
	switch errno {
	case unix.ENETDOWN:
		return walk.ReasonPortDown
	case unix.ENXIO, unix.ENODEV:
		w.setState(k, SocketGone)
		return walk.ReasonNoSocket
	case unix.EMSGSIZE:
		return walk.ReasonTooBig
	case unix.EINVAL:
		return walk.ReasonMalformed
	}
	return walk.ReasonReceiverBacklog
}

const (
	// mergeFrom is the smallest number of TCP segments that the worker merges. Even two are worth it, because the
	// receiver would wake up for the first, and acknowledge the second at once.
	mergeFrom = 2
	// firstMergePause and lastMergePause are the shortest and longest time for which a worker sends only single
	// segments to a port after the kernel refused a merged packet. The time doubles with each refusal in
	// a row. So a briefly full queue causes a short pause, and a device without TSO, which refuses every
	// such packet, a long one. A whole packet of another port never causes a pause, because its sender can
	// choose one that the kernel refuses.
	firstMergePause, lastMergePause = time.Millisecond, time.Minute
)

// takesWhole reports whether the worker may now send a packet of many segments to the port of socket k.
func (w *worker) takesWhole(k *sock) bool {
	if k.sendGSO == nil || w.walk.Now < k.mergeAt {
		return false
	}
	p := w.portOf(k)
	return p != nil && !p.NoGRO
}

// takesMergedTunnels reports whether the port of socket k may get the datagrams of a tunnel as one UDP packet. Before Linux
// 6.9 a tunnel's socket does not cut such a packet, and loses it (udp_unexpected_gso in include/linux/udp.h). A port
// that delivers whole packets proves a later kernel, but a VM behind it has a kernel of its own. So VMs and the hosts
// of a LAN, whose kernels picot does not know, get single datagrams.
func (w *worker) takesMergedTunnels(k *sock) bool {
	p := w.portOf(k)
	return p != nil && !p.Migratable && (k.is(xdpGSOPort) || k.toGSOPort)
}

// sendWhole sends a packet of many segments, which begins with its virtio header. If the packet was dropped, it returns
// the reason. It returns false if the caller must send single segments instead.
func (w *worker) sendWhole(k *sock, pieces [][]byte, segments int) (walk.DropReason, bool) {
	began := w.beginDelivery(k)
	errno := k.sendGSO(w, k, pieces)
	w.endDelivery(k, began, segments)
	switch {
	case errno == 0:
		k.mergePause = 0
		return walk.ReasonNone, true
	case k.is(packetPort|toPacketPort) && errno != unix.EINVAL:
		// The kernel cuts the packet itself for an af_packet port that needs it, so single segments would fare
		// no better.
		return w.sendFailed(k, errno), true
	}
	return walk.ReasonNone, false
}

// openPacket reports whether k has a packet socket, which it opens first if necessary.
func (w *worker) openPacket(k *sock) bool {
	if k.packet != nil {
		return true
	}
	w.reap(k)
	if k.xs.Outstanding() > 0 {
		return false // TCP frames could overtake those that the workload has not yet received from the tx ring
	}
	var err error
	k.packet, err = k.xs.OpenGSO()
	if err == nil {
		w.eng.holdCopies(k.packet.FD())
	}
	if err == nil && len(k.queues) > 1 {
		err = k.packet.SendByFlow()
	}
	if err != nil {
		k.sendGSO = nil
		if !errors.Is(err, xsk.ErrNoGSO) {
			w.eng.fallBack("TCP segments are not merged for a port", err)
		}
	}
	return err == nil
}

// sendGSO writes one packet to the packet socket of k.
func (w *worker) sendGSO(k *sock, pieces [][]byte) unix.Errno {
	out := &w.packets.writer
	out.Reset()
	out.Add(pieces...)
	_, errno := out.Send(k.packet, 0)
	return errno
}

// sendMerged looks for series of consecutive TCP segments among the frames queued on socket k, and sends each
// series as one large packet. Frames that are queued ahead of a series are sent first, so that the order is
// kept. It returns the number of queued descriptors that it has sent or dropped.
//
// It never waits for more segments. Each segment is still checked and counted by itself, but a capture records the
// merged packet. Uplinks always get single segments, and so do ports in zero-copy mode if there is only one worker.
func (w *worker) sendMerged(k *sock) (done int) {
	w.merged.Tunnels = w.takesMergedTunnels(k)
	for i := 0; i+mergeFrom <= len(k.staged); i++ {
		if k.staged[i].Len < gro.MinFrame || !k.entries[i].IsReceived() {
			continue
		}
		end := i + w.merge(k, k.staged[i:])
		if w.merged.Segments() >= mergeFrom {
			if !w.openPacket(k) {
				return done
			}
			done = w.transmit(k, done, i)
			if !w.mayDeliver(k) {
				return done
			}
			pieces := w.merged.Finish()
			reason, ok := w.sendWhole(k, pieces, w.merged.Segments())
			if !ok {
				k.mergePause = min(max(2*k.mergePause, firstMergePause), lastMergePause)
				k.mergeAt = w.walk.Now + int64(k.mergePause)
				return i
			}
			w.endMerged(k, i, end, pieces, reason)
			for _, d := range k.staged[i:end] {
				w.chunks.Free(d.Addr)
			}
			done = end
		}
		i = max(i, end-1)
	}
	return done
}

// endMerged ends the frames in k.staged[from:to], which were sent as the packet in pieces unless the reason is set.
func (w *worker) endMerged(k *sock, from, to int, pieces [][]byte, reason walk.DropReason) {
	withoutVirtioHeader(pieces)
	p := ledger.Packet{Pieces: pieces, Segments: w.merged.Segments()}
	for _, d := range k.staged[from:k.skipFrames(from, 1)] {
		p.SegmentLen += int(d.Len)
	}
	w.ledger.Merged(k.port, k.entries[from:to], p, w.merged.IsTCP(), reason)
	sent := to
	if reason != walk.ReasonNone {
		sent = from
	}
	w.end(k, from, sent, to, reason)
}

// merge adds frames from the start of descs to w.merged until one cannot be merged for k. It returns the number of
// descriptors added.
func (w *worker) merge(k *sock, descs []xsk.Desc) (taken int) {
	w.merged.Reset()
	for i, d := range descs {
		w.pieces = append(w.pieces[:i-taken], w.mem.Frame(d.Addr, int(d.Len)))
		if d.Options&xsk.OptionContinues != 0 {
			continue
		}
		if !w.mayTake(k, w.merged.Segments()+1) || !w.merged.Add(w.pieces) {
			break
		}
		taken = i + 1
	}
	return taken
}
