// SPDX-License-Identifier: Apache-2.0

package conntrack

import (
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"picot.dev/picot/fastpath/rules"
	"picot.dev/picot/internal/packet"
)

// pod is a port with a full-sized table. Its rules allow ingress only to the port number "served", and all egress
// unless "closed" is true.
type pod struct {
	checker Checker
	table   *Table
	now     time.Duration
	closed  bool
}

const (
	served = 80
	// These remote hosts have different hashes under the key of newPod.
	server, outsider = 2, 3
)

func newPod() *pod {
	words := make([]atomic.Uint64, Words)
	r := rand.New(rand.NewPCG(1, 2))
	for i := range keyWords {
		words[i].Store(r.Uint64())
	}
	x := &pod{table: Open(words, 0)}
	x.checker.began = x.table.opened
	return x
}

func (x *pod) Isolates(rules.Direction) bool { return true }

func (x *pod) Permits(d rules.Direction, s rules.Service) bool {
	if d == rules.Egress {
		return !x.closed
	}
	return s == rules.AnyPort || s == rules.PortService(packet.ProtoTCP, served) || s == rules.PortService(packet.ProtoUDP, served)
}

// flow is a flow of a pod, which sends its packets with out and receives them with in.
type flow struct {
	pod *pod
	Packet
}

// to returns flow number n of the pod as a client of the host.
func (x *pod) to(host uint32, protocol uint16, n int) flow {
	return flow{x, Packet{
		Local: packet.IPFrom4(1), Remote: packet.IPFrom4(host), protocol: protocol,
		localPort: uint16(1024 + n%60_000), remotePort: uint16(53 + n/60_000),
	}}
}

// from returns flow number n of the pod as a server. Each client has up to 60,000 flows, and the first is the outsider.
func (x *pod) from(protocol uint16, n int) flow {
	f := x.to(outsider+uint32(n/60_000), protocol, 0)
	f.localPort = served
	f.remotePort = uint16(1024 + n%60_000)
	return f
}

func (f flow) check(d rules.Direction, k kind) Verdict {
	f.Direction = d
	f.kind = k
	f.continues = k == middle || k == reset || k == fragment
	return f.pod.checker.Check(f.pod.table, &f.Packet, f.pod, int64(f.pod.now))
}

func (f flow) in(k kind) bool  { return f.check(rules.Ingress, k).Passes() }
func (f flow) out(k kind) bool { return f.check(rules.Egress, k).Passes() }

func (f flow) connect() bool { return f.out(request) && f.in(response) && f.out(middle) }
func (f flow) accept() bool  { return f.in(request) && f.out(response) && f.in(middle) }

// wantAll calls passes with the numbers below n, and fails the test unless it always returns true.
func wantAll(t *testing.T, what string, n int, passes func(i int) bool) {
	t.Helper()
	failed := 0
	for i := range n {
		if !passes(i) {
			failed++
		}
	}
	if failed > 0 {
		t.Errorf("%s: fails for %d of %d", what, failed, n)
	}
}

// wantNoStrays checks that the table picks up no connection with any of the first hosts.
func (x *pod) wantNoStrays(t *testing.T) {
	t.Helper()
	wantAll(t, "a stray ACK is denied", 1000, func(host int) bool {
		return !x.to(uint32(host), packet.ProtoTCP, 1<<20).in(middle)
	})
}

// exchange runs n exchanges, of which 200 are open at a time, and checks that each answer passes.
func exchange(t *testing.T, n int, ask, answer func(i int) bool) {
	t.Helper()
	const open = 200
	wantAll(t, "the question and its answer pass", n+open, func(i int) bool {
		asked := i >= n || ask(i)
		return (i < open || answer(i-open)) && asked
	})
}

