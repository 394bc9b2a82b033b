// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"encoding/binary"
	"hash/maphash"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/conntrack"
	"picot.dev/picot/fastpath/fragment"
	"picot.dev/picot/fastpath/group"
	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/packet"
)

const (
	// Headroom is the number of free bytes that the walk needs before a frame to add the outer headers.
	Headroom = 256
	// MaxLen is the maximum length of a frame, in bytes.
	MaxLen = 1 << 16
)

// These constants are the capacities of the queues through which a Walk reports events to the agent.
const (
	maxObservations = 4096 // enough for the source addresses that are reported to learning in several seconds
	maxSignals      = 2048 // enough for the bursts of several ports
	maxEchoes       = 2048 // the queue of probe answers is large, because the agent may read it only once per second
)

// Frame is one frame of a batch, with the verdict that the walk sets.
//
// The walk may write anywhere in Buf, because it adds headers before Off and an answer can be longer than the
// request. Afterwards Buf[Off:Off+Len] is the frame to send.
type Frame struct {
	Buf      []byte
	Off, Len int

	Verdict Verdict
	Reason  DropReason // set if the verdict is Dropped or Consumed
	Next    Next
	Uplink  uint8  // the number of the egress uplink, set if Next is Uplink
	Port    uint16 // the egress port's index in Snapshot.Ports, set if Next is Port or Reason is ReasonPolicyIngress
	MTU     uint16 // if it is not 0, the caller must cut the forwarded frame to this IP length with a Fragmenter
	Hash    uint64 // the hash of the inner flow, set if Next is Uplink

	// If the frame is the first segment of a long TCP or UDP packet, its verdict also holds for More further
	// segments, which have MoreBytes bytes together. The caller sets both; they are 0 for any other frame.
	More      uint16
	isCopy    bool       // true for a copy of a frame for a group
	kind      group.Kind // set if Next is Members
	MoreBytes uint32
}

// Segments returns the number of frames for which the verdict holds.
func (f *Frame) Segments() int { return 1 + int(f.More) }

// WireLen returns the number of bytes in all frames for which the verdict holds.
func (f *Frame) WireLen() int { return f.Len + int(f.MoreBytes) }

// Bytes returns the frame's current contents without copying them.
func (f *Frame) Bytes() []byte { return f.Buf[f.Off : f.Off+f.Len] }

// Drop ends the frame for reason r, which determines whether it counts as Dropped or Consumed.
func (f *Frame) Drop(r DropReason) {
	f.Verdict = r.Verdict()
	f.Reason = r
	f.Next = Free
	f.MTU = 0
}

// reply records that the frame was rewritten into an answer of n bytes.
func (f *Frame) reply(n int) {
	f.Len = n
	f.Verdict = Answered
	f.Reason = ReasonNone
	f.Next = Back
}

// toMembers records that the members of a group get copies of the frame.
func (f *Frame) toMembers(kind group.Kind) {
	f.Verdict = Local
	f.Next = Members
	f.Hash = 0
	f.kind = kind
}

// ToAgent reports whether the walk passed the frame to the agent, so that the worker has nothing to send.
func (f *Frame) ToAgent() bool { return f.Verdict == Answered && f.Next == Free }

// SendsError reports whether the walk replaced the frame with an ICMP error for its sender.
func (f *Frame) SendsError() bool { return f.Verdict == Dropped && f.Next != Free }

