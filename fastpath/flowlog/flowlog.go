// SPDX-License-Identifier: Apache-2.0

// Package flowlog folds frames into flows for "picot observe". It is part of the data path: a Log belongs to one
// worker, and neither allocates nor locks.
//
// A Log reports the first frame of a flow at once, so that the agent can look up the names of its ends while they
// exist. It only counts the following frames, and reports that count within a second. Then it starts again. Each
// sender has its own limit of flows in each Log, so a busy sender hides no other. A Log that is full still reports
// how many frames it has missed for each verdict and reason.
//
// "picot observe" cannot be built on a capture, which copies frames and has only one reader. Workers always report
// drops, but other frames only while the command follows them.
package flowlog

import (
	"math"
	"time"

	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/packet"
)

const (
	// Period is how long a Log counts the frames of a flow before it reports them.
	Period = time.Second
	period = int64(Period)
	// maxSlots is the number of flows that a Log counts in one period.
	maxSlots = 2048
	// A sender may have maxFlows flows in a period. Beyond that, each reason gets only one flow and one sum of the
	// others, up to maxPerSender slots.
	maxFlows     = 16
	maxPerSender = 32
)

// Sender identifies the workload that sent a frame, by facts that the workload cannot choose.
type Sender struct {
	Port    table.PortID    // 0 for a frame from an uplink
	Network table.NetworkID // 0 if it is unknown
	// Node and Segment identify a workload of another node. They are 0 if it is unknown.
	Segment table.Segment
	Node    table.NodeIndex
	Uplink  uint8 // the number of the uplink, set if Port is 0
}

// IsUnknown reports whether s stands for all senders of the frames that a Log has missed.
func (s Sender) IsUnknown() bool { return s.Uplink == unknownUplink }

const unknownUplink = math.MaxUint8

// Key is equal for all frames of a flow.
type Key struct {
	Headers
	Sender   Sender
	DeniedBy table.PortID // the target port, set if its policies have dropped the frames
	Verdict  walk.Verdict
	Reason   walk.DropReason
	// Others is true for the sum of the flows beyond the sender's limit. Headers are those of the first of them.
	Others bool
}

// Report gives the agent a number of frames of one flow.
type Report struct {
	Key
	Time   int64 // the monotonic time of the latest frame
	Frames uint32
	// Slot is unique among all Logs. If Repeat is true, the frames continue the previous Report with this Slot.
	Slot   uint32
	Repeat bool
}

type slot struct {
	key    Key
	time   int64
	frames uint32 // the frames that are not reported yet
	next   uint16 // the sender's next slot, counted from 1
}

// Log counts the frames of the current period by flow.
type Log struct {
	Reports *outbox.Box[Report]

	firstSlot uint32
	until     int64 // the end of the period
	slots     []slot
	// senders is a hash table with linear probing. It holds the newest slot of each sender, counted from 1.
	senders [2 * maxSlots]uint16
	// missed counts the frames that got no slot or no report: by verdict if they have no reason, and otherwise by reason.
	missed    [int(walk.NumVerdicts) + int(walk.NumReasons)]uint32
	hasMissed bool
}

// New returns an empty Log. All Logs with the same reader must have different numbers.
func New(number int) *Log {
	return &Log{Reports: outbox.New[Report](2 * maxSlots), firstSlot: uint32(number * maxSlots), slots: make([]slot, 0, maxSlots)}
}

// Add counts frames of the flow k.
func (l *Log) Add(k *Key, frames int, now int64) {
	head := l.headOf(k.Sender)
	owned, hasReason := 0, false
	var sum *slot
	for i := *head; i != 0; i = l.slots[i-1].next {
		s := &l.slots[i-1]
		owned++
		if s.key.Reason != k.Reason || s.key.Verdict != k.Verdict {
			continue
		}
		hasReason = true
		if s.key.Others {
			sum = s
		} else if s.key == *k {
			sum = s
			break
		}
	}
	switch {
	case sum != nil:
		sum.frames += uint32(frames)
		sum.time = now
	case !l.hasRoom(owned):
		l.miss(k, uint32(frames))
	case owned < maxFlows || !hasReason:
		l.open(head, k, frames, now)
	default:
		others := *k
		others.Others = true
		l.open(head, &others, frames, now)
	}
}

// headOf returns the sender's element of l.senders, which is 0 for a new sender.
func (l *Log) headOf(s Sender) *uint16 {
	const k0, k1 = 0x243f6a8885a308d3, 0x13198a2e03707345 // digits of pi
	hash := packet.Mix((uint64(s.Port)<<32|uint64(s.Segment))^k0, (uint64(s.Network)<<32|uint64(s.Node))^k1)
	for ; ; hash++ {
		head := &l.senders[hash%uint64(len(l.senders))]
		if *head == 0 || l.slots[*head-1].key.Sender == s {
			return head
		}
	}
}

// hasRoom reports whether a sender that owns some slots may have another. The fuller the Log or its queue is, the
// fewer a sender may own. So the last slots remain for senders that have none.
func (l *Log) hasRoom(owned int) bool {
	_, waiting := l.Reports.Backlog()
	used := max(len(l.slots), int(waiting)/2)
	return used < maxSlots-owned*(maxSlots/maxPerSender)
}

// open reports the first frames of a flow, and gives the flow a slot.
func (l *Log) open(head *uint16, k *Key, frames int, now int64) {
	if !l.Reports.Put(Report{Key: *k, Time: now, Frames: uint32(frames), Slot: l.firstSlot + uint32(len(l.slots))}) {
		l.miss(k, uint32(frames))
		return
	}
	if len(l.slots) == 0 {
		l.until = now + period
	}
	l.slots = append(l.slots, slot{key: *k, next: *head})
	*head = uint16(len(l.slots))
}

// miss counts frames that no report names.
func (l *Log) miss(k *Key, frames uint32) {
	i := int(k.Verdict)
	if k.Reason != walk.ReasonNone {
		i = int(walk.NumVerdicts) + int(k.Reason)
	}
	l.missed[i] += frames
	l.hasMissed = true
}

// Tick calls Flush if the period has ended. The worker must call it regularly.
func (l *Log) Tick(now int64) {
	if (len(l.slots) > 0 || l.hasMissed) && now >= l.until {
		l.Flush(now)
	}
}

// Flush reports the counted frames, and empties the Log.
func (l *Log) Flush(now int64) {
	for i := range l.slots {
		s := &l.slots[i]
		if s.frames > 0 && !l.Reports.Put(Report{Key: s.key, Time: s.time, Frames: s.frames, Slot: l.firstSlot + uint32(i), Repeat: true}) {
			l.miss(&s.key, s.frames)
		}
	}
	l.slots = l.slots[:0]
	clear(l.senders[:])
	if l.hasMissed {
		l.reportMissed(now)
	}
}

// reportMissed reports the missed frames. Those for which the queue has no room wait for the next period.
func (l *Log) reportMissed(now int64) {
	l.hasMissed = false
	l.until = now + period
	for i, frames := range &l.missed {
		k := Key{Sender: Sender{Uplink: unknownUplink}, Verdict: walk.Verdict(i), Others: true}
		if reason := i - int(walk.NumVerdicts); reason >= 0 {
			k.Reason = walk.DropReason(reason)
			k.Verdict = k.Reason.Verdict()
		}
		if frames == 0 || l.Reports.Put(Report{Key: k, Time: now, Frames: frames, Slot: l.firstSlot}) {
			l.missed[i] = 0
		} else {
			l.hasMissed = true
		}
	}
}