func TestRepliesOfThePortsOwnConnectionsAlwaysPass(t *testing.T) {
	for name, tc := range map[string]struct {
		protocol           uint16
		connections, hosts int
	}{
		"20,000":        {packet.ProtoTCP, 20_000, 1},
		"40,000":        {packet.ProtoTCP, 40_000, 1},
		"100,000":       {packet.ProtoTCP, 100_000, 1},
		"to many hosts": {packet.ProtoTCP, 40_000, 40_000},
		"SCTP":          {packet.ProtoSCTP, 40_000, 1},
	} {
		t.Run(name, func(t *testing.T) {
			x := newPod()
			nth := func(i int) flow { return x.to(server+uint32(i%tc.hosts), tc.protocol, i) }
			exchange(t, tc.connections,
				func(i int) bool { return nth(i).out(request) },
				func(i int) bool { return nth(i).in(response) && nth(i).out(middle) })
			for _, x.now = range []time.Duration{0, 30 * 24 * time.Hour} {
				wantAll(t, "the server sends first", tc.connections, func(i int) bool { return nth(i).in(middle) })
			}
			if x.to(server, tc.protocol, 0).check(rules.Ingress, request).Passes() {
				t.Error("the server opens a connection")
			}
		})
	}
}

func TestAnOverflowAdmitsOnlyPossibleReplies(t *testing.T) {
	x := newPod()
	wantAll(t, "connect", 40_000, func(i int) bool { return x.to(server, packet.ProtoTCP, i).connect() })
	stray := x.to(server, packet.ProtoTCP, 1<<20)
	if stray.in(request) || stray.in(response) || stray.in(alone) || x.to(server, packet.ProtoUDP, 0).in(datagram) {
		t.Error("a packet passes that continues no connection")
	}
	if x.to(outsider, packet.ProtoTCP, 0).in(middle) {
		t.Error("an ACK passes from a host to which the pod has no connection")
	}
	x.closed = true
	wantAll(t, "a removed rule denies the connection", 40_000, func(i int) bool { return !x.to(server, packet.ProtoTCP, i).in(middle) })
	if x.from(packet.ProtoTCP, 0).out(middle) {
		t.Error("the pod sends in a connection that no client has opened")
	}
}

func TestConnectionsThatWerePickedUpSurviveAnOverflow(t *testing.T) {
	x := newPod()
	x.table.PickUp()
	wantAll(t, "the pod sends first", 40_000, func(i int) bool { return x.to(server, packet.ProtoTCP, i).out(middle) })
	x.now = 2 * PickUpFor
	wantAll(t, "the server sends first", 40_000, func(i int) bool { return x.to(server, packet.ProtoTCP, i).in(middle) })
}

// The outsider's flows overflow the table before the pod replies, so its replies look like flows of its own.
func TestAnOutsidersOverflowNeitherOpensNorCutsAnything(t *testing.T) {
	const own, flood = 5000, 200_000
	for name, tc := range map[string]struct {
		protocol uint16
		open     func(flow) bool
		reply    kind
	}{
		"TCP": {packet.ProtoTCP, flow.accept, middle},
		"UDP": {packet.ProtoUDP, func(f flow) bool { return f.in(datagram) }, datagram},
	} {
		t.Run(name, func(t *testing.T) {
			x := newPod()
			connection := func(i int) flow { return x.to(server, [...]uint16{packet.ProtoTCP, packet.ProtoSCTP}[i%2], i) }
			wantAll(t, "connect", own, func(i int) bool { return connection(i).connect() })
			x.now = 24 * time.Hour
			wantAll(t, "ask", own, func(i int) bool { return x.to(server, packet.ProtoUDP, i).out(datagram) })
			wantAll(t, "the flood", flood, func(i int) bool { return tc.open(x.from(tc.protocol, i)) })
			wantAll(t, "the pod replies", flood, func(i int) bool { return x.from(tc.protocol, i).out(tc.reply) })
			wantAll(t, "connect again", 1000, func(i int) bool { return connection(own + i).connect() })
			wantAll(t, "the server answers", own, func(i int) bool { return x.to(server, packet.ProtoUDP, i).in(datagram) })
			wantAll(t, "the server sends first", own+1000, func(i int) bool { return connection(i).in(middle) })
			x.wantNoStrays(t)
		})
	}
}

