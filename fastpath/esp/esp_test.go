// SPDX-License-Identifier: Apache-2.0

package esp

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

const senders = 3

// end is one of the two nodes of an ESP session.
type end struct {
	*Session
	ring *Keyring
	Receiver
}

func newEnd(s *Session) *end {
	e := &end{Session: s, ring: NewKeyring(1), Workers: 1}
	e.ring.AddPeer(s.peer)
	e.ring.AddSession(s, true)
	return e
}

func newPair(t testing.TB) (a, b *end) {
	toA := Direction{0x1000, &Key{1, 19: 1}, senders}
	toB := Direction{0x2000, &Key{2, 19: 2}, senders}
	sa, err := NewSession(NewPeer("a", "b", []byte("ab"), []byte("ba")), toA, toB)
	if err != nil {
		t.Fatal(err)
	}
	sb, err := NewSession(NewPeer("b", "a", []byte("ba"), []byte("ab")), toB, toA)
	if err != nil {
		t.Fatal(err)
	}
	return newEnd(sa), newEnd(sb)
}

func (e *end) sealed(sender, lane int, packet string) []byte {
	b, _ := e.Seal(nil, sender, lane, [][]byte{[]byte(packet)})
	return b
}

func (e *end) verdictAt(b []byte, now time.Duration) Verdict {
	if bytes.HasPrefix(b, make([]byte, 4)) {
		return e.Unwrap(e.ring, b, int64(now))
	}
	_, _, v := e.Open(e.ring, slices.Clone(b), int64(now))
	return v
}

func (e *end) verdict(b []byte) Verdict { return e.verdictAt(b, 0) }

func TestPacketsOfEveryLengthArrive(t *testing.T) {
	a, b := newPair(t)
	for n := 1; n < 100; n++ {
		packet := bytes.Repeat([]byte{'x'}, n)
		datagram, _ := a.Seal([]byte("before"), n%senders, n, [][]byte{packet[:n/2], packet[n/2:]})
		datagram = datagram[len("before"):]
		if len(datagram) != SealedLen(n) || len(datagram)%4 != 0 || bytes.Contains(datagram, []byte("xxxx")) {
			t.Fatalf("a packet of %d bytes has a wrong size or readable payload after sealing: %x", n, datagram)
		}
		if got, from, v := b.Open(b.ring, datagram, 0); v != Data || from.Name != "a" || !bytes.Equal(got, packet) {
			t.Fatalf("%d bytes: verdict %d, packet %q", n, v, got)
		}
	}
}

func TestNoNonceRepeats(t *testing.T) {
	a, _ := newPair(t)
	seen := map[string]bool{}
	for range 10000 {
		iv := string(a.sealed(rand.N(senders), rand.N(Lanes), "packet")[8:16])
		if seen[iv] {
			t.Fatalf("the IV %x was used twice", iv)
		}
		seen[iv] = true
	}
}

func TestStreamEndsBeforeItsNumbersWrap(t *testing.T) {
	a, b := newPair(t)
	a.senders[1].last[2] = math.MaxUint32 - 1
	last := a.sealed(1, 2, "packet")
	if first, second := b.verdict(last), b.verdict(last); first != Data || second != Replayed {
		t.Errorf("the last packet of the stream, received twice, got the verdicts %d and %d; want Data and Replayed", first, second)
	}
	if got, ok := a.Seal(nil, 1, 2, nil); ok || len(got) > 0 {
		t.Errorf("an exhausted stream sealed %x", got)
	}
}

func TestOnlyTheUnchangedPacketIsDeliveredAndOnlyOnce(t *testing.T) {
	a, b := newPair(t)
	good := a.sealed(1, 2, "the workload's packet")
	for bit := range 8 * len(good) {
		changed := slices.Clone(good)
		changed[bit/8] ^= 1 << (bit % 8)
		if v := b.verdict(changed); v == Data || v == Control {
			t.Errorf("accepted a change of bit %d", bit)
		}
	}
	for n := range good {
		if v := b.verdict(good[:n]); v != Forged {
			t.Errorf("a packet that is truncated to %d bytes got the verdict %d, want Forged", n, v)
		}
	}
	reflected := slices.Concat([]byte{0, 0, 0x10, 0}, good[4:])
	if plain, renamed := a.verdict(good), a.verdict(reflected); plain != UnknownSession || renamed != Forged {
		t.Errorf("reflected packets got the verdicts %d and %d", plain, renamed)
	}
	if a.Heard() || b.Heard() {
		t.Error("a refused packet confirmed a session")
	}
	if first, second := b.verdict(good), b.verdict(good); first != Data || second != Replayed || !b.Heard() {
		t.Errorf("after the forgeries the packet got the verdicts %d and %d", first, second)
	}
}

func TestWorkerRefusesTheLanesOfOthers(t *testing.T) {
	a, b := newPair(t)
	b.Workers = 4
	var datagrams [][]byte
	for lane := range Lanes {
		datagrams = append(datagrams, a.sealed(1, lane, "packet"))
	}
	for _, d := range datagrams {
		for b.Worker = range b.Workers {
			if v, own := b.verdict(d), int(d[LaneOffset])%4 == b.Worker; own == (v == Forged) {
				t.Errorf("worker %d gave lane %d the verdict %d", b.Worker, d[LaneOffset], v)
			}
		}
	}
}

