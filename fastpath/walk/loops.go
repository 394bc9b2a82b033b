// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"hash/maphash"
	"math/bits"

	"picot.dev/picot/fastpath/table"
)

// The walk stops frames that loop through a guest. A guest that bridges two of its ports sends each frame
// from one port back into the other, with the original source MAC. A bridge decrements no hop limit, so the
// frame would loop forever:
//
//	host ── port C ── walk ── port P1 ── guest's bridge ── port P2 ── walk ── port P1 ...
//
// When the frame enters at P2, the FDB has its source MAC on port C. If that entry is static, the walk drops
// the frame. If it is learned, the host may really have moved, so the walk allows such frames at a limited
// rate, which a looping frame quickly exhausts.
//
// The rate does not stop a frame that loops slowly, or whose FDB entry moves to P2 first. But such a frame is
// identical on each pass, so P2 also counts identical frames for a while.

const (
	// movingRate limits the frames per second that a port may send from MACs that were learned on another
	// port. A frame in a forwarding loop usually arrives tens of thousands of times per second.
	movingRate  = 1000
	movingBurst = 100

	// These constants tune the detection of forwarding loops. Detection starts when a port sends a frame
	// whose source MAC was learned elsewhere. It lasts for the port's next watchedFrames frames.
	//
	// The detector picks one frame and counts its identical copies. It drops copy number maxRepeats, which
	// must be a power of two. If maxGap other frames pass without a copy, it picks a new frame. With these
	// values it can stop up to 25 frames that loop at the same time.
	watchedFrames = 1 << 16
	maxRepeats    = 128
	maxGap        = 256
)

// checkSourcePort detects forwarding loops and stolen MACs. It is called for a frame b whose source MAC is
// not that of port p's endpoint, and returns the reason to drop the frame, or ReasonNone. Broadcast and multicast
// frames are checked here only if they were relayed, or if an external port can pass them to a switch, which learns
// their source.
func (w *Walk) checkSourcePort(s *table.Snapshot, p *table.Port, b []byte, src uint64) DropReason {
	group := b[0]&1 != 0
	if group && w.hasReturned(p, b) {
		return ReasonMACFlapping
	}
	if group && s.Networks[p.Net].Outside == 0 {
		return ReasonNone
	}
	t := s.FDB(p.Net, src)
	if t.Kind() == table.KindNone || (group && !t.Static()) {
		return ReasonNone
	}
	return w.checkElsewhere(p, b, t)
}

// checkElsewhere checks a frame b of port p whose source MAC has the FDB entry t. A frame for a group can loop even if
// t is 0.
func (w *Walk) checkElsewhere(p *table.Port, b []byte, t table.Target) DropReason {
	here := t.Kind() == table.KindLocal && t.Index() == p.ID.Index()
	if !here && t.Static() {
		return ReasonStaticMACConflict
	}
	if !here && !w.takeFrame(p, limitMoving) {
		return ReasonMACFlapping
	}
	watched := &w.sharedOf(p).watched
	if !here {
		watched.Store(watchedFrames)
	}
	if watched.Load() <= 0 {
		return ReasonNone
	}
	watched.Add(-1)
	if w.privateOf(p).repeats.isLoop(maphash.Bytes(w.shared.seed, b)) {
		return ReasonMACFlapping
	}
	return ReasonNone
}

// repeats detects a forwarding loop by counting how often an identical frame enters a port. Its window is a
// number of frames rather than a time, so that it detects loops of any speed.
type repeats struct {
	frame uint64 // the hash of the frame whose identical copies are being counted
	count uint   // how many identical copies of the tracked frame have arrived
	gap   int    // how many other frames may arrive before the loop detection gives up on the tracked frame
}

// isLoop counts a frame by its hash, and reports whether to drop it because it is probably looping. Only the
// 128th, 256th, 512th and so on of identical frames are dropped, because a single drop ends a real loop. A
// host that legitimately repeats a frame thus loses very few copies.
func (r *repeats) isLoop(frame uint64) bool {
	if frame != r.frame {
		if r.gap > 0 {
			r.gap--
			return false
		}
		r.frame, r.count = frame, 0
	}
	r.gap = maxGap
	r.count++
	return r.count >= maxRepeats && bits.OnesCount(r.count) == 1
}
