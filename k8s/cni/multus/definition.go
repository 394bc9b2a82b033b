// SPDX-License-Identifier: Apache-2.0

package multus

import (
	"encoding/json"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	strictjson "sigs.k8s.io/json"

	cniapi "picot.dev/picot/k8s/cni/api"
)

// Definition is a NetworkAttachmentDefinition.
type Definition struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`
	// Spec is not decoded with the object, so that one malformed definition cannot break a watch.
	Spec json.RawMessage `json:"spec"`
}

// Networks returns the Networks to which the definition attaches pods: the untagged one, and then those of its trunk.
// It returns none if the definition does not use picot. known is false if the definition has no configuration, so that
// Multus reads a file on each node, or if it leaves the choice of Networks to each pod's annotation.
//
// It skips what is invalid, so that a mistake in one VLAN does not hide the others from a policy.
func (d *Definition) Networks() (networks []string, known bool) {
	var spec struct{ Config string }
	if json.Unmarshal(d.Spec, &spec) != nil || spec.Config == "" {
		return nil, false
	}
	var list struct{ Plugins []json.RawMessage }
	_ = json.Unmarshal([]byte(spec.Config), &list)
	ours := false
	for _, text := range append(list.Plugins, json.RawMessage(spec.Config)) {
		var plugin struct{ Type string }
		if json.Unmarshal(text, &plugin) != nil || plugin.Type != "picot" {
			continue
		}
		ours = true
		var config struct {
			Network string        `json:"network"`
			Trunk   []cniapi.VLAN `json:"trunk"`
		}
		_ = strictjson.UnmarshalCaseSensitivePreserveInts(text, &config) // as the plugin does
		for _, v := range slices.Insert(config.Trunk, 0, cniapi.VLAN{Network: config.Network}) {
			if len(networks) <= cniapi.MaxVLANs && cniapi.IsNetworkName(v.Network) && !slices.Contains(networks, v.Network) {
				networks = append(networks, v.Network)
			}
		}
	}
	return networks, len(networks) > 0 || !ours
}

// DeepCopyObject implements runtime.Object.
func (d *Definition) DeepCopyObject() runtime.Object {
	return &Definition{d.TypeMeta, *d.ObjectMeta.DeepCopy(), append(json.RawMessage(nil), d.Spec...)}
}
