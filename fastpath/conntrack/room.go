// SPDX-License-Identifier: Apache-2.0

package conntrack

import (
	"math"
	"math/bits"
)

// A full bucket forgets the flow that matters least. The flows that the port has opened and those of other hosts are
// two shares of the bucket:
//
//   - Other hosts' flows never displace one that the port has opened, however long that has been idle.
//   - The port's own flows take at most maxOwn words, so a busy client can still serve.
//
// Within a share, a spent entry goes first. Next, if one remote host has most of the share, one of its flows goes, so
// that a flood spares the other hosts. Then the order is that of the table below, and the entry that expires first goes.
//
//	the port's share                             the others' share
//	expired connections, if most of the share    unanswered flows, if there are more than maxQuestions
//	  are connections
//	answered datagram flows                      answered datagram flows
//	connections, if they outnumber the questions
//	open questions                               open questions
//	connections                                  connections
//
// A displaced question loses its answer. A displaced connection of the port loses nothing, because the table then picks
// up the replies of that connection's host (Table.hasLost). But that also admits the host's stray ACKs, so no other
// host must be able to cause it. Such a host can make the port send, by a flow that the table forgets before the port
// replies. Checker.checkNew therefore never gives a possible reply an entry that could displace a connection of the port.

const (
	// maxOwn is the number of flows in a bucket that the port may have opened.
	maxOwn = 12
	// maxQuestions is the number of unanswered flows of other hosts that a bucket protects. More are a flood.
	maxQuestions = 4
	// crowdedWords is the number of flows from which a bucket may overflow before a question is answered.
	crowdedWords = 8
)

// stage is what a flow needs its entry for.
type stage uint8

const (
	spent       stage = iota // nothing: it has ended, or the rules allow its replies anyway
	settled                  // further replies; it has had an answer
	unanswered               // its first answer
	askingAgain              // the answer to a further question
	established              // the packets of an open connection
	numStages
)

func (e entry) stage() stage {
	switch {
	case e&connected != 0:
		return established
	case e&dispensable != 0:
		return spent
	case e&answered == 0:
		return unanswered
	case e&asksAgain != 0:
		return askingAgain
	}
	return settled
}

// entries is a copy of a bucket.
type entries [bucketWords]entry

// share has one bit for each word of a bucket.
type share uint16

// room returns the index of the word that the new entry e should take, or -1 if e matters less than all that it could
// displace.
func (b *entries) room(e entry, tick int64) int {
	free, idlest := -1, -1
	var own share
	for i, old := range b {
		switch {
		case old.left(tick) != 0 || old&ownConnection == ownConnection:
			if old&openedByPort != 0 {
				own |= 1 << i
			}
		case old&connected != 0:
			if idlest < 0 || old.idle(tick) > b[idlest].idle(tick) {
				idlest = i
			}
		case free < 0:
			free = i
		}
	}
	switch {
	case e&openedByPort != 0 && bits.OnesCount16(uint16(own)) >= maxOwn:
		i := b.victim(own, true, e, tick)
		if e.stage() == spent && b[i].stage() != spent {
			return -1
		}
		return i
	case ^own == 0: // other hosts must have room even if the port has filled the bucket under release 0.3.0
		return b.victim(own, true, e, tick)
	case free >= 0:
		return free
	case idlest >= 0:
		return idlest
	}
	return b.victim(^own, false, e, tick)
}

// victim returns the index of the word in the share s that the new entry e displaces.
func (b *entries) victim(s share, own bool, e entry, tick int64) (chosen int) {
	var ofHost [1 << (64 - hostShift)]uint8
	var stages [bucketWords]stage
	var count [numStages]uint8
	for rest := uint16(s); rest != 0; rest &= rest - 1 {
		i := bits.TrailingZeros16(rest) % bucketWords
		ofHost[b[i]>>hostShift]++
		stages[i] = b[i].stage()
		count[stages[i]]++
	}

	// A rank has the worth of the flow in its high bits, and the time of its expiry in the low ones.
	const step, otherHost, notSpent = expiryMask + 1, 8 * (expiryMask + 1), 16 * (expiryMask + 1)
	worth := [numStages]int64{
		settled:     notSpent + step,
		unanswered:  notSpent + 3*step,
		askingAgain: notSpent + 3*step,
		established: notSpent + 4*step,
	}
	if own && count[established] > count[unanswered]+count[askingAgain] {
		worth[established] = notSpent + 2*step
	} else if !own && count[unanswered] > maxQuestions {
		worth[unanswered] = notSpent
	}

	half := uint8(bits.OnesCount16(uint16(s)) / 2)
	// The hash breaks ties, so that a flood does not always displace the newest flow.
	first := int(e >> hashShift % bucketWords)
	lowest := int64(math.MaxInt64)
	for rest := bits.RotateLeft16(uint16(s), -first); rest != 0; rest &= rest - 1 {
		i := (bits.TrailingZeros16(rest) + first) & (bucketWords - 1)
		rank := worth[stages[i]]
		if count[established] > half && stages[i] == established && b[i].left(tick) == 0 {
			rank = notSpent // its peer may have vanished, and such entries would otherwise fill the share for ever
		}
		rank += (int64(b[i]>>expiryShift) - tick - maxLeft - 1) & expiryMask
		if ofHost[b[i]>>hostShift] <= half {
			rank += otherHost
		}
		if rank < lowest {
			chosen, lowest = i, rank
		}
	}
	return chosen
}

// crowded reports whether the bucket of this hash has had many flows at once. It reads one word, because words are used in
// order, and never cleared.
func (t *Table) crowded(hash uint64) bool {
	return t.bucket(hash)[crowdedWords-1].Load() != 0
}

// noteLost records that the port's connection e is about to be displaced.
func (t *Table) noteLost(e entry) {
	if !t.hasLost(uint64(e)) { // all workers read this word, so write it only once
		t.words[lostWord].Or(1 << (e >> hostShift))
	}
}

// hasLost reports whether the table may have displaced a connection that the port has opened to the remote host of this
// hash. One in 64 other hosts has the same bit. The bit is never cleared, because a connection may be idle for any time.
func (t *Table) hasLost(hash uint64) bool {
	return t.words[lostWord].Load()&(1<<(hash>>hostShift)) != 0
}
