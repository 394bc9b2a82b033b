// SPDX-License-Identifier: Apache-2.0

package conntrack

import (
	"math/rand/v2"
	"sync/atomic"
	"time"

	"picot.dev/picot/fastpath/rules"
	"picot.dev/picot/internal/packet"
)

// Format identifies the layout of a table's words and its hash. Change it with either, because tables outlive the agent.
const Format = 3

const (
	// Words is the size of a port's table, which holds 65,536 entries in 512 KiB. The port's own flows get 49,152.
	Words = headerWords + 4096*bucketWords
	// FewWords is the size of a table for 2,048 entries.
	FewWords = headerWords + 128*bucketWords
)

const (
	// A table begins with the key of its hash, the time at which it stops picking up, and the hosts to which it has lost
	// connections. The buckets follow.
	keyWords    = 8
	pickUpWord  = keyWords
	lostWord    = pickUpWord + 1
	headerWords = bucketWords // keeps the buckets aligned with cache lines
	bucketWords = 16
)

// entry is one flow in one word, so that a worker changes it with a single instruction. 0 is no flow.
//
//	bits 0..3 state, 4..5 the opener, 6..25 the tick at which it expires, 26..57 hash of the flow, 58..63 hash of
//	the remote address
type entry uint64

const (
	answered entry = 1 << iota // both ends have sent
	finFromPeer
	finFromPort
	// connected marks an open TCP or SCTP connection, which may be idle for any time. When its entry expires, it stays
	// until a new flow finds no other word.
	connected
	openedByPort
	// openerUnknown marks a flow whose beginning the table has missed. The rules of either direction may allow it.
	openerUnknown

	expiryShift = iota
	expiryMask  = 1<<20 - 1
	hashShift   = 26
	hostShift   = 58
	tickShift   = 34 // a tick has 17 seconds
)

const (
	closed        = finFromPeer | finFromPort
	ownConnection = connected | openedByPort

	// Without the flag connected, the two flags of a FIN have a second meaning.

	// dispensable marks a flow that has ended, or whose replies the rules allow without an entry.
	dispensable = finFromPeer
	// asksAgain marks an answered datagram flow whose opener has sent last. A resolver soon uses each port again. Only a
	// crowded bucket keeps the flag, because it costs a write whenever the direction changes.
	asksAgain = finFromPort
)

// These are the times for which a flow may be idle, in ticks. A flow stays for up to two ticks more.
const (
	briefLife      = int64(2*time.Minute) >> tickShift // without an answer, and after the end of a connection
	datagramLife   = int64(3*time.Minute) >> tickShift
	halfClosedLife = int64(15*time.Minute) >> tickShift
	connectionLife = int64(PickUpFor) >> tickShift
	// maxLeft is the longest life that an entry can have left. The clock of another worker may be one tick ahead.
	maxLeft = connectionLife + 3
)

// PickUpFor is how long a table picks up. An idle TCP connection keeps its claim to a word for the same time, which is
// longer than the two hours after which hosts send a keep-alive (RFC 5382 section 5).
const PickUpFor = 3 * time.Hour

func newEntry(hash uint64, opener rules.Direction) entry {
	e := entry(hash >> hashShift << hashShift)
	if opener == rules.Egress {
		e |= openedByPort
	}
	return e
}

func (e entry) opener() rules.Direction {
	if e&openedByPort != 0 {
		return rules.Egress
	}
	return rules.Ingress
}

// until returns the entry with the given last tick of its life.
func (e entry) until(tick int64) entry {
	return e&^(expiryMask<<expiryShift) | entry((tick+2)&expiryMask)<<expiryShift
}

// left returns the number of ticks until the entry expires, or 0 if it has. The ticks wrap after 208 days, so an entry
// that nothing has replaced by then returns for three hours. The rules still decide its packets.
func (e entry) left(tick int64) int64 {
	if n := (int64(e>>expiryShift) - tick) & expiryMask; n <= maxLeft && e != 0 {
		return n
	}
	return 0
}

// tracks reports whether e is a valid entry of the flow with this hash.
func (e entry) tracks(hash uint64, tick int64) bool {
	return (uint64(e)^hash)>>hashShift == 0 && (e&connected != 0 || e.left(tick) != 0)
}

