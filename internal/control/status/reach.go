// SPDX-License-Identifier: Apache-2.0

package status

import "net/netip"

// EchoPort is the TCP and UDP port of the echo server in the pods of the connectivity test.
const EchoPort = 4646

// IsolationCheck names the check that passes if an address does not answer.
const IsolationCheck = "isolation"

// Reach is the outcome of one check against one address. "picot reach" prints it for kubectl picot.
type Reach struct {
	Address netip.Addr `json:"address"`
	Check   string     `json:"check"`
	Detail  string     `json:"detail,omitempty"`
	Error   string     `json:"error,omitempty"` // the reason why the check failed; empty if the check succeeded
	Lossy   bool       `json:"lossy,omitempty"` // true if the check failed although some of its packets arrived
}
