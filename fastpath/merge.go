// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"time"

	"picot.dev/picot/fastpath/gro"
	"picot.dev/picot/xsk"
)

const (
	// mergeFrom is the number of TCP segments from which one packet is worth its own system calls.
	mergeFrom = 4
	// After a packet was refused a port gets single segments for a time that doubles each time: a full
	// queue passes, a device without TSO stays.
	firstMergePause, lastMergePause = time.Millisecond, time.Minute
)

// gsoFor returns what sends merged segments to a port, or nil: then it gets them one by one. Control goroutine.
func (w *worker) gsoFor(k *sock) func(*xsk.Socket, [][]byte) bool {
	if w.eng.config.NoGRO || k.uplink >= 0 || k.xs.Requested().IfIndex == 0 {
		return nil
	}
	if w.gso == nil {
		var err error
		w.gso, err = xsk.OpenGSO()
		w.eng.fallBack("TCP segments are not merged for a port", err)
	}
	if w.gso == nil || !w.gso.Reaches(k.xs) {
		return nil
	}
	return w.gso.Send
}

// sendMerged sends each run of TCP segments among k's staged frames as one packet, and the frames
// before it by the ring. It returns how many descriptors it is done with.
func (w *worker) sendMerged(k *sock) (done int) {
	for i := 0; i+mergeFrom <= len(k.staged); i++ {
		if k.staged[i].Len < gro.MinFrame || k.cells[i].cell == noCell {
			continue
		}
		end := i + w.merge(k.staged[i:])
		if w.merged.Segments() >= mergeFrom {
			w.transmit(k, done, i)
			if !k.sendGSO(k.xs, w.merged.Finish()) {
				k.mergePause = min(max(2*k.mergePause, firstMergePause), lastMergePause)
				k.mergeAt = w.walk.Now + int64(k.mergePause)
				return i
			}
			k.mergePause = 0
			w.count(k, i, end, end)
			k.row.add(cellTXMerged, uint64(w.merged.Segments()-1))
			for _, d := range k.staged[i:end] {
				w.release(d.Addr.Chunk())
			}
			done = end
		}
		i = max(i, end-1)
	}
	return done
}

// merge puts the first frames into w.merged, as many as it takes, and returns the number of their descriptors.
func (w *worker) merge(descs []xsk.Desc) (taken int) {
	w.merged.Reset()
	for i, d := range descs {
		w.pieces = append(w.pieces[:i-taken], w.mem.Frame(d.Addr, int(d.Len)))
		if d.Options&xsk.OptionContinues != 0 {
			continue
		}
		if !w.merged.Add(w.pieces) {
			break
		}
		taken = i + 1
	}
	return taken
}
