// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
)

const maxVLAN = 4094 // IEEE 802.1Q reserves the VLAN ID 4095

func (p *problems) external(e *v1alpha1.External, n *model.Network) model.External {
	if e == nil {
		return model.External{}
	}
	out := model.External{
		Device:  p.device("spec.external.device", e.Device),
		Segment: p.segment("spec.external.segment", e.Segment),
	}
	if e.Device == "" {
		p.invalid("spec.external.device", "give the name of a device of the selected nodes", "the external port has no device")
	}
	if e.VLAN != 0 {
		out.VLAN = uint16(p.rangeOf("spec.external.vlan", e.VLAN, 1, maxVLAN))
	}
	if !n.Learning.Enabled {
		p.invalid("spec.learning.enabled", "remove this field, or spec.external", "an external port needs learning to find the outside hosts")
	}
	if e.NodeSelector != nil {
		s, err := metav1.LabelSelectorAsSelector(&e.NodeSelector.LabelSelector)
		if err != nil {
			p.invalid("spec.external.nodeSelector", "write a valid label selector", "%v", err)
			return out
		}
		out.NodeSelector = s.String()
	}
	return out
}
