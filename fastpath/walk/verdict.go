// SPDX-License-Identifier: Apache-2.0

package walk

// Verdict is the decision about a frame, and determines how the frame is counted.
type Verdict uint8

// Verdicts. The zero value is Dropped, so a frame without a decision is never sent.
const (
	// Dropped means that the frame is lost; a DropReason gives the cause.
	Dropped Verdict = iota
	// Local means that the frame is sent to a workload port of this node.
	Local
	// Remote means that the frame is encapsulated and sent to another node through an uplink.
	Remote
	// Answered means that the frame was rewritten into a reply, which is sent back through the ingress port.
	// A DHCP request or Router Solicitation has this verdict once it is passed to the agent.
	Answered
	// Consumed means that the frame ends at picot by design, and no host misses it. Examples are a kernel's
	// multicast listener reports and the answers to picot's probes. A DropReason gives the kind of frame.
	Consumed

	// NumVerdicts is the number of verdicts.
	NumVerdicts
)

var verdictNames = [NumVerdicts]string{"dropped", "local", "remote", "answered", "consumed"}

// String returns the verdict's name as metrics and tools print it.
func (v Verdict) String() string {
	if v < NumVerdicts {
		return verdictNames[v]
	}
	return "invalid"
}

// Forwards reports whether the frame itself is sent on, to a port or to another node.
func (v Verdict) Forwards() bool { return v == Local || v == Remote }

// Next tells the worker where a frame's buffer goes. It is separate from the verdict, because the walk may
// have replaced a dropped frame with an ICMP error, or left the answer to the agent.
type Next uint8

// These are the places to which a buffer can go.
const (
	Free    Next = iota // the worker sends nothing, and frees the buffer
	Port                // the worker sends the buffer to the port in Frame.Port
	Uplink              // the worker sends the buffer to the uplink in Frame.Uplink
	Back                // the worker sends the buffer to the port or uplink that received it
	Members             // the worker sends the copies that Walk.NextOfGroup returns, each with its own verdict
)