// Walk decides the verdicts of frames. It holds scratch buffers and the state of observed ports.
// Only one goroutine may use it. Each further worker needs a [Walk.Sibling].
type Walk struct {
	// Now is the monotonic time in nanoseconds since New, for the rate limits and the flow tables. The caller must
	// set it before each batch, from the same clock for all siblings.
	Now int64

	// These queues carry events from the Walk to the agent: source addresses and signals for learning,
	// answers to probes, refused sources, dropped flows, joins, and the frames of each kind that the agent handles.
	Observations *outbox.Box[snoop.Observation]
	Signals      *outbox.Box[snoop.Signal]
	Echoes       *outbox.Box[EchoAnswer]
	Refusals     *outbox.Box[Refusal]
	DroppedFlows *outbox.Box[DroppedFlow]
	GroupReports *outbox.Box[GroupReport]
	Punts        [NumPunts]*outbox.Box[Punted]

	shared *sharedState
	ports  []privatePort // indexed by PortID.Index

	// These fields hold the results of parsing and table lookups for the current batch of frames. TracePort
	// and TraceUplink read them afterwards to explain a verdict.
	keys    [table.Batch]uint64
	targets [table.Batch]table.Target
	owners  [table.Batch]table.Neighbor // for each ARP or ND request in the batch, the neighbour entry of its target address
	outers  [table.Batch]srv6.Outer
	nodes   [table.Batch]table.NodeIndex // the node that sent each packet from an uplink
	reasons [table.Batch]DropReason
	ingress ingress

	decision  decision
	forwarded []batchFragment

	learn *learningState

	copies []copied // the relayed frames that have further recipients

	fan     fanOut
	ownCopy []byte // the buffer for a copy whose bytes differ from the original's

	tracing  bool // true if the frame is only traced, so that it must not count towards a port's rate limits
	relayed  bool // true if the traced frame was relayed as unicast
	outside  bool // true if the traced frame was directed to the external port
	retrying bool // true while RetryUnanswered runs, which must not repeat a request to the outside

	router *table.Router // the next hop that the gateway chose for the traced frame
	beyond table.Target  // the value of Trace.Beyond

	policy policyState
}

// ingress holds the parse and lookup results for the current frame.
type ingress struct {
	// layout must be the first field. It then has the same address as the struct, so one CPU register can
	// point to both.
	layout  packet.Layout
	message arpnd.Message // the frame's parsed ARP, RARP or ND message; not set for other frames
	view    arpnd.View    // the table entries for the address that the ARP or ND message asks for

	// The following fields describe the sender. They are the same for all frames of a batch from a port.
	network  *table.NetworkView // the sender's network, or nil if that network is unknown
	sender   table.Target       // the port, or the node and segment
	portMAC  uint64             // set only for a frame from a port
	outerTOS uint8              // the traffic class of the outer header; 0 for a frame from a port
}

// New returns a Walk. The argument "ports" is the maximum number of ports, and must be at least 1.
func New(ports int, l Limits) *Walk {
	return newWalk(&sharedState{
		seed:        maphash.MakeSeed(),
		ports:       make([]sharedPort, ports),
		portRates:   portRates(l),
		uplinkRates: uplinkRates(l),
		datagrams:   fragment.NewTable[DropReason](maxDatagrams),
	})
}

// Sibling returns a Walk for another worker, which shares all limits with w.
func (w *Walk) Sibling() *Walk { return newWalk(w.shared) }

func newWalk(shared *sharedState) *Walk {
	ports := len(shared.ports)
	w := &Walk{
		Observations: outbox.New[snoop.Observation](maxObservations),
		Signals:      outbox.New[snoop.Signal](maxSignals),
		Echoes:       outbox.New[EchoAnswer](maxEchoes),
		Refusals:     outbox.New[Refusal](min(refusalsPerPort*ports, maxRefusals)),
		DroppedFlows: outbox.New[DroppedFlow](min(droppedPerPort*ports, maxDropped)),
		GroupReports: outbox.New[GroupReport](min(reportBurst*ports, maxReports)),
		shared:       shared,
		ports:        make([]privatePort, ports), learn: &learningState{ports: make([]snoopedPort, ports)},
		copies: make([]copied, 0, maxCopied), ownCopy: make([]byte, Headroom+MaxLen+group.TrailerLen),
		forwarded: make([]batchFragment, 0, table.Batch),
	}
	for kind := range w.Punts {
		w.Punts[kind] = outbox.New[Punted](min(puntBacklog+ports, maxPunted))
	}
	w.policy.checker = conntrack.NewChecker()
	return w
}

// mac48 returns the MAC at the start of b as a number. b must have at least 8 bytes.
func mac48(b []byte) uint64 { return binary.BigEndian.Uint64(b) >> 16 }

const groupBit = 1 << 40
