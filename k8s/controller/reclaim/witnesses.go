// SPDX-License-Identifier: Apache-2.0

package reclaim

import (
	"slices"
	"time"
)

// Witnesses decides from the notes on the agents' Leases whether a stale node may still forward.
//
// A node may forward unless agents found it silent and no agent reaches it. Two more rules keep one hostile
// agent from getting a forwarding node's bindings deleted. Two agents must agree, unless only one runs. And an
// agent must note the silence in two renewals in a row, so that the others have had the time to object.
//
// Witnesses is not safe for concurrent use.
type Witnesses struct {
	stale  time.Duration
	agents map[string]witness
}

// witness is the state of one agent's Lease.
type witness struct {
	renewed           int64    // monotonic time at which the Lease was last seen to change
	silent, answering []string // the notes of the latest renewal
	confirmed         []string // the silent nodes that the renewal before named too
}

// quorum is the number of agents that must find a node silent.
const quorum = 2

// NewWitnesses returns Witnesses that ignore an agent whose Lease was not renewed for the time "stale".
func NewWitnesses(stale time.Duration) *Witnesses {
	return &Witnesses{stale: stale, agents: map[string]witness{}}
}

// Renewed records a new version of an agent's Lease with its notes.
func (w *Witnesses) Renewed(agent string, silent, answering []string, mono int64) {
	before := w.agents[agent].silent
	confirmed := slices.DeleteFunc(slices.Clone(silent), func(node string) bool { return !slices.Contains(before, node) })
	w.agents[agent] = witness{renewed: mono, silent: silent, answering: answering, confirmed: confirmed}
}

// Forget removes an agent whose Lease was deleted.
func (w *Witnesses) Forget(agent string) { delete(w.agents, agent) }

// Down returns the nodes that have stopped forwarding.
func (w *Witnesses) Down(mono int64) map[string]bool {
	running := map[string]bool{}
	reached := map[string]bool{}
	votes := map[string]int{}
	for agent, x := range w.agents {
		if time.Duration(mono-x.renewed) > w.stale {
			continue
		}
		running[agent] = true
		for _, node := range x.answering {
			reached[node] = true
		}
		for _, node := range x.confirmed {
			votes[node]++
		}
	}
	down := map[string]bool{}
	for node, count := range votes {
		if !running[node] && !reached[node] && count >= min(quorum, len(running)) {
			down[node] = true
		}
	}
	return down
}
