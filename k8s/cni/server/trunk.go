// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// A trunk has one attachment for its untagged Network, the card, and then one for each VLAN. A VLAN is an ordinary
// member of its Network, except that it has the card's MAC and that the plugin sets no address for it.

// isVLAN reports whether the name of an interface or an endpoint is that of a trunk's VLAN.
func isVLAN(name string) bool {
	_, id := cniapi.SplitVLAN(name)
	return id != 0
}

// cardOf returns the interface that carries a VLAN. For a real interface it returns its own name.
func cardOf(ifname string) string {
	card, _ := cniapi.SplitVLAN(ifname)
	return card
}

// withVLANs appends a selection for each VLAN of the request to that of the card. vm may be nil.
func withVLANs(wants []cniapi.Selection, r *cniapi.Request, pod *metav1.ObjectMeta, vm *virtualMachine) ([]cniapi.Selection, error) {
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
func vlanSelection(pod *metav1.ObjectMeta, vm *virtualMachine, network, ifname string) (w cniapi.Selection, err error) {
	if vm != nil {
		w, err = vm.requestFor(pod, network, ifname)
	}
	if w.MAC != "" {
		_, place := vm.annotations()
		return w, refuse("annotation %s in %s asks for a MAC in Network %s, which is a VLAN of a trunk: ask for it in the untagged Network",
			wellknown.NetworksAnnotation, place, network)
	}
	w.Network = network
	w.Interface = ifname
	return w, err
}

// planVLAN fits the attachment of a VLAN to the planned card. res may be nil.
func (s *Server) planVLAN(r *cniapi.Request, pod *metav1.ObjectMeta, res *reservation, a, card *cniapi.Attachment) error {
	a.MAC = card.MAC
	a.Guest = true
	n, _ := s.o.Source.Network(a.Network)
	untagged, _ := s.o.Source.Network(card.Network)
	if err := checkTrunkMTU(&n, &untagged); err != nil {
		return err
	}
	if a.MAC == n.Gateway.MAC.String() {
		return refuse("%s is the MAC address of the gateway of Network %s: choose another one", a.MAC, n.Name)
	}
	return s.checkTrunkMAC(r, pod, &n, res, card)
}

// checkTrunkMTU returns an error if the frames of a VLAN's Network would be too long for the card.
func checkTrunkMTU(n, untagged *model.Network) error {
	if n.MTU <= untagged.MTU {
		return nil
	}
	return refuse("Network %s has the MTU %d, but the trunk has only the MTU %d of its untagged Network %s: raise spec.mtu of that Network, or make %[1]s the untagged one",
		n.Name, n.MTU, untagged.MTU, untagged.Name)
}

// checkTrunkMAC returns an error if a pod may not have its card's MAC in the Network of a VLAN. It may always have a
// MAC that picot has chosen. res is the VLAN's reservation, and may be nil.
func (s *Server) checkTrunkMAC(r *cniapi.Request, pod *metav1.ObjectMeta, n *model.Network, res *reservation, card *cniapi.Attachment) error {
	switch {
	case n.RightsOf(pod.Namespace, pod.Labels).ChooseMAC != model.ChooseNone:
	case card.MAC == string(res.held().MAC):
	case card.MAC == spareMAC(r, card):
	case card.MAC == macOf(s.cluster(), card.Network, pod.Namespace, card.Endpoint).String():
	case res != nil && res.vm != nil && s.isDerived(res, card.MAC):
	default:
		remedy := "ask for no MAC"
		if res != nil {
			remedy += " and delete the workload's reservations that have this one (see kubectl get nep)"
		}
		return retryLater("Network %s does not let this pod choose its MAC, and the trunk would bring %s there: %s, or ask an administrator for chooseMAC: true in the Network's spec.grants",
			n.Name, card.MAC, remedy)
	}
	return nil
}
