// SPDX-License-Identifier: Apache-2.0

package conntrack

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"picot.dev/picot/fastpath/rules"
	"picot.dev/picot/internal/packet"
)

// only is a fake set of rules. It permits every flow in the directions that are true, and none in the others.
type only [2]bool

func (o *only) Permits(d rules.Direction, _ rules.Service) bool { return o[d] }
func (o *only) Isolates(rules.Direction) bool                   { return true }

func permit(directions ...rules.Direction) *only {
	var o only
	for _, d := range directions {
		o[d] = true
	}
	return &o
}

// nth returns a packet of flow number n between the local address and the given remote host.
func nth(host uint32, n int, protocol uint16, k kind, d rules.Direction) *Packet {
	return &Packet{
		Direction: d, Local: packet.IPFrom4(1), Remote: packet.IPFrom4(host), protocol: protocol, kind: k,
		localPort: uint16(n), remotePort: uint16(n >> 16),
	}
}

// tracked returns how many of the first n flows with the given remote host are in the table. It tests each flow with a
// reply packet.
func tracked(c *Checker, t *Table, host uint32, n int, protocol uint16, opener rules.Direction, now time.Duration) (count int) {
	r := permit(opener)
	for i := range n {
		if c.Tracks(t, nth(host, i, protocol, datagram, opener.Reverse()), r, int64(now)) {
			count++
		}
	}
	return count
}

func TestFlowsExpire(t *testing.T) {
	const forever = 0 // the life of a flow that stays while the table has room
	type step struct {
		kind     kind
		reply    bool
		finishes bool
	}
	syn := step{kind: request}
	synAck := step{kind: response, reply: true}
	ack := step{kind: middle}
	fin := step{kind: middle, finishes: true}
	finBack := step{kind: middle, reply: true, finishes: true}
	for name, tc := range map[string]struct {
		protocol uint16
		steps    []step
		life     time.Duration
	}{
		"SYN":                   {packet.ProtoTCP, []step{syn}, 2 * time.Minute},
		"SYN-ACK":               {packet.ProtoTCP, []step{syn, synAck}, 2 * time.Minute},
		"established":           {packet.ProtoTCP, []step{syn, synAck, ack}, forever},
		"half closed":           {packet.ProtoTCP, []step{syn, synAck, ack, fin, fin}, forever},
		"closed":                {packet.ProtoTCP, []step{syn, synAck, ack, fin, finBack, ack}, 2 * time.Minute},
		"opened again":          {packet.ProtoTCP, []step{syn, synAck, fin, finBack, syn, synAck, ack}, forever},
		"reset":                 {packet.ProtoTCP, []step{syn, synAck, ack, {kind: reset, reply: true}}, 2 * time.Minute},
		"after a forged reset":  {packet.ProtoTCP, []step{syn, synAck, ack, {kind: reset}, ack}, forever},
		"SCTP":                  {packet.ProtoSCTP, []step{syn, synAck, ack}, forever},
		"SCTP, aborted":         {packet.ProtoSCTP, []step{syn, synAck, ack, {kind: reset}}, 2 * time.Minute},
		"ACK without an answer": {packet.ProtoTCP, []step{syn, ack}, 2 * time.Minute},
		"UDP":                   {packet.ProtoUDP, []step{{}}, 2 * time.Minute},
		"UDP with an answer":    {packet.ProtoUDP, []step{{}, {reply: true}}, 3 * time.Minute},
	} {
		for _, opener := range []rules.Direction{rules.Ingress, rules.Egress} {
			// The second start time is just before the table's expiry timestamps wrap around.
			for _, start := range []time.Duration{0, expiryMask<<tickShift + 16*time.Second} {
				c, table := NewChecker(), New(FewWords)
				for _, s := range tc.steps {
					p := nth(2, 0, tc.protocol, s.kind, opener)
					p.fin = s.finishes
					if s.reply {
						p.Direction = opener.Reverse()
					}
					if !c.Check(table, p, permit(opener), int64(start)).Passes() {
						t.Fatalf("%s, %v: %+v is denied", name, opener, s)
					}
				}
				wants := map[time.Duration]int{tc.life: 1, tc.life + 40*time.Second: 0, 100 * 24 * time.Hour: 0}
				if tc.life == forever {
					wants = map[time.Duration]int{4 * time.Hour: 1, 100 * 24 * time.Hour: 1, 1000 * 24 * time.Hour: 1}
				}
				for idle, want := range wants {
					if got := tracked(&c, table, 2, 1, tc.protocol, opener, start+idle); got != want {
						t.Errorf("%s, %v, from %v: %d flows after %v, want %d", name, opener, start, got, idle, want)
					}
				}
			}
		}
	}
}

