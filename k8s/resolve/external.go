// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
)

const maxVLAN = 4094 // IEEE 802.1Q reserves the VLAN ID 4095

func (p *problems) external(spec *v1alpha1.NetworkSpec) model.External {
	e := spec.External
	if e == nil {
		return model.External{}
	}
	if spec.Gateway != nil {
		p.invalid("spec.gateway", "remove the gateway, and name the LAN's router in spec.routes", "picot is no router in a network with an external port")
	}
	out := model.External{
		Device:         p.device("spec.external.device", e.Device),
		SharedWithNode: e.SharedWithNode,
	}
	if e.Device == "" && !e.SharedWithNode {
		p.invalid("spec.external.device", "name a device, or set sharedWithNode", "the external port has no device")
	}
	if e.VLAN != 0 {
		out.VLAN = uint16(p.rangeOf("spec.external.vlan", e.VLAN, 1, maxVLAN))
	}
	if e.NodeSelector != nil {
		s, err := metav1.LabelSelectorAsSelector(e.NodeSelector.Standard())
		if err != nil {
			p.invalid("spec.external.nodeSelector", "write a valid label selector", "%v", err)
			return out
		}
		out.NodeSelector = s.String()
	}
	return out
}

// link identifies the device and the VLAN of an external port.
type link struct {
	device string
	vlan   uint16
}

func (n *networkRow) link() link { return link{n.External.Device, n.External.VLAN} }

// usesLink reports whether the network's status has the link that its spec asks for.
func (n *networkRow) usesLink() bool { return n.statusLink != nil && *n.statusLink == n.link() }

// requestsLink reports whether the network competes for the link of an external port. n may be nil.
func (n *networkRow) requestsLink() bool { return n != nil && n.valid && n.External.Enabled() }

// indexLink records whether the named network n asks for its link, and marks all networks that ask for that link
// as changed.
func (r *Resolver) indexLink(name string, n *networkRow, requested bool) {
	if !n.requestsLink() {
		return
	}
	setMember(r.links, n.link(), name, requested)
	for other := range r.links[n.link()] {
		r.ids.changed = append(r.ids.changed, other)
		r.ids.dirty[r.networks[other].ID] = true
	}
}

// withOwnLink removes the external port from "next", the state of the network n, if another network owns its
// link. Two networks on one link would be bridged. The owner is the network that has the link in its status, and
// otherwise the oldest, so an edit never takes a link from a network that uses it.
func (r *Resolver) withOwnLink(n *networkRow, next *model.Network) []model.Problem {
	if !n.requestsLink() {
		return nil
	}
	owner := n
	for name := range r.links[n.link()] {
		o := r.networks[name]
		if has := o.usesLink(); has != owner.usesLink() {
			if has {
				owner = o
			}
		} else if o.age.Compare(owner.age) < 0 {
			owner = o
		}
	}
	if owner == n {
		next.External.Created = n.age.Created
		return nil
	}
	next.External = model.External{}
	next.SetRoutes(nil) // without the port, they would need a gateway
	holder := networkRef(owner.Name)
	return []model.Problem{{Object: networkRef(n.Name), Field: "spec.external", Is: model.ErrLinkInUse, Holder: holder, Kept: true,
		Cause: n.External.Link() + " is the external port of " + holder.String() + ", so this network has none", Remedy: "give each network its own device or VLAN"}}
}
