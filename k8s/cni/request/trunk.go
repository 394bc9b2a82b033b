// SPDX-License-Identifier: Apache-2.0

package request

import (
	"cmp"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// A trunk has one attachment for its untagged Network, the card, and then one for each VLAN. A VLAN is an ordinary
// member of its Network, except that it has the card's MAC and that the plugin sets no address for it.

// withVLANs appends a selection for each VLAN of the request to that of the card. vm may be nil.
func withVLANs(wants []cniapi.Selection, r *cniapi.Request, pod *metav1.ObjectMeta, vm *VM) ([]cniapi.Selection, error) {
	for _, v := range r.Trunk {
		w, err := vlanSelection(pod, vm, v.Network, cniapi.VLANInterface(r.Interface, v.ID))
		if err != nil {
			return nil, err
		}
		w.Bandwidth.Ingress = cmp.Or(w.Bandwidth.Ingress, wants[0].Bandwidth.Ingress)
		w.Bandwidth.Egress = cmp.Or(w.Bandwidth.Egress, wants[0].Bandwidth.Egress)
		wants = append(wants, w)
	}
	return wants, nil
}

// vlanSelection returns what a pod asks of one VLAN. Only a VM can ask for anything.
func vlanSelection(pod *metav1.ObjectMeta, vm *VM, network, ifname string) (w cniapi.Selection, err error) {
	if vm != nil {
		w, err = vm.requestFor(pod, network, ifname)
	}
	if w.MAC != "" {
		_, place := vm.Annotations()
		return w, Refuse("annotation %s in %s asks for a MAC in Network %s, which is a VLAN of a trunk", wellknown.NetworksAnnotation, place, network).
			Advise("ask for it in the untagged Network")
	}
	w.Network = network
	w.Interface = ifname
	return w, err
}

// planVLAN fits the attachment of a VLAN to the planned card. res may be nil.
func (in *Input) planVLAN(res *Reservation, a, card *cniapi.Attachment) error {
	a.MAC = card.MAC
	a.Guest = true
	n, _ := in.Networks.Network(a.Network)
	untagged, _ := in.Networks.Network(card.Network)
	if err := checkTrunkMTU(&n, &untagged); err != nil {
		return err
	}
	if a.MAC == n.Gateway.MAC.String() {
		return Refuse("%s is the MAC address of the gateway of Network %s", a.MAC, n.Name).Advise("choose another one")
	}
	return in.checkTrunkMAC(&n, res, card)
}

// checkTrunkMTU returns an error if the frames of a VLAN's Network would be too long for the card.
func checkTrunkMTU(n, untagged *model.Network) error {
	if n.MTU <= untagged.MTU {
		return nil
	}
	return Refuse("Network %s has the MTU %d, but the trunk has only the MTU %d of its untagged Network %s", n.Name, n.MTU, untagged.MTU, untagged.Name).
		Advise("raise spec.mtu of that Network, or make %s the untagged one", n.Name)
}

// checkTrunkMAC returns an error if a pod may not have its card's MAC in the Network of a VLAN. It may always have a
// MAC that picot has chosen. res is the VLAN's reservation, and may be nil.
func (in *Input) checkTrunkMAC(n *model.Network, res *Reservation, card *cniapi.Attachment) error {
	switch {
	case n.RightsOf(in.Pod.Namespace, in.Pod.Labels).ChooseMAC != model.ChooseNone:
	case card.MAC == string(res.held().MAC):
	case card.MAC == SpareMAC(in.Call, card):
	case card.MAC == MACOf(in.Cluster, card.Network, in.Pod.Namespace, card.Endpoint).String():
	case res != nil && res.VM != nil && in.isDerived(res, card.MAC):
	default:
		remedy := "ask for no MAC"
		if res != nil {
			remedy += " and delete the workload's reservations that have this one (see kubectl get nep)"
		}
		return RetryLater("Network %s does not let this pod choose its MAC, and the trunk would bring %s there", n.Name, card.MAC).
			Advise("%s, or ask an administrator for chooseMAC: true in the Network's spec.grants", remedy)
	}
	return nil
}
