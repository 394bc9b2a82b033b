// SPDX-License-Identifier: Apache-2.0

package aggfrag

import (
	"encoding/binary"
	"slices"
)

const (
	// lengthKnown is the number of bytes of an IPv6 header up to the end of its field "payload length".
	lengthKnown   = 6
	ipv6HeaderLen = 40

	// The first four bits of a data block give its type (RFC 9347 section 6.1.3).
	blockPad, blockIPv6 = 0, 6

	// congestionExperienced is the ECN codepoint CE (RFC 3168 section 5).
	congestionExperienced = 3

	// maxFragments limits the fragments of one packet, and thus the work that one payload can cause. The longest
	// packet has 57 on a path with the MTU 1280.
	maxFragments = 64
	// MaxAge is the number of calls of [Reassembler.Age] after which a fragment is discarded.
	MaxAge = 100
)

// Origin describes the datagram that carried a payload.
type Origin struct {
	Peer   uint64 // identifies the node that sealed the datagram; it should be a hash
	Stream uint64 // identifies the series of sequence numbers; two sessions must not have the same
	Seq    uint32
	ECN    byte // the ECN field of the datagram's IP header
}

// Reassembler unpacks payloads. It keeps the fragments of packets that are not yet complete, in memory of a fixed size.
type Reassembler struct {
	store
	lost   int
	victim int                 // the account from which makeRoom has last taken blocks for another peer
	run    [maxFragments]index // scratch space for adjacent
	// held has the fragments of the latest packet, while they arrive in order and its end is missing. They are not in the
	// store, because the next payload usually ends the packet. Their bytes are in heldData.
	held     []fragment
	heldData [][]byte
	carried  [MaxPacket]byte // holds those bytes after Release
	packet   [MaxPacket]byte // a packet from the store
	out      Packet
	piece    [1][]byte
}

// Packet is an IPv6 packet that a [Reassembler] delivers.
type Packet struct {
	// Pieces has the packet's bytes, which are valid until [Reassembler.Release]. The list itself is valid only while
	// the packet is being delivered.
	Pieces [][]byte
	Len    int
	ECN    byte // CE if any of the packet's datagrams had that mark (RFC 3168 section 5.3)
	// Transient is true if the bytes too are valid only while the packet is being delivered.
	Transient bool
}

// NewReassembler returns a Reassembler without fragments. It has about 3 MiB, which get their pages as they are used.
func NewReassembler() *Reassembler {
	r := &Reassembler{held: make([]fragment, 0, maxFragments), heldData: make([][]byte, 0, maxFragments)}
	r.init()
	return r
}

// Unpack calls deliver for each packet that the payload contains or completes, in the order in which they were packed.
// The payload must be authentic, and must have passed the replay check. It must not change until Release, because
// the packets of a path that keeps the order are not copied.
//
// Unpack returns false if the payload is malformed. It may have delivered the packets before the error.
//
// No packet waits for an earlier datagram, which RFC 9347 allows (section 2.2.3). A lost datagram then costs only the
// packets that it carries. Test: TestReassemblerAgreesWithASlowModel.
func (r *Reassembler) Unpack(o Origin, payload []byte, deliver func(*Packet)) bool {
	if len(payload) < HeaderLen || payload[0] != 0 {
		return false
	}
	offset := int(binary.BigEndian.Uint16(payload[blockOffsetAt:]))
	data := payload[HeaderLen:]
	f := fragment{key: key{peer: o.Peer, stream: o.Stream, seq: o.Seq}, ecn: o.ECN, payloadLen: len(data)}
	if n := min(offset, len(data)); n > 0 {
		f.left = offset
		r.join(&f, data[:n], deliver)
		data = data[n:]
	}
	for len(data) > 0 && data[0]>>4 != blockPad {
		length := packetLen(data)
		if data[0]>>4 != blockIPv6 || length > MaxPacket {
			return false
		}
		if length == 0 || length > len(data) {
			f.begins = true
			f.left = length
			r.join(&f, data, deliver)
			break
		}
		deliver(r.whole(data[:length], o.ECN, false))
		data = data[length:]
	}
	return true
}

