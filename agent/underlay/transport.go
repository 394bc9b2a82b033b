// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"cmp"
	"time"

	"picot.dev/picot/agent/manager"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/internal/model"
)

// This file decides which transport two nodes use: native SRv6 if both are set to it, and UDP otherwise. Every
// node always receives UDP. A change of the setting loses no packet, because it has this order:
//
//	to native   The node attaches its uplink, and then announces native SRv6. It and each other native node
//	            keep sending UDP to each other until the next hop is resolved and the receiver has answered
//	            that it accepts the sender. Without an answer, they wait for at most changeWithin.
//	to udp      The node sends UDP at once, and announces that. After nativeLinger it detaches its uplink, and
//	            the other nodes refuse native SRv6 from its locator.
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
	// accepted has an entry for each node from which this one accepts native SRv6. It is the time at which that ends,
	// or zero while the node is set to native SRv6.
	accepted map[string]time.Time
	dirty    bool      // true if accepted may be out of date
	next     time.Time // the earliest time in accepted
}

// onDesired forgets the answers of changed nodes, because they may be older than the change.
func (t *transport) onDesired(d model.Delta) {
	for name := range d.Nodes {
		delete(t.answers, name)
		t.dirty = true
	}
}

// accept tells the tables from which nodes they accept native SRv6. It returns the time at which to call it again.
func (t *transport) accept(now time.Time) time.Time {
	if !t.dirty && !manager.Reached(now, t.next) {
		return t.next
	}
	before := t.accepted
	t.accepted, t.dirty, t.next = map[string]time.Time{}, false, time.Time{}
	for name, node := range t.tables.State().Nodes {
		until, accept := before[name]
		if node.Transport == model.Native || t.isNative(&node) {
			until, accept = time.Time{}, true
		} else if accept {
			until = manager.Earliest(until, now.Add(nativeLinger))
			accept = now.Before(until)
		}
		if t.tables.AcceptNative(name, accept); accept {
			t.accepted[name], t.next = until, manager.Earliest(t.next, until)
		}
	}
	return t.next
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
	t.native, t.dirty = native, true
	clear(t.answers)
	return true
}

// isNative reports whether another node announces native SRv6. A node that has announced nothing is assumed to have
// this node's --transport, unless its SRv6Node names one.
func (t *transport) isNative(node *model.Node) bool {
	answer, answered := t.answers[node.Name]
	switch answer &^= srv6.RefusesNative; {
	case node.Receives != nil:
		return node.Receives.Native && answer != answerUDP
	case answered:
		return answer == answerNative
	}
	return cmp.Or(node.Transport, t.config.Transport) == model.Native
}

// between returns the transport between this node and another one, and the reason for it.
func (t *transport) between(node *model.Node) (_ model.Transport, reason string) {
	switch {
	case t.setting() != model.Native:
		return model.UDP, "this node is set to udp"
	case !t.native:
		return model.UDP, "this node does not receive native SRv6 yet"
	case !t.isNative(node):
		return model.UDP, "the other node does not receive native SRv6"
	case t.answers[node.Name]&srv6.RefusesNative != 0:
		return model.UDP, "the other node does not know yet that this one is set to native"
	}
	return model.Native, "both nodes are set to native"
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
	m.nodes.changed[node], m.transport.dirty = true, true
	return true
}
