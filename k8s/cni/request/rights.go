// SPDX-License-Identifier: Apache-2.0

package request

import (
	"net/netip"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// This file checks what a new pod asks for against spec.grants of its Network. The rights of a running pod follow
// from its endpoint's spec.podLabels (k8s/resolve).

// askForRouter is the remedy for a pod that lacks the role Router.
const askForRouter = "ask an administrator to give this pod the role Router in the Network's spec.grants"

// mayRoute reports whether a pod has the role Router in a network.
func mayRoute(pod *metav1.ObjectMeta, n *model.Network) bool {
	return n.RightsOf(pod.Namespace, pod.Labels).Roles&model.RoleRouter != 0
}

// checkChosenMAC returns an error if a pod may not have the MAC of its attachment. It may always have the one that
// picot chooses, or that of its reservation, which may be nil.
func (in *Input) checkChosenMAC(n *model.Network, res *Reservation, a *cniapi.Attachment) error {
	seed := a.Endpoint
	if res != nil {
		seed = res.Seed
	}
	if n.RightsOf(in.Pod.Namespace, in.Pod.Labels).ChooseMAC != model.ChooseNone || a.MAC == string(res.held().MAC) || a.MAC == MACOf(in.Cluster, n.Name, in.Pod.Namespace, seed).String() {
		return nil
	}
	return RetryLater("Network %s does not let this pod choose its MAC", n.Name).
		Advise("ask for none, or ask an administrator for chooseMAC: true in the Network's spec.grants")
}

// checkChosenAddresses returns an error if a pod may not ask for one of the addresses. It may always ask for those
// of its reservation, which may be nil.
func checkChosenAddresses(pod *metav1.ObjectMeta, n *model.Network, res *Reservation, addresses []netip.Addr) error {
	choice := n.RightsOf(pod.Namespace, pod.Labels).ChooseAddress
	for _, ip := range addresses {
		switch {
		case slices.Contains(res.held().Addresses, v1alpha1.IPAddress(ip.String())):
		case n.NAT.Withholds(ip, pod.Namespace):
			return refuseNATAddress(n, ip)
		case n.IsNextHop(ip):
			if !mayRoute(pod, n) {
				return RetryLater("%s is the next hop of a route of Network %s", ip, n.Name).Advise("ask for another address, or %s", askForRouter)
			}
		case choice != model.ChooseAny && n.NAT.Has(ip): // without the setting nat, it is merely outside the pool
			return refuseNATAddress(n, ip)
		case choice == model.ChooseNone:
			return RetryLater("Network %s does not let this pod choose the address %s", n.Name, ip).
				Advise("ask for none, or ask an administrator for chooseAddress in the Network's spec.grants")
		case choice == model.ChoosePool && UsesAnyAddress(pod, n) && outsideRanges(n, ip):
			return RetryLater("a grant limits this pod to the pool of Network %s, which lacks %s", n.Name, ip).
				Advise("ask for another address, or ask an administrator for chooseAddress: Any")
		case choice != model.ChooseAny && n.IsPlainSwitch() && !UsesAnyAddress(pod, n):
			return RetryLater("Network %s has no prefixes, so %s may belong to a guest", n.Name, ip).
				Advise("ask for no address, or ask an administrator for spec.prefixes, or for portSecurity: MAC or chooseAddress: Any in the Network's spec.grants")
		// With an external port the allocator decides, by the pod's port security.
		case choice != model.ChooseAny && n.Allocation.LeavesOut(ip) && !HasUnknownHosts(n):
			return RetryLater("spec.allocation of Network %s leaves %s out of the pool", n.Name, ip).
				Advise("ask for another address, or ask an administrator for chooseAddress: Any in the Network's spec.grants")
		}
	}
	return nil
}

func refuseNATAddress(n *model.Network, ip netip.Addr) error {
	return RetryLater("%s is for a router in spec.nat of Network %s", ip, n.Name).Advise("ask for another address")
}

// held returns the MAC and addresses that the workload of a reservation has already. They are empty if res is nil.
func (res *Reservation) held() *v1alpha1.NetworkEndpointSpec {
	switch {
	case res != nil && res.User != nil:
		return &res.User.Spec
	case res != nil && res.Stored != nil:
		return &res.Stored.Spec
	}
	return &v1alpha1.NetworkEndpointSpec{}
}
