// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"encoding/binary"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/xsk"
)

// This file sends the copies of a frame for a group. Each copy counts as a frame that the original's socket received,
// both in the counters and in that socket's share of the worker.
//
// The members on another worker get one handoff together, because a few frames to many members would otherwise fill the
// ring to that worker. The list of their ports is in the headroom of the frame's first chunk.

const (
	portIDLen = 4
	maxListed = headroom / portIDLen
)

// workerGroups is a worker's scratch space for the copies of one frame.
type workerGroups struct {
	copy  walk.Frame
	lists []portList // for each other worker, the ports that wait for the frame
}

type portList struct {
	n   uint8
	ids [maxListed * portIDLen]byte
}

// emitGroup is worker.emit for a frame whose Next is Members. f is frame i of the batch.
func (w *worker) emitGroup(k *sock, i int, f *walk.Frame) {
	var from *table.Port
	if k.is(anyPort) {
		from = w.portOf(k)
	}
	w.walk.BeginGroup(w.snap, from, i, f)
	c := &w.groups.copy
	for first := true; w.walk.NextOfGroup(w.snap, c); first = false {
		if !first {
			w.addFrames(1)
		}
		if alone := w.ledger.Copied(c); alone || !w.listForWorker(k, f, c) {
			w.emit(k, c, xsk.Desc{Options: linearSource}) // this copies the bytes
		}
		w.ledger.CopyDone()
	}
	for owner := range w.groups.lists {
		w.handOffList(k, f, owner)
	}
	w.publishHandoffs()
	w.free(w.sources[i])
}

// listForWorker notes the copy c of frame f and returns true, if c goes uncut to a port that only another worker can send on.
func (w *worker) listForWorker(k *sock, f, c *walk.Frame) bool {
	if c.Next != walk.Port || c.MTU != 0 {
		return false
	}
	to, t := &w.snap.Ports[c.Port], w.byPort[c.Port]
	if to.Worker == w.id || w.sendsForAnyWorker(k, t, c.Bytes()) {
		return false
	}
	list := &w.groups.lists[to.Worker]
	binary.NativeEndian.PutUint32(list.ids[int(list.n)*portIDLen:], uint32(to.ID))
	list.n++
	if list.n == maxListed {
		w.handOffList(k, f, to.Worker)
	}
	return true
}

// handOffList passes the frame f to another worker, for the ports that listForWorker has noted.
func (w *worker) handOffList(k *sock, f *walk.Frame, owner int) {
	list := &w.groups.lists[owner]
	if list.n == 0 {
		return
	}
	ids := list.ids[:int(list.n)*portIDLen]
	c := walk.Frame{Buf: f.Buf, Off: f.Off, Len: f.Len, Verdict: walk.Local, Next: walk.Port}
	if reason := w.emitHandoff(k, &c, xsk.Desc{Options: linearSource}, owner, handoffDesc{listed: list.n}); reason != walk.ReasonNone {
		for i := range int(list.n) {
			c.Port = uint16(listedPort(ids, i).Index())
			w.ledger.Lost(&c, reason)
		}
	} else {
		// The other worker sees the chunk only after the next call of publishHandoffs.
		copy(w.mem.Chunk(w.outgoing[0].addr), ids)
	}
	list.n = 0
}

func listedPort(ids []byte, i int) table.PortID {
	return table.PortID(binary.NativeEndian.Uint32(ids[i*portIDLen:]))
}

// sendCopies sends relayed frames to their further recipients (see [walk.Walk.NextCopy]), and returns how many it
// sent. Each copy counts as a frame that the original's port received. The worker sends at most one burst at a
// time, so that a router with many hosts does not delay other ports.
func (w *worker) sendCopies() (n int) {
	for ; n < burst; n++ {
		p, frame := w.walk.NextCopy(w.snap)
		if p == nil {
			break
		}
		if k := w.byPort[p.ID.Index()]; k != nil {
			w.ledger.SetIngress(k.port)
			f, src := w.newFrame(k.shard, len(frame))
			copy(f.Bytes(), frame)
			w.ledger.ExpectCopy()
			w.process(k, w.collect(k, w.frames[:0], f, src))
			w.noteReceived(1)
			n += w.takeAddedFrames()
		}
	}
	return n
}
