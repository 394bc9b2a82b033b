// SPDX-License-Identifier: Apache-2.0

package external

import (
	"fmt"
	"slices"
	"strings"

	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/usertext"
)

// checkBigTCP returns a finding if the port's socket can receive packets above 64 KiB, which the workers drop. The
// devices belong to the node, so picot does not lower their limits itself. The finding can take about 30 s to follow a
// change of these limits.
func (m *Manager) checkBigTCP(x *port) finding.List {
	card, exists := m.links.Lookup(x.card)
	if !exists || x.fault != nil {
		return nil
	}
	var names, commands []string
	lower := func(device, limit string, tooLarge bool) {
		if !tooLarge {
			return
		}
		names = append(names, device)
		commands = append(commands, fmt.Sprintf("ip link set dev %s %s %d", usertext.Shell(device), limit, linkmon.DefaultOffloadSize))
	}
	// Only the device that receives the segments merges them, not a bond or bridge above it.
	for _, nic := range linkmon.Lowest(card, m.links.All()) {
		lower(nic.Name, "gro_max_size", nic.BigTCP.GRO)
		// Lowering the general limit also lowers that of IPv4, which older versions of ip cannot set.
		lower(nic.Name, "gro_ipv4_max_size", nic.BigTCP.GROIPv4 && !nic.BigTCP.GRO)
	}
	// On a shared device, the socket also reads the node's own packets before they are segmented.
	if x.link().Shared() {
		lower(card.Name, "gso_max_size", card.BigTCP.GSO)
		lower(card.Name, "gso_ipv4_max_size", card.BigTCP.GSOIPv4 && !card.BigTCP.GSO)
	}
	if len(commands) == 0 {
		return nil
	}
	cause := fmt.Sprintf("the external port of node %s drops TCP packets above 64 KiB, because BIG TCP is enabled on %s",
		m.config.NodeName, strings.Join(slices.Compact(names), ", "))
	remedy := "disable BIG TCP where it is configured, such as in Cilium, or run this on the node: " + strings.Join(commands, "; ")
	return finding.List{problem(finding.ExternalPortBigTCP, x.network, cause, remedy)}
}
