// SPDX-License-Identifier: Apache-2.0

package xsk

// shared points to the memory of a ring, which this process shares with the kernel.
type shared[E ringAddr | ringDesc] struct {
	producer, consumer, flags *uint32
	entries                   []E
}

// plainRing returns a ring that is allocated by Go instead of being mapped from the kernel. The argument
// "first" is the initial value of the producer index and the consumer index.
func plainRing[E ringAddr | ringDesc](entries int, first uint32) shared[E] {
	// Place the ring's producer index and consumer index in separate cache lines, as in the kernel's struct
	// xdp_ring.
	words := make([]uint32, 48)
	words[0] = first
	words[16] = first
	return shared[E]{producer: &words[0], consumer: &words[16], flags: &words[32], entries: make([]E, entries)}
}

func (r shared[E]) asProducer() producer {
	p := producer{size: uint32(len(r.entries)), own: r.producer, peer: r.consumer}
	p.reload()
	return p
}

func (r shared[E]) asConsumer() consumer {
	c := consumer{size: uint32(len(r.entries)), own: r.consumer, peer: r.producer}
	c.reload()
	return c
}

// attach makes the socket use the given rings, starting at their current indices.
func (s *Socket) attach(fill, completion shared[ringAddr], rx, tx shared[ringDesc]) {
	s.fill = fillRing{producer: fill.asProducer(), flags: fill.flags, entries: fill.entries}
	s.completion = completionRing{consumer: completion.asConsumer(), entries: completion.entries}
	s.rx = rxRing{consumer: rx.asConsumer(), entries: rx.entries}
	s.tx = txRing{producer: tx.asProducer(), flags: tx.flags, entries: tx.entries, refused: s.options.refused()}
	s.countOutstanding()
}

// countOutstanding computes the number of frames in flight: the TX ring's producer index minus the completion
// ring's consumer index. Excess completions can make that difference negative; it then counts as 0.
func (s *Socket) countOutstanding() {
	s.outstanding = max(0, int(int32(s.tx.next-s.completion.next)))
}