// A new flow takes the word of an idle connection only if no word is free, and then that of the one idle for longest.
func TestIdleConnectionsYieldLast(t *testing.T) {
	const now = 10 * connectionLife
	var b entries
	for i := range b {
		b[i] = (newEntry(uint64(i)<<hashShift, rules.Ingress) | answered | connected).until(now - 100)
	}
	b[3] = b[3].until(now + 1)
	b[5] = b[5].until(now - 200)
	b[9] = (b[9] &^ connected).until(now - 10)
	for _, want := range []int{9, 5, 0} {
		e := newEntry(1<<40, rules.Ingress).until(now + briefLife)
		got := b.room(e, now)
		if got != want {
			t.Fatalf("the new flow takes word %d, want %d", got, want)
		}
		b[got] = e
	}
}

func TestAFloodOfFlowsSparesTheOthers(t *testing.T) {
	const flows = 200
	for name, tc := range map[string]struct {
		kept, flood rules.Direction
		protocol    uint16
		hosts       int
		answered    bool
	}{
		"outgoing flows survive an incoming flood":       {rules.Egress, rules.Ingress, packet.ProtoUDP, 1 << 20, true},
		"TCP connections survive a spoofed flood":        {rules.Ingress, rules.Ingress, packet.ProtoTCP, 1 << 20, false},
		"one host's flows survive another host's flood":  {rules.Ingress, rules.Ingress, packet.ProtoUDP, 1, true},
		"incoming flows survive an outgoing flood":       {rules.Ingress, rules.Egress, packet.ProtoTCP, 1, true},
		"outgoing flows survive a flood to another host": {rules.Egress, rules.Egress, packet.ProtoUDP, 1, true},
	} {
		t.Run(name, func(t *testing.T) {
			c := NewChecker()
			table := New(Words)
			all := permit(rules.Ingress, rules.Egress)
			// Use a fixed hash key. A part of the hash depends only on the host. With a random key, that part would be
			// equal for the two hosts in 1 of 64 runs.
			for i, r := 0, rand.New(rand.NewPCG(1, 2)); i < keyWords; i++ {
				table.key[i] = r.Uint64()
			}
			open := func(host uint32, i int, d rules.Direction, answer bool, now time.Duration) {
				c.Check(table, nth(host, i, tc.protocol, request, d), all, int64(now))
				if answer {
					c.Check(table, nth(host, i, tc.protocol, datagram, d.Reverse()), all, int64(now))
				}
			}
			for i := range flows {
				open(2, i, tc.kept, true, 0)
			}
			flood := 150_000 // enough flows to fill the table twice
			if tc.kept != tc.flood && tc.flood == rules.Ingress {
				flood = 1_000_000
			}
			for i := range flood {
				open(uint32(3+i%tc.hosts), i, tc.flood, tc.answered, time.Minute)
			}
			if got := tracked(&c, table, 2, flows, tc.protocol, tc.kept, time.Minute); got != flows {
				t.Errorf("%d of %d flows are left", got, flows)
			}
			for _, d := range []rules.Direction{rules.Ingress, rules.Egress} {
				open(1<<30, 0, d, false, time.Minute)
				if tracked(&c, table, 1<<30, 1, tc.protocol, d, time.Minute) != 1 {
					t.Errorf("the full table does not track a new flow of %v", d)
				}
			}
		})
	}
}