func TestStreamsMayOvertakeEachOtherByAnyDistance(t *testing.T) {
	a, b := newPair(t)
	late := [][]byte{a.sealed(2, 0, "another worker"), a.sealed(1, 1, "another source port")}
	for range 10 * windowSize {
		b.verdict(a.sealed(1, 0, "packet"))
	}
	for i, d := range late {
		if v := b.verdict(d); v != Data {
			t.Errorf("late packet %d got the verdict %d", i, v)
		}
	}
}

func TestWindowAgreesWithASet(t *testing.T) {
	var w window
	seen, top := map[uint32]bool{}, 0
	for range 200000 {
		n := max(1, top+rand.N(windowSize+200)-windowSize-100)
		if rand.N(500) == 0 {
			n = top + rand.N(3*windowSize)
		}
		want := !seen[uint32(n)] && n > top-windowSize
		if w.admits(uint32(n)) != want {
			t.Fatalf("number %d with the top at %d: want %v", n, top, want)
		}
		if want {
			w.record(uint32(n))
			seen[uint32(n)] = true
			top = max(top, n)
		}
	}
}

func TestInheritedSessionContinuesWhereTheOldOneStopped(t *testing.T) {
	a, b := newPair(t)
	own := a.sealed(1, 3, "packet")
	delayed := b.sealed(2, 5, "packet")
	delivered := b.sealed(2, 5, "packet")
	a.verdict(delivered)
	state := make([]byte, a.ring.StateLen())
	a.ring.Save(state)

	s, err := InheritSession(a.peer, a.in, a.out)
	if err != nil {
		t.Fatal(err)
	}
	heir := newEnd(s)
	heir.ring.Restore(state[:len(state)-1])
	if len(heir.sealed(1, 3, "packet")) > 0 || heir.verdict(delivered) != Replayed {
		t.Fatal("the session works without the old sequence numbers")
	}
	heir.ring.Restore(state)
	if !heir.Heard() || heir.Volume() != a.Volume() {
		t.Error("the inherited session has lost its byte count, or its record of having received a packet")
	}
	got := []Verdict{heir.verdict(delivered), heir.verdict(delayed), b.verdict(own), b.verdict(heir.sealed(1, 3, "packet"))}
	if want := []Verdict{Replayed, Data, Data, Data}; !slices.Equal(got, want) {
		t.Errorf("verdicts %v, want %v", got, want)
	}
}

func TestEnvelopeAdmitsOnlyThePeer(t *testing.T) {
	a, b := newPair(t)
	body := [BodyLen]byte{1, 2, 3}
	good := a.peer.Wrap(&body, 1)
	for bit := range 8 * len(good) {
		changed := slices.Clone(good)
		changed[bit/8] ^= 1 << (bit % 8)
		if b.verdict(changed) == Control {
			t.Errorf("accepted a change of bit %d", bit)
		}
	}
	otherKey := NewPeer("a", "b", []byte("another key"), nil).Wrap(&body, 1)
	if a.verdict(good) != UnknownPeer || b.verdict(otherKey) != UnknownPeer {
		t.Error("accepted a reflected message, or one with another key")
	}
	if b.verdict(good) != Control || b.Message != (Message{Peer: b.peer, Body: body}) {
		t.Errorf("the agent gets the wrong handshake message %+v", b.Message)
	}
}

func TestFloodsReachTheAgentAtABoundedRate(t *testing.T) {
	body := &[BodyLen]byte{}
	for name, c := range map[string]struct {
		datagram func(a *end, i int) []byte
		atMost   int
		starves  bool
	}{
		"replays":        {func(a *end, _ int) []byte { return a.peer.Wrap(body, 1) }, 1 + oldBurst + oldRate, false},
		"new handshakes": {func(a *end, i int) []byte { return a.peer.Wrap(body, uint64(i+1)) }, newBurst + newRate, true},
		"dummy packets": {func(a *end, _ int) []byte {
			d, _ := a.Seal(nil, 0, 0, nil)
			return d
		}, newBurst + newRate, true},
	} {
		a, b := newPair(t)
		passed := 0
		for i := range 1000 {
			if b.verdictAt(c.datagram(a, i), time.Duration(i)*time.Millisecond) == Control {
				passed++
			}
		}
		if passed == 0 || passed > c.atMost {
			t.Errorf("%s: %d passed in a second, want 1 to %d", name, passed, c.atMost)
		}
		if !c.starves && b.verdictAt(a.peer.Wrap(body, 2), 999*time.Millisecond) != Control {
			t.Errorf("a flood of %s blocks a new handshake", name)
		}
	}
}

