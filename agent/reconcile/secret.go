// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"cmp"
	"time"

	"picot.dev/picot/internal/model"
)

// hasSecret reports whether the UDP transport has a secret. Once it has one, it never loses it.
func (t *tables) hasSecret() bool { return t.state.Secrets.Current != 0 }

// onSecrets reacts to the secrets of a Delta. Call it before the tables apply that Delta.
func (r *Reconciler) onSecrets(s model.Secrets) {
	switch {
	case s.Current == 0 || s == r.tables.state.Secrets:
		return
	case r.tables.hasSecret():
		r.log.Info("the secrets of the UDP transport changed", "rotationStep", cmp.Or(s.RotationStep(), 3))
	default:
		r.markAll() // the first secret makes the UDP transport usable
	}
}

// NeedsSecret reports whether this node may have to use the UDP transport to reach another node.
func (r *Reconciler) NeedsSecret() bool {
	if r.config.Transport == model.Native {
		return false
	}
	for name, n := range r.tables.state.Nodes {
		if name != r.config.NodeName && (len(n.Addresses) > 0 || n.Receives != nil && len(n.Receives.UDP) > 0) {
			return true
		}
	}
	return false
}

// mayLackAgent reports whether another node may have no agent: it is down, or no agent has ever written the
// status of its SRv6Node. Such a node gets no UDP probes. Only an agent guards the UDP port (see package
// portguard), so any pod on that node could read the secret in them. A recent probe from the node proves that
// it has an agent.
func (p *peers) mayLackAgent(now time.Time, name string) bool {
	// With manifests, no agent writes a status.
	unpublished := p.tables.learningEnabled && p.tables.state.Nodes[name].Receives == nil
	x := p.all[name]
	return (unpublished || p.tables.stale[name] == nodeDown) && (x == nil || now.Sub(x.heard) >= heardFor)
}
