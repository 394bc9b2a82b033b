// SPDX-License-Identifier: Apache-2.0

package drops

import (
	"maps"

	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// This file reports the workloads that have lost frames because they receive slowly. Frames that only wait in a port's
// queue are no fault, because a worker may misjudge a port.

// checkSlow finds such workloads in the samples of the last minute. It returns true if they have changed.
func (m *Manager) checkSlow() (changed bool) {
	slow := map[model.EndpointKey]bool{}
	for _, sample := range m.recent.added {
		for device, c := range sample {
			if c[lostToSlowness] > 0 {
				slow[m.endpointOf(device.Port)] = true
			}
		}
	}
	delete(slow, model.EndpointKey{}) // an external port, or a port that is gone
	changed = !maps.Equal(slow, m.slow)
	m.slow = slow
	return changed
}

// slowFinding has no numbers in its text, because each new text is an Event.
func slowFinding(e model.EndpointKey) finding.Finding {
	return finding.Finding{
		Code: finding.ReceiverTooSlow, Object: tables.PortRef(e), Severity: finding.Workload,
		Cause: "the workload has lost frames in the last minute, because they kept arriving faster than its network stack received them",
		Remedy: "put long lists of firewall rules into an ipset or an nftables set, stop packet captures in the pod, or send it less traffic; " +
			"otherwise, look for a costly tc program or socket filter",
	}
}