func TestKeysAreNeverPrinted(t *testing.T) {
	d := Direction{SPI: 1, Key: &Key{0xab, 0xab, 0xab}}
	encoded, _ := json.Marshal(d)
	if text := fmt.Sprintf("%v %+v %#v %x %s", d, d, d, d, encoded); strings.Contains(text, "171") || strings.Contains(text, "abab") {
		t.Errorf("printed a key: %s", text)
	}
}

func TestNoPacketAllocates(t *testing.T) {
	a, b := newPair(t)
	parts := [][]byte{make([]byte, 1400)}
	buffer := make([]byte, 0, 2048)
	handshake := a.peer.Wrap(&[BodyLen]byte{}, 1)
	if n := testing.AllocsPerRun(100, func() {
		datagram, _ := a.Seal(buffer, 1, 1, parts)
		b.Open(b.ring, datagram, 0)
		b.Unwrap(b.ring, handshake, 0)
	}); n > 0 {
		t.Errorf("%v allocations, want 0", n)
	}
}

func FuzzOpen(f *testing.F) {
	a, _ := newPair(f)
	dummy, _ := a.Seal(nil, 0, 0, nil)
	authentic := [][]byte{a.sealed(1, 1, "packet"), dummy, a.peer.Wrap(&[BodyLen]byte{}, 1)}
	for _, d := range authentic {
		f.Add(d)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		a, receiver := newPair(t)
		known := slices.ContainsFunc(authentic, func(d []byte) bool { return bytes.Equal(d, b) })
		if v := receiver.verdict(b); known != (v == Data || v == Control) {
			t.Errorf("unexpected verdict %d", v)
		}
		// An authenticated peer can put any padding and next header into a packet, so build such packets by hand.
		header := []byte{0, 0, 0x20, 0, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0, 9}
		receiver.verdict(a.seal.Seal(header, nonce(new([12]byte), a.out.Key, header), b, slices.Clone(header[:8])))
		receiver.ring.Restore(b)
	})
}

func BenchmarkSealAndOpen(b *testing.B) {
	for _, size := range []int{104, 1418} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			from, to := newPair(b)
			parts := [][]byte{make([]byte, size)}
			buffer := make([]byte, 0, 2048)
			b.SetBytes(int64(size))
			for b.Loop() {
				datagram, _ := from.Seal(buffer, 1, 1, parts)
				to.Open(to.ring, datagram, 0)
			}
		})
	}
}

// A node's first probes follow its dummy packet so closely that the agent has not chosen a session for the answers yet.
func TestFirstPacketOfASessionCanBeAnswered(t *testing.T) {
	a, b := newPair(t)
	b.ring = NewKeyring(1)
	b.ring.AddSession(b.Session, false)
	if b.ring.SessionTo("a") != nil {
		t.Error("the keyring sends under a session before a packet has authenticated under it")
	}
	if v := b.verdict(a.sealed(0, 0, "probe")); v != Data || b.ring.SessionTo("a") != b.Session {
		t.Errorf("the first packet got the verdict %d, and the keyring has no session for its answer", v)
	}
}

// The receiver joins the fragments of one stream. In a shared stream it would join parts of different tenants' frames.
func TestEachSessionSenderAndLaneHasItsOwnStream(t *testing.T) {
	a, b := newPair(t)
	seen := map[uint64]bool{}
	for _, e := range []*end{a, b} {
		for sender := range senders {
			for lane := range Lanes {
				stream, _ := Position(e.sealed(sender, lane, "first"))
				if seen[stream] {
					t.Fatalf("sender %d shares the stream %#x in lane %d", sender, stream, lane)
				}
				seen[stream] = true
			}
		}
	}
}

func TestOnlyAuthenticDatagramsCountAsArrivalsOfTheirNode(t *testing.T) {
	a, b := newPair(t)
	b.ring.AddSession(a.Session, true) // a second peer, named b
	good := a.sealed(0, 0, "packet")
	forged := a.sealed(0, 0, "packet")
	forged[headerLen] ^= 1
	for _, datagram := range [][]byte{good, good, forged} {
		b.verdict(datagram)
	}
	got := []int{b.ring.TakeArrivals("b"), b.ring.TakeArrivals("a"), b.ring.TakeArrivals("a")}
	if !slices.Equal(got, []int{0, 1, 0}) {
		t.Errorf("the other node, the sender and the sender again have %v arrivals, want 0, 1 and 0", got)
	}
}

func TestEachPeerHasItsOwnIDAndTag(t *testing.T) {
	b := NewPeer("a", "b", nil, nil)
	c := NewPeer("a", "c", nil, nil)
	if b.ID() == c.ID() || b.tagFrom == c.tagFrom {
		t.Error("two nodes share an ID or a tag")
	}
}

// Only the worker of lane 0 has a queue to the agent.
func TestDummyPacketCountsOnlyInLaneZero(t *testing.T) {
	a, b := newPair(t)
	for lane, want := range []Verdict{Control, Forged} {
		dummy, _ := a.Seal(nil, 0, lane, nil)
		if got := b.verdict(dummy); got != want {
			t.Errorf("lane %d: got the verdict %d, want %d", lane, got, want)
		}
	}
}
