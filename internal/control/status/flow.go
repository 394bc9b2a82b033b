// SPDX-License-Identifier: Apache-2.0

package status

import (
	"cmp"
	"time"

	"picot.dev/picot/internal/filter"
	"picot.dev/picot/internal/model"
)

// These are the values of [Flow.Verdict].
const (
	Dropped   = filter.Dropped
	Forwarded = filter.Forwarded
	Answered  = filter.Answered
	Consumed  = filter.Consumed
)

// AppliedFilter is the HTTP header in which an agent repeats the shared filters that it applies to its flows, as a query.
// So a client can tell if the agent does not know one.
const AppliedFilter = "Picot-Filter"

// HeartbeatEvery is the interval at which an agent sends an empty line to a reader that follows its flows. The first
// empty line comes right after the recent drops.
const HeartbeatEvery = 5 * time.Second

// Flow stands for the frames of one sender that have the same addresses, service port and verdict. It is one line of
// "picot observe". Its names are those at the time of the frames.
type Flow struct {
	Time    time.Time `json:"time"`  // the time of the latest frame
	First   time.Time `json:"first"` // the time of the first frame that Frames counts
	Frames  uint64    `json:"frames"`
	Node    string    `json:"node"`   // the node that decided the verdict
	Device  string    `json:"device"` // the port or uplink that received the frames
	Network string    `json:"network,omitempty"`
	Verdict string    `json:"verdict"`
	Reason  string    `json:"reason,omitempty"` // set if the frames were dropped or consumed
	// Policies lists the policies that have denied the frames, separated by commas.
	Policies string `json:"policies,omitempty"`
	// Protocol is TCP, UDP, SCTP, ICMP, ARP or NDP, or else the number of the IP protocol or the EtherType.
	Protocol string `json:"protocol,omitempty"`
	From     End    `json:"from"`
	To       End    `json:"to"`
	// Others is true if the sender had too many flows to list. The Flow then sums them up, and has no addresses. If
	// the whole node had too many, it has no sender either.
	Others bool `json:"others,omitempty"`
}

// HasUnknownSenders reports whether f sums up the flows that a whole node could not list.
func (f *Flow) HasUnknownSenders() bool { return f.Others && f.Device == "" && f.From == End{} }

// End is the sender or the target of a [Flow].
type End struct {
	Namespace string `json:"namespace,omitempty"`
	Pod       string `json:"pod,omitempty"`
	VM        string `json:"vm,omitempty"`
	Endpoint  string `json:"endpoint,omitempty"` // the name of the NetworkEndpoint
	// Role is "gateway" for the Network's gateway, and "outside" for a host behind its external port.
	Role string `json:"role,omitempty"`
	Node string `json:"node,omitempty"`
	// MAC and IP come from the frames, so a sender may have forged them. The target of an ARP or NDP request has the
	// address that was asked for.
	MAC string `json:"mac,omitempty"`
	IP  string `json:"ip,omitempty"`
	// Port is set only for the server's end, so that the repeated attempts of a client are one flow.
	Port uint16 `json:"port,omitempty"`
	// Profile has the labels by which a [Filter] selects. It can be large, so it stays in the agent.
	Profile model.Profile `json:"-"`
}

func (e *End) addresses() filter.End { return filter.End{MAC: e.MAC, IP: e.IP, Port: e.Port} }

// Name returns NAMESPACE/NAME of the end's VM, pod or endpoint, or else its role. It returns "" for an unknown host.
func (e End) Name() string {
	switch {
	case e.VM != "":
		return "vm/" + e.Namespace + "/" + e.VM
	case e.Endpoint != "":
		return e.Namespace + "/" + cmp.Or(e.Pod, e.Endpoint)
	}
	return e.Role
}
