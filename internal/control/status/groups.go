// SPDX-License-Identifier: Apache-2.0

package status

// GroupMember is a row of "picot show groups".
type GroupMember struct {
	Network  string `json:"network"`
	Group    string `json:"group"`
	VLAN     string `json:"vlan,omitempty"` // the VLAN in which the workload has joined
	Endpoint string `json:"endpoint"`
	Node     string `json:"node"`
	MAC      string `json:"mac"` // the MAC whose FDBEntry lists the group
	State    string `json:"state"`
}

// These are the values of GroupMember.State.
const (
	GroupJoined = "member"
	// GroupWaiting marks a join on this node that its FDBEntry does not list yet.
	GroupWaiting = "waiting"
)
