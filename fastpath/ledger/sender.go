// SPDX-License-Identifier: Apache-2.0

package ledger

import "picot.dev/picot/fastpath/table"

// A Sender identifies where a frame comes from: a port of this node, an endpoint of another node, or the agent. Nothing
// in the frame selects it, so a workload cannot pose as another sender, or as many. All hosts behind one port are one
// Sender. An answer has the Sender of its request.
type Sender uint64

// Agent is the Sender of the frames that the agent builds.
const Agent Sender = 0

// PortSender returns the Sender of the frames that a port of this node receives.
func PortSender(id table.PortID) Sender { return Sender(id) }

// RemoteSender returns the Sender of the frames that a node has sent with this segment in the SID. That node takes the
// segment from the port that has received the frame.
func RemoteSender(node table.NodeIndex, segment table.Segment) Sender {
	return Sender(table.RemoteSender(node, segment)) // its kind is above the bits of a PortID
}

// SetSender names the Sender of the following frames.
func (l *Ledger) SetSender(s Sender) { l.sender = s }

// Sender returns that of the current frame.
func (l *Ledger) Sender() Sender { return l.sender }
