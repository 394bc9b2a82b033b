// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"cmp"
	"time"

	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/internal/model"
)

// This file decides which transport two nodes use: native SRv6 if both are set to it, and UDP otherwise. Every
// node always receives UDP. A change of the setting loses no packet, because it has this order:
//
//	to native   The node attaches its uplink, and then announces native SRv6. It and each other native node
//	            keep sending UDP to each other until the next hop is resolved, for at most changeWithin.
//	to udp      The node sends UDP at once, and announces that. It detaches its uplink after nativeLinger.
//
// A node announces its transport in the status of its SRv6Node. It also answers the question
// [srv6.AskTransport], for agents that read manifests or have lost the API server.

const (
	// changeWithin is how long packets to a node may stay on UDP while the native path is being set up.
	changeWithin = 10 * time.Second
	// nativeLinger is how long a node keeps receiving native SRv6 after it has announced UDP. It is longer than
	// the interval at which other nodes ask for the transport.
	nativeLinger = 20 * time.Second
)

// These are the answers to [srv6.AskTransport]. They are part of the wire format. An agent that does not know the
// question answers 0.
const (
	answerUDP    = 1
	answerNative = 2
)

// transport holds the transports that this node and the other nodes announce.
type transport struct {
	*inputs
	native  bool              // true while this node announces native SRv6
	answers map[string]uint32 // the latest answer of each node that answers [srv6.AskTransport]
}

// onDesired forgets the answers of changed nodes, because they may be older than the change.
func (t *transport) onDesired(d model.Delta) {
	for name := range d.Nodes {
		delete(t.answers, name)
	}
}

// update decides which transport this node announces, and reports whether that has changed. Once the node
// announces native SRv6, only its setting ends that.
func (t *transport) update(ups *uplinks) (changed bool) {
	self := t.tables.Self()
	native := t.setting() == model.Native && (t.native || self != nil && (ups.committed(self) || ups.receivesNative()))
	answer := uint32(answerUDP)
	if native {
		answer = answerNative
	}
	t.tables.SetAnswer(srv6.Question{Kind: srv6.AskTransport}, answer)
	if native == t.native {
		return false
	}
	t.native = native
	clear(t.answers)
	return true
}

// between returns the transport between this node and another one, and the reason for it. A node that has
// announced nothing is assumed to have this node's --transport, unless its SRv6Node names one.
func (t *transport) between(node *model.Node) (_ model.Transport, reason string) {
	native := cmp.Or(node.Transport, t.config.Transport) == model.Native
	if answer, answered := t.answers[node.Name]; node.Receives != nil {
		native = node.Receives.Native && answer != answerUDP
	} else if answered {
		native = answer == answerNative
	}
	switch {
	case t.setting() != model.Native:
		return model.UDP, "this node is set to udp"
	case !t.native:
		return model.UDP, "this node does not receive native SRv6 yet"
	case !native:
		return model.UDP, "the other node does not receive native SRv6"
	}
	return model.Native, "both nodes are set to native"
}

// announced reports whether the transport of another node is known, and not only assumed.
func (t *transport) announced(node *model.Node) bool {
	_, answered := t.answers[node.Name]
	return answered || node.Receives != nil
}

// asks reports whether another node's answer to [srv6.AskTransport] could change the transport to it.
func (t *transport) asks(node *model.Node) bool {
	return t.native && (node.Receives == nil || node.Receives.Native)
}

// OnTransportAnswer records another node's answer to [srv6.AskTransport], or that the node no longer answers. It
// reports whether that gives Apply work.
func (m *Manager) OnTransportAnswer(node string, answer uint32, answered bool) bool {
	if before, had := m.transport.answers[node]; had == answered && before == answer {
		return false
	}
	if delete(m.transport.answers, node); answered {
		m.transport.answers[node] = answer
	}
	m.nodes.changed[node] = true
	return true
}