func TestWorkersShareATable(t *testing.T) {
	const workers, flows = 4, 1000
	table := New(Words)
	var wg sync.WaitGroup
	for host := range uint32(2 * workers) {
		wg.Go(func() {
			c, r := NewChecker(), permit(rules.Egress)
			for i := range flows { // two workers open each flow
				c.Check(table, nth(host/2, i, packet.ProtoUDP, datagram, rules.Egress), r, 0)
			}
		})
	}
	wg.Wait()
	c := NewChecker()
	for host := range uint32(workers) {
		if got := tracked(&c, table, host, flows, packet.ProtoUDP, rules.Egress, 0); got != flows {
			t.Errorf("host %d has %d flows, want %d", host, got, flows)
		}
	}
	if got := tracked(&c, table, workers, 100_000, packet.ProtoUDP, rules.Egress, 0); got != 0 {
		t.Errorf("the table tracks %d flows that were never opened", got)
	}
}

// Each worker has found no entry for the connection, so each stores one.
func TestAFlowThatSeveralWorkersOpenAtOnceStillEnds(t *testing.T) {
	for _, workers := range []int{1, 2, 8} {
		c, table := NewChecker(), New(FewWords)
		p := nth(2, 0, packet.ProtoTCP, middle, rules.Egress)
		hash := table.hash(p, p.between())
		e := p.advance(newEntry(hash, rules.Egress)|answered, 0)
		var wg sync.WaitGroup
		for range workers {
			wg.Go(func() { table.store(p, hash, nil, 0, e, 0) })
		}
		wg.Wait()
		if !c.Check(table, nth(2, 0, packet.ProtoTCP, reset, rules.Ingress), permit(rules.Egress), 0).Passes() {
			t.Errorf("%d workers: the reply is denied", workers)
		}
		if tracked(&c, table, 2, 1, packet.ProtoTCP, rules.Egress, time.Hour) != 0 {
			t.Errorf("%d workers: the connection is open an hour after its reset", workers)
		}
	}
}

func TestATableOfGarbageStillTracks(t *testing.T) {
	c, table := NewChecker(), New(FewWords)
	for i := headerWords; i < FewWords; i++ {
		table.words[i].Store(uint64(entry(rand.Uint64()).until(100) | openedByPort))
	}
	for _, d := range []rules.Direction{rules.Ingress, rules.Egress} {
		c.Check(table, nth(2, 0, packet.ProtoUDP, request, d), permit(d), 0)
		if tracked(&c, table, 2, 1, packet.ProtoUDP, d, 0) != 1 {
			t.Errorf("a flow of %v is not tracked", d)
		}
	}
}

// BenchmarkCheck measures the flow table's cost per packet. The case with the most flows simulates a flood, in which
// each packet opens a new flow.
func BenchmarkCheck(b *testing.B) {
	for _, flows := range []int{1, 1 << 15, 1 << 24} {
		b.Run(fmt.Sprintf("flows=%d", flows), func(b *testing.B) {
			c := NewChecker()
			table := New(Words)
			r := permit(rules.Ingress)
			p := nth(2, 0, packet.ProtoUDP, datagram, rules.Ingress)
			for i := range b.N {
				n := i & (flows - 1)
				p.localPort = uint16(n)
				p.remotePort = uint16(n >> 16)
				c.Check(table, p, r, 0)
			}
		})
	}
}

func TestReplyMustMatchBothAddressesAndTheHost(t *testing.T) {
	for name, change := range map[string]func(*Packet){
		"local prefix":   func(p *Packet) { p.Local.Hi++ },
		"local address":  func(p *Packet) { p.Local.Lo++ },
		"remote prefix":  func(p *Packet) { p.Remote.Hi++ },
		"remote address": func(p *Packet) { p.Remote.Lo++ },
		"host":           func(p *Packet) { p.Host++ },
	} {
		c := NewChecker()
		flows := New(FewWords)
		egress := permit(rules.Egress)
		c.Check(flows, nth(2, 1, packet.ProtoUDP, datagram, rules.Egress), egress, 0)
		reply := nth(2, 1, packet.ProtoUDP, datagram, rules.Ingress)
		if c.Check(flows, reply, egress, 0) != Reply {
			t.Fatal("the reply is denied")
		}
		change(reply)
		if c.Check(flows, reply, egress, 0) != Denied {
			t.Errorf("a reply with another %s passes", name)
		}
	}
}