func TestAnOpenQuestionOutlastsAnsweredOnes(t *testing.T) {
	const questions = 80_000
	for name, tc := range map[string]struct {
		ports, hosts int
		before       func(x *pod, i int) bool
	}{
		"new ports":          {ports: questions, hosts: 1},
		"ports that return":  {ports: 28_232, hosts: 1}, // Linux's ip_local_port_range
		"many servers":       {ports: questions, hosts: questions},
		"beside connections": {questions, 1, func(x *pod, i int) bool { return x.to(server, packet.ProtoTCP, i).connect() }},
		"after refused connections": {questions, 1, func(x *pod, i int) bool {
			f := x.to(server, packet.ProtoTCP, i)
			return f.out(request) && f.in(reset)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			x := newPod()
			if tc.before != nil {
				wantAll(t, "before", 60_000, func(i int) bool { return tc.before(x, i) })
			}
			nth := func(i int) flow { return x.to(server+uint32(i%tc.hosts), packet.ProtoUDP, i%tc.ports) }
			exchange(t, questions, func(i int) bool { return nth(i).out(datagram) }, func(i int) bool { return nth(i).in(datagram) })
		})
	}
	t.Run("the pod is the server", func(t *testing.T) {
		x := newPod()
		x.closed = true
		exchange(t, 2*questions,
			func(i int) bool { return x.from(packet.ProtoUDP, i).in(datagram) },
			func(i int) bool { return x.from(packet.ProtoUDP, i).out(datagram) })
	})
	t.Run("a slow answer", func(t *testing.T) {
		x := newPod()
		nth := func(i int) flow { return x.to(server, packet.ProtoUDP, i) }
		wantAll(t, "ask", 2000, func(i int) bool { return nth(questions + i).out(datagram) })
		x.now = 100 * time.Second
		wantAll(t, "quick answers", questions, func(i int) bool { return nth(i).out(datagram) && nth(i).in(datagram) })
		wantAll(t, "slow answers", 2000, func(i int) bool { return nth(questions + i).in(datagram) })
	})
}

// The table sees no end of an SCTP association, or of a connection whose peer has vanished.
func TestDeadConnectionsDisplaceNoLiveStream(t *testing.T) {
	x := newPod()
	wantAll(t, "connect", 60_000, func(i int) bool { return x.to(server, packet.ProtoSCTP, i).connect() })
	x.now = 24 * time.Hour
	stream := func(i int) flow { return x.to(server, packet.ProtoUDP, i) }
	wantAll(t, "ask", 2000, func(i int) bool { return stream(i).out(datagram) && stream(i).in(datagram) })
	wantAll(t, "the stream continues", 2000, func(i int) bool { return stream(i).in(datagram) })
}

// Outsiders can make a resolver ask, so its questions must not make the table pick up.
func TestQuestionsDisplaceNoneOfAFewConnections(t *testing.T) {
	x := newPod()
	wantAll(t, "connect", 2000, func(i int) bool { return x.to(server, packet.ProtoTCP, i).connect() })
	x.now = 24 * time.Hour
	wantAll(t, "ask", 200_000, func(i int) bool { return x.to(server, packet.ProtoUDP, i).out(datagram) })
	wantAll(t, "the server sends first", 2000, func(i int) bool { return x.to(server, packet.ProtoTCP, i).in(middle) })
	x.wantNoStrays(t)
}

func TestAFloodOfQuestionsSparesAnsweredFlows(t *testing.T) {
	const flows, flood = 2000, 200_000
	t.Run("from the pod to a dead server", func(t *testing.T) {
		x := newPod()
		nth := func(i int) flow { return x.to(server, packet.ProtoUDP, i) }
		wantAll(t, "open", flows, func(i int) bool { return nth(i).out(datagram) && nth(i).in(datagram) })
		wantAll(t, "the flood", flood, func(i int) bool { return x.to(outsider, packet.ProtoUDP, i).out(datagram) })
		wantAll(t, "the server sends first", flows, func(i int) bool { return nth(i).in(datagram) })
	})
	t.Run("from many hosts to the pod", func(t *testing.T) {
		x := newPod()
		x.closed = true
		nth := func(i int) flow { return x.from(packet.ProtoUDP, i) }
		wantAll(t, "open", flows, func(i int) bool { return nth(i).in(datagram) && nth(i).out(datagram) })
		wantAll(t, "the flood", flood, func(i int) bool { return nth((1+i%200)*60_000 + i/200).in(datagram) })
		wantAll(t, "the pod sends first", flows, func(i int) bool { return nth(i).out(datagram) })
	})
}
