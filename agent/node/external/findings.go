// SPDX-License-Identifier: Apache-2.0

package external

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/kernel/memlimit"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
)

// Report adds a row for each external port.
func (m *Manager) Report(s *status.Status) {
	for _, name := range slices.Sorted(maps.Keys(m.all)) {
		x := m.all[name]
		spec := x.spec
		spec.Device = cmp.Or(spec.Device, x.card)
		s.External = append(s.External, status.ExternalPort{Network: name, Link: spec.Link(), Open: x.device != ""})
	}
}

// Findings returns the faults of the external ports. They do not make the agent unready, because the other
// networks still work.
func (m *Manager) Findings() finding.List { return slices.Clone(m.findings) }

// PreviewNative returns a finding for each external port that this node would close if the named devices were uplinks
// of native SRv6.
func (m *Manager) PreviewNative(uplinks []string) (list finding.List) {
	for _, x := range m.all {
		if x.spec.VLAN == 0 && slices.Contains(uplinks, x.card) {
			list = append(list, unusableFinding(x.network, m.config.NodeName, x.link().RefuseNativeUplink()))
		}
	}
	return list
}

// updateFindings makes the findings again, and reports whether they have changed.
func (m *Manager) updateFindings() (changed bool) {
	list := m.cutOffMembers()
	for _, x := range m.all {
		if x.fault != nil {
			list = append(list, unusableFinding(x.network, m.config.NodeName, x.fault))
		} else if x.guard.missing.Code != "" {
			list = append(list, x.guard.missing)
		}
		list = append(list, x.bigTCP...)
	}
	list = list.Sorted()
	changed = !slices.Equal(list, m.findings)
	m.findings = list
	return changed
}

// cutOffMembers returns a finding for each member on this node whose external port the node cannot serve.
func (m *Manager) cutOffMembers() (list finding.List) {
	if len(m.all) == 0 {
		return nil
	}
	for key, e := range m.tables.State().Endpoints {
		x := m.all[e.Network]
		if x == nil || e.Node != m.config.NodeName || (x.selected && x.fault == nil) {
			continue
		}
		f := finding.Finding{Object: tables.PortRef(key), Severity: finding.Workload}
		f.Cause = "the workload reaches no host behind the external port of Network " + e.Network
		if x.selected {
			f.Code = finding.ExternalPortUnusable
			f.Cause += fmt.Sprintf(", because node %s cannot use %s", e.Node, x.spec.Link())
			f.Remedy = "run it on another node, or ask an administrator to fix the cause, which the Network's Events name"
		} else {
			f.Code = finding.NodeNotSelected
			f.Cause += ", which does not select node " + e.Node
			f.Remedy = fmt.Sprintf("run it on a node with the labels %q, or ask an administrator to change spec.external.nodeSelector", x.spec.NodeSelector)
		}
		list = append(list, f)
	}
	return list
}

// unusableFinding returns the finding for an error that keeps a node from opening a network's port.
func unusableFinding(network, node string, err error) finding.Finding {
	if refusal, ok := errors.AsType[*device.ExternalError](err); ok {
		return problem(finding.ExternalPortUnusable, network,
			fmt.Sprintf("node %s cannot open the external port on %s: %s", node, refusal.External, refusal.Cause), refusal.Remedy)
	}
	remedy := "remove this cause"
	if errors.Is(err, memlimit.ErrNoRoom) {
		remedy = "raise the limit (" + memlimit.Setting + ")"
	}
	return problem(finding.ExternalPortUnusable, network, fmt.Sprintf("node %s cannot open the external port: %v", node, err),
		remedy+", or exclude this node by spec.external.nodeSelector")
}

// autoconfigured returns the finding for a device that gets no guard, because the node may use its address from
// SLAAC.
func autoconfigured(network, name string, address netip.Addr) finding.Finding {
	return unguarded(network, name, "it has taken the address "+address.String()+" from a Router Advertisement", device.SLAACRemedy(name))
}

// guardRefused returns the finding for a guard that the kernel has refused. It is only a note, because that is a
// documented limit of older kernels.
func guardRefused(network, name string, err error) finding.Finding {
	f := unguarded(network, name, err.Error(), "set spec.external.vlan, or boot Linux 6.6 or later")
	f.Severity = finding.Note
	return f
}

func unguarded(network, name, why, remedy string) finding.Finding {
	return problem(finding.ExternalPortUnguarded, network,
		"workloads and outside hosts can reach this node through device "+name+" of the external port: "+why, remedy)
}

func problem(code finding.Code, network, cause, remedy string) finding.Finding {
	return finding.Finding{Code: code, Object: tables.NetworkRef(network), Severity: finding.Problem, Cause: cause, Remedy: remedy}
}