// packetLen returns the length of the IPv6 packet that begins with b, or 0 if b is too short to tell.
func packetLen(b []byte) int {
	if len(b) < lengthKnown {
		return 0
	}
	return ipv6HeaderLen + int(binary.BigEndian.Uint16(b[4:]))
}

// Release ends the use of all payloads so far, and of the packets that they have completed.
func (r *Reassembler) Release() {
	room := r.carried[:]
	for i, data := range r.heldData {
		r.heldData[i] = room[:copy(room, data)]
		room = room[len(data):]
	}
}

// whole returns the Packet for bytes in one piece.
func (r *Reassembler) whole(b []byte, ecn byte, transient bool) *Packet {
	r.piece[0] = b
	r.out = Packet{Pieces: r.piece[:], Len: len(b), ECN: ecn, Transient: transient}
	return &r.out
}

// join keeps a fragment. If all fragments of its packet have then arrived, it delivers the packet.
func (r *Reassembler) join(f *fragment, data []byte, deliver func(*Packet)) {
	f.length = len(data)
	r.learnHeldLength(f, data)
	continues := r.continuesHeld(f)
	if continues && f.ends() {
		r.deliverHeld(f, data, deliver)
		return
	}
	if !continues {
		r.storeHeld()
	}
	if (continues || f.begins) && (r.free == blocks || r.find(f.next()) == none) {
		r.held = append(r.held, *f)
		r.heldData = append(r.heldData, data)
		return
	}
	r.storeHeld()
	i := r.keep(f, data)
	if i == none {
		return
	}
	run := r.adjacent(i)
	if !r.fragments[run[0]].begins || !r.fragments[run[len(run)-1]].ends() {
		return
	}
	if packet, ecn, ok := r.assemble(run); ok {
		deliver(r.whole(packet, ecn, true))
	} else {
		r.lost++
	}
}

// makeRoom discards old fragments until an account may add the given number of blocks, and reports whether it may. An
// account above its quota loses its own fragments. If all blocks are in use, the other accounts lose theirs in turn.
func (r *Reassembler) makeRoom(own *account, need int) bool {
	for own.blocks+need > r.quota() {
		if own.oldest == none {
			return false
		}
		r.discard(own.oldest)
	}
	for need > r.free {
		r.victim = (r.victim + 1) % accounts
		other := &r.accounts[r.victim]
		if other != own && other.oldest != none {
			r.discard(other.oldest)
		}
	}
	return true
}

// learnHeldLength completes a held beginning that was cut before the end of its length field, if f continues it.
func (r *Reassembler) learnHeldLength(f *fragment, data []byte) {
	if len(r.held) != 1 || r.held[0].left != 0 || f.key != r.held[0].next() {
		return
	}
	var start [lengthKnown]byte
	n := copy(start[:], r.heldData[0])
	n += copy(start[n:], data)
	if length := packetLen(start[:n]); length == r.held[0].length+f.left {
		r.held[0].left = length
	}
}

// continuesHeld reports whether f is the next part of the held packet.
func (r *Reassembler) continuesHeld(f *fragment) bool {
	if len(r.held) == 0 || len(r.held) == maxFragments {
		return false
	}
	last := &r.held[len(r.held)-1]
	return f.key == last.next() && last.left == last.length+f.left
}

// deliverHeld delivers the held packet, which f ends.
func (r *Reassembler) deliverHeld(f *fragment, data []byte, deliver func(*Packet)) {
	ecn := byte(0)
	for i := range r.held {
		ecn = mergeECN(ecn, r.held[i].ecn)
	}
	r.out = Packet{Pieces: append(r.heldData, data), Len: r.held[0].left, ECN: mergeECN(ecn, f.ecn)}
	r.held = r.held[:0]
	r.heldData = r.heldData[:0]
	deliver(&r.out)
}

