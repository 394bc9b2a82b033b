// SPDX-License-Identifier: Apache-2.0

package trace

import (
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
)

// Result is what the node would do with a frame. Its JSON form is stable: fields are only
// added.
type Result struct {
	Node     string `json:"node"`
	Snapshot uint64 `json:"snapshot"` // the version of the forwarding tables that the trace used
	In       In     `json:"in"`
	Frame    Frame  `json:"frame"`
	// Verdict is "local", "remote", "answered", "consumed" or "dropped", or "passed" if an uplink's XDP
	// program leaves the frame to the kernel.
	Verdict string `json:"verdict"`
	Reason  string `json:"reason,omitempty"` // set if the frame is dropped or consumed
	Meaning string `json:"meaning"`
	Check   string `json:"check,omitempty"` // advice on what the user should check if the frame is dropped
	// Cause is set together with Remedy. It names the one case of Meaning that applies to this frame.
	Cause string `json:"cause,omitempty"`
	// Remedy names the setting or rule that would carry the frame, if there is one.
	Remedy string `json:"remedy,omitempty"`
	// Steps are the lookups and decisions, in the order in which a worker makes them.
	Steps []Step `json:"steps"`
	// Rules lists what the Network's isolation and the policies of the two ports say about the frame.
	Rules []Decision `json:"rules,omitempty"`
	// Neighbor and FDB are the table entries that led to the verdict, if any.
	Neighbor *status.Neighbor `json:"neighbor,omitempty"`
	FDB      *FDB             `json:"fdb,omitempty"`
	Out      *Out             `json:"out,omitempty"` // the frame that picot would send, if any
	// Router is set by kubectl picot trace if the frame is delivered to picot router, and is not addressed to it.
	Router *status.RouterStep `json:"router,omitempty"`
	// Copies lists the copies of a frame for a group. The other fields describe the first that is sent.
	Copies []Copy   `json:"copies,omitempty"`
	Claims []Claim  `json:"claims,omitempty"`
	Notes  []string `json:"notes,omitempty"`
	// Caveats names the parts of the path that a trace cannot check.
	Caveats []string `json:"caveats,omitempty"`
	// Faults lists problems in the underlay or in a pod that keep the frame from arriving although picot
	// would forward it.
	Faults []string `json:"faults,omitempty"`
	// Warnings lists problems in the underlay that affect only some flows or nodes, and so perhaps this frame.
	Warnings []string `json:"warnings,omitempty"`
	// FaultDetails and WarningDetails have the parts of each element of Faults and Warnings, in the same order.
	FaultDetails   []finding.Detail `json:"faultDetails,omitempty"`
	WarningDetails []finding.Detail `json:"warningDetails,omitempty"`
	// LastMinute holds the last minute's frame counters of each port and uplink on the traced frame's path.
	// It is set only if the frame would be forwarded.
	LastMinute []status.Recent `json:"lastMinute,omitempty"`
}

// AddFault appends to Faults and FaultDetails.
func (r *Result) AddFault(d finding.Detail) {
	r.Faults = append(r.Faults, d.String())
	r.FaultDetails = append(r.FaultDetails, d)
}

// AddWarning appends to Warnings and WarningDetails.
func (r *Result) AddWarning(d finding.Detail) {
	r.Warnings = append(r.Warnings, d.String())
	r.WarningDetails = append(r.WarningDetails, d)
}

// In describes the port on which the traced frame arrives.
type In struct {
	Device    string   `json:"device"`
	Uplink    bool     `json:"uplink,omitempty"`
	Endpoint  string   `json:"endpoint,omitempty"`
	Network   string   `json:"network,omitempty"`
	NetworkID uint32   `json:"networkID,omitempty"`
	MAC       string   `json:"mac,omitempty"`
	Addresses []string `json:"addresses,omitempty"`
	Segment   uint32   `json:"segment,omitempty"`
	Security  string   `json:"security,omitempty"`
	// MayForward is true if the port's role or port security lets its workload act as a router or a bridge.
	MayForward bool `json:"mayForward,omitempty"`
}

// Frame is a frame as a one-line summary and in hexadecimal.
type Frame struct {
	Length int    `json:"length"`
	Text   string `json:"text"`
	Hex    string `json:"hex"`
}

// Step is one lookup or decision, and its result.
type Step struct {
	Step  string `json:"step"`
	Found string `json:"found"`
}

// Decision is the result of checking a frame against the isolation rules, or against the policies of one port.
type Decision struct {
	Layer    string `json:"layer"`              // "isolation", "egress" or "ingress"
	Endpoint string `json:"endpoint,omitempty"` // the endpoint whose policies were checked
	Allowed  bool   `json:"allowed"`
	// Policy and Rule name the deciding rule, if there is one, as "shop/db" and "spec.ingress[0]".
	Policy    string   `json:"policy,omitempty"`
	Rule      string   `json:"rule,omitempty"`
	Isolating []string `json:"isolating,omitempty"` // the policies that isolate the endpoint
	Text      string   `json:"text"`
}

// FDB is the FDB entry of the frame's destination MAC.
type FDB struct {
	status.FDBEntry
	SID string `json:"sid,omitempty"` // for a MAC on another node, the SID to which the packet is sent
}

// Out describes the frame that picot would send, and the device on which it leaves.
type Out struct {
	Device   string `json:"device"`
	Endpoint string `json:"endpoint,omitempty"`
	Node     string `json:"node,omitempty"`
	Frame    Frame  `json:"frame"`
	Outer    *Outer `json:"outer,omitempty"` // the outer header, if the frame goes to another node
	// Transport is "native" or "udp" if the frame goes to another node.
	Transport string `json:"transport,omitempty"`
	UDP       *UDP   `json:"udp,omitempty"` // the headers before the SRv6 packet, if the transport is "udp"
	// MTU is the MTU of the destination port if the frame is delivered locally. If the frame goes to another
	// node, it is the path MTU for the outer packet, or 0 with the UDP transport, which carries any length.
	MTU int `json:"mtu,omitempty"`
	// MayForward is as in [In], for the port to which the frame is delivered.
	MayForward bool `json:"mayForward,omitempty"`
}

// UDP describes the datagrams of the UDP transport that would carry the frame.
type UDP struct {
	To string `json:"to"` // the other node's address and port
}

// Outer is the outer header of an SRv6 packet.
type Outer struct {
	NextHop   string   `json:"nextHop,omitempty"` // MAC of the next hop; empty for the UDP transport
	Source    string   `json:"source"`
	SID       string   `json:"sid"`
	Segments  []string `json:"segments,omitempty"` // the segments of the SRH, in the order in which the packet visits them
	FlowLabel uint32   `json:"flowLabel"`
	Length    int      `json:"length"` // length of the outer IP packet in bytes
}

// Claim is a source MAC, with an optional IP address, that picot could learn from the traced frame.
type Claim struct {
	MAC string `json:"mac"`
	IP  string `json:"ip,omitempty"`
	// Evidence rates how strongly the traced frame proves that its sender owns the address: "weak", "packet"
	// or "strong".
	Evidence string `json:"evidence"`
}
