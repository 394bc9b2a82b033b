// SPDX-License-Identifier: Apache-2.0

package multus

import (
	"encoding/json"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	cniapi "picot.dev/picot/k8s/cni/api"
)

// Definition is a NetworkAttachmentDefinition.
type Definition struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`
	// Spec is not decoded with the object, so that one malformed definition cannot break a watch.
	Spec json.RawMessage `json:"spec"`
}

// Network returns the Network to which the definition attaches pods, or "" if it does not use picot. known is false
// if the definition has no configuration, so that Multus reads a file on each node, or if it leaves the choice of
// Networks to each pod's annotation.
func (d *Definition) Network() (network string, known bool) {
	type plugin struct{ Type, Network string }
	var spec struct{ Config string }
	var config struct {
		plugin
		Plugins []plugin
	}
	if json.Unmarshal(d.Spec, &spec) != nil || spec.Config == "" {
		return "", false
	}
	_ = json.Unmarshal([]byte(spec.Config), &config) // another plugin of the list may have a "network" of another type
	ours := false
	for _, p := range append(config.Plugins, config.plugin) {
		ours = ours || p.Type == "picot"
		if p.Type == "picot" && cniapi.IsNetworkName(p.Network) {
			network = p.Network
		}
	}
	return network, network != "" || !ours
}

// DeepCopyObject implements runtime.Object.
func (d *Definition) DeepCopyObject() runtime.Object {
	return &Definition{d.TypeMeta, *d.ObjectMeta.DeepCopy(), append(json.RawMessage(nil), d.Spec...)}
}