// storeHeld moves the held fragments into the store.
func (r *Reassembler) storeHeld() {
	for i := range r.held {
		if r.keep(&r.held[i], r.heldData[i]) == none {
			break
		}
	}
	r.held = r.held[:0]
	r.heldData = r.heldData[:0]
}

// keep inserts a fragment into the store. If there is no room, it counts the packet as lost and returns none.
func (r *Reassembler) keep(f *fragment, data []byte) index {
	if !r.makeRoom(r.accountOf(f.peer), blocksFor(len(data))) {
		r.lost++
		return none
	}
	return r.insert(f, data)
}

// mergeECN returns the ECN field for two parts of a packet.
func mergeECN(earlier, later byte) byte {
	if earlier == congestionExperienced {
		return earlier
	}
	return later
}

// adjacent returns the fragment i and the fragments of the same packet that precede and follow it without a gap, in
// their order. The result is valid until the next call.
func (r *Reassembler) adjacent(i index) []index {
	run := append(r.run[:0], i)
	for before := r.before(i); before != none && len(run) < maxFragments; before = r.before(before) {
		run = append(run, before)
	}
	slices.Reverse(run)
	for after := r.after(i); after != none && len(run) < maxFragments; after = r.after(after) {
		run = append(run, after)
	}
	return run
}

// before returns the fragment that directly precedes the fragment i in its packet, or none.
func (r *Reassembler) before(i index) index {
	k := r.fragments[i].key
	if k.begins {
		return none
	}
	k.seq--
	k.begins = true
	if found := r.find(k); found != none {
		return found
	}
	k.begins = false
	if found := r.find(k); found != none && !r.fragments[found].ends() {
		return found
	}
	return none
}

// after returns the fragment that directly follows the fragment i in its packet, or none.
func (r *Reassembler) after(i index) index {
	if r.fragments[i].ends() {
		return none
	}
	return r.find(r.fragments[i].next())
}

// assemble removes all fragments of a packet, and returns the packet. It returns false if the fragments disagree
// about its length, which only a faulty peer can cause.
func (r *Reassembler) assemble(run []index) (packet []byte, ecn byte, ok bool) {
	length := 0
	for _, i := range run {
		length += r.fragments[i].length
	}
	packet = r.packet[:0]
	ok = length <= MaxPacket
	for _, i := range run {
		f := &r.fragments[i]
		ok = ok && (f.begins || f.left == length-len(packet))
		if ok {
			packet = r.appendData(packet, i)
		}
		ecn = mergeECN(ecn, f.ecn)
		r.remove(i)
	}
	return packet, ecn, ok && packetLen(packet) == length
}

// discard gives up the packet to which the fragment i belongs.
func (r *Reassembler) discard(i index) {
	run := r.adjacent(i)
	last := r.fragments[run[len(run)-1]]
	for _, i := range run {
		r.remove(i)
	}
	r.lost++
	// Also remove the packet's fragments behind a gap, so that it counts once. All payloads of a packet but the last
	// nearly always have the same length, which tells their sequence numbers.
	k := last.key
	k.begins = false
	left := last.left - last.length
	for n := 0; left > 0 && n < maxFragments; n++ {
		k.seq++
		if found := r.find(k); found != none && r.fragments[found].left == left {
			r.remove(found)
		}
		left -= last.payloadLen
	}
}

// Age makes all fragments older, and discards those that have reached MaxAge. The caller's ticks are the clock,
// so that no fragment expires only because the caller had no CPU to read the next datagram.
func (r *Reassembler) Age() {
	r.storeHeld()
	r.now++
	if r.Empty() {
		return
	}
	for a := range r.accounts {
		account := &r.accounts[a]
		for account.oldest != none && r.now-r.fragments[account.oldest].born >= MaxAge {
			r.discard(account.oldest)
		}
	}
}

// Empty reports whether no fragment waits.
func (r *Reassembler) Empty() bool { return r.free == blocks && len(r.held) == 0 }

// TakeLost returns the number of packets that were given up since the last call. It cannot include a packet of which
// no byte has arrived.
func (r *Reassembler) TakeLost() int {
	n := r.lost
	r.lost = 0
	return n
}