// idle returns the number of ticks since the entry expired.
func (e entry) idle(tick int64) int64 { return (tick - int64(e>>expiryShift)) & expiryMask }

type bucket [bucketWords]atomic.Uint64

// Table holds the flows of one port. It is safe for concurrent use, also by several processes that share its words. No
// content of the words can make it fail.
//
// room.go decides which flow a full bucket forgets.
//
// A server may speak first after days, and a host need not send keep-alives. So the entry of an open connection stays
// after it has expired, until a new flow finds no free word. An expired entry admits no packet that a connection with
// keep-alives would not admit: the rules still decide each packet, and a SYN is never a reply. UDP has no end that
// picot could see, so its flows expire.
type Table struct {
	key   [keyWords]uint64
	words []atomic.Uint64
	mask  uint64 // the number of buckets, minus 1
	// The table's clock showed openedAt, in nanoseconds, at the time "opened".
	opened   time.Time
	openedAt int64
}

// New returns an empty table in the memory of this process. Its size must be Words or FewWords.
func New(size int) *Table {
	words := make([]atomic.Uint64, size)
	Prepare(words)
	return Open(words, 0)
}

// Prepare makes an empty table of words that are all 0.
func Prepare(words []atomic.Uint64) {
	for i := range keyWords {
		words[i].Store(rand.Uint64()) // the runtime's generator is ChaCha8 with a secret seed
	}
}

// Open returns the table in words that Prepare has seen. Their number must be Words or FewWords. The argument "now" is
// the time on a monotonic clock that all users of the words share.
func Open(words []atomic.Uint64, now time.Duration) *Table {
	t := &Table{words: words, mask: uint64((len(words)-headerWords)/bucketWords - 1), opened: time.Now(), openedAt: int64(now)}
	for i := range t.key {
		t.key[i] = words[i].Load()
	}
	return t
}

// PickUp tells the table that the port may have connections that the table has not seen. For the time PickUpFor,
// a packet from the middle of a connection then passes if the rules would let its receiver open that connection.
func (t *Table) PickUp() {
	t.words[pickUpWord].Store(uint64(t.openedAt + int64(time.Since(t.opened)+PickUpFor)))
}

// PicksUp reports whether the time of PickUp still lasts.
func (t *Table) PicksUp() bool { return t.picksUp(t.openedAt + int64(time.Since(t.opened))) }

func (t *Table) picksUp(now int64) bool {
	until := int64(t.words[pickUpWord].Load())
	return until != 0 && now < until
}

// hash returns the hash of the hosts of p and of the value "between", which tells their flows apart.
func (t *Table) hash(p *Packet, between uint64) uint64 {
	k := &t.key
	local := packet.Mix(p.Local.Hi^k[0], p.Local.Lo^k[1])
	remote := packet.Mix(p.Remote.Hi^k[2], p.Remote.Lo^k[3])
	return packet.Mix(local^packet.Mix(between^k[4], p.Host^k[5])^k[6], remote^k[7])&(1<<hostShift-1) | packet.Mix(remote, k[6]|1)>>hostShift<<hostShift
}

func (t *Table) bucket(hash uint64) *bucket {
	return (*bucket)(t.words[headerWords+(hash&t.mask)*bucketWords:])
}

// find returns the word and the entry of the flow with this hash, or nil.
func (t *Table) find(hash uint64, tick int64) (*atomic.Uint64, entry) {
	b := t.bucket(hash)
	for i := range b {
		e := entry(b[i].Load())
		if e.tracks(hash, tick) {
			return &b[i], e
		}
		if e == 0 {
			break // words are used in order, and never cleared
		}
	}
	return nil, 0
}

// insert stores a new entry. It gives up if the bucket has no room for it, or if other workers keep changing the word
// that it chooses.
func (t *Table) insert(hash uint64, e entry, tick int64) {
	b := t.bucket(hash)
	for range bucketWords {
		var seen entries
		for i := range b {
			seen[i] = entry(b[i].Load())
			if seen[i].tracks(hash, tick) {
				return // another worker has just stored the flow; a second entry would outlive the end of the first
			}
		}
		i := seen.room(e, tick)
		if i < 0 {
			return
		}
		if seen[i]&ownConnection == ownConnection {
			t.noteLost(seen[i])
		}
		if b[i].CompareAndSwap(uint64(seen[i]), uint64(e)) {
			return
		}
	}
}
