// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"picot.dev/picot/fastpath/pool"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/xsk"
)

// This file chooses the reader for a socket, and has the steps that all readers share.

// receive reads about limit frames from socket k, decides their verdicts and queues them for sending. It returns
// their number, and sets k.readable if more may wait.
func (w *worker) receive(k *sock, limit int) (n int) {
	switch k.kind {
	case xdpGSOPort:
		n = w.receiveWhole(k, limit)
	case xdpPort, xdpUplink:
		n = w.receiveRing(k, limit)
	case udpLane:
		n = w.receiveUDP(k, limit)
	case packetPort, packetFanout:
		n = w.receivePackets(k, limit)
	}
	k.delay.Read(n)
	return n
}

// headroom is the number of bytes that the kernel leaves free before every received frame. The walk writes
// outer headers there. Frames that a worker builds itself get the same headroom.
const headroom = xsk.KernelHeadroom

// linearSource is a special value for a descriptor's Options. It means that the frame is in the worker's
// private buffer for long frames (worker.linear), and not in AF_XDP memory.
const linearSource = ^uint32(0)

// newFrame returns room for a frame of n bytes that did not arrive through AF_XDP, and its descriptor. The room is
// a chunk of the shard sh. If the frame needs more than one chunk or none is free, it is w.linear.
func (w *worker) newFrame(sh *pool.Shard, n int) (walk.Frame, xsk.Desc) {
	if n > xsk.MaxFrame || sh.Spare() < 1 {
		return walk.Frame{Buf: w.linear, Off: headroom, Len: n}, xsk.Desc{Options: linearSource}
	}
	chunk := sh.Alloc()
	return walk.Frame{Buf: w.mem.Chunk(chunk), Off: headroom, Len: n}, xsk.Desc{Addr: chunk + headroom, Len: uint32(n)}
}

// collect appends a frame that socket k received to the batch, and returns the batch. It processes the batch at
// once if that is full, or if the frame is in w.linear, which the next frame may need.
func (w *worker) collect(k *sock, frames []walk.Frame, f walk.Frame, src xsk.Desc) []walk.Frame {
	w.sources[len(frames)] = src
	frames = append(frames, f)
	if src.Options != linearSource && len(frames) < batch {
		return frames
	}
	w.process(k, frames)
	return frames[:0]
}

// refuse ends a packet that does not reach the walk. See [ledger.Ledger.Refused] for the arguments.
func (w *worker) refuse(reason walk.DropReason, length int, pieces ...[]byte) {
	w.ledger.Refused(reason, length, pieces...)
	w.unflushed++
}

// addFrames counts further frames into which fragmenting or copying has turned the current one.
func (w *worker) addFrames(n int) {
	w.ledger.Added(n)
	w.addedFrames += n
	w.unflushed += n
}

// noteReceived records that n more received descriptors were processed. Once they add up to a full batch, it
// sends all queued frames, because their buffers are soon needed for receiving. Otherwise the frames stay
// queued until the worker has polled all its sockets, so that frames from several ports share one system
// call.
func (w *worker) noteReceived(n int) {
	w.unflushed += n
	if w.unflushed >= batch {
		w.flushAll()
	}
}

// takeAddedFrames returns the number of frames that fragmenting and copying have added since the last call.
func (w *worker) takeAddedFrames() (n int) {
	n = w.addedFrames
	w.addedFrames = 0
	return n
}
