// SPDX-License-Identifier: Apache-2.0

package multus

import (
	"encoding/json"
	"slices"

	"k8s.io/apimachinery/pkg/runtime"

	"picot.dev/picot/k8s/client"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/netconf"
)

// Definition is a NetworkAttachmentDefinition.
type Definition client.NetworkAttachmentDefinition

// Networks returns the Networks to which the definition attaches pods: the untagged one, and then those of its trunk.
// It returns none if the definition does not use picot. known is false if the definition has no configuration, so that
// Multus reads a file on each node, or if it leaves the choice of Networks to each pod's annotation.
//
// It skips what is invalid, so that a mistake in one VLAN does not hide the others from a policy.
func (d *Definition) Networks() (networks []string, known bool) {
	entries, configured := d.entries()
	if !configured {
		return nil, false
	}
	ours := false
	for _, text := range entries {
		config, _ := netconf.Parse(text)
		if config.Type != netconf.Type {
			continue
		}
		ours = true
		var trunk []cniapi.VLAN
		_ = json.Unmarshal(config.Trunk, &trunk)
		for _, v := range slices.Insert(trunk, 0, cniapi.VLAN{Network: config.Network}) {
			if len(networks) <= cniapi.MaxVLANs && cniapi.IsNetworkName(v.Network) && !slices.Contains(networks, v.Network) {
				networks = append(networks, v.Network)
			}
		}
	}
	return networks, len(networks) > 0 || !ours
}

// entries returns the plugins' entries in the definition's configuration. configured is false if it has none.
func (d *Definition) entries() (_ []json.RawMessage, configured bool) {
	var spec struct{ Config string }
	_ = json.Unmarshal(d.Spec, &spec) // a malformed spec has no configuration
	return netconf.Entries([]byte(spec.Config)), spec.Config != ""
}

// DeepCopyObject implements runtime.Object.
func (d *Definition) DeepCopyObject() runtime.Object {
	return &Definition{d.TypeMeta, *d.ObjectMeta.DeepCopy(), slices.Clone(d.Spec)}
}
