// SPDX-License-Identifier: Apache-2.0

package request

import (
	"cmp"
	"net/netip"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// Reservation describes where the MAC and addresses of an interface are stored if they outlive its pod. They
// are stored in a NetworkEndpoint without a node, which Kubernetes deletes with its owner. The package
// comment of k8s/ipam explains how other workloads are kept from taking them.
type Reservation struct {
	Key   types.NamespacedName
	Owner metav1.OwnerReference
	// Seed is the name from which the first MAC and addresses are derived.
	Seed string

	// VM is nil unless the reservation is that of a VM. Its name then begins with prefix.
	VM     *VM
	prefix string
	// Interface identifies the VM's interface. It is empty if the VM's spec does not have the interface.
	Interface string
	// former is the MAC that the interface has in another network.
	former formerMAC
	// origin tells from where a live migration brings the interface.
	origin origin
	// ofTrunk is true if the interface has VLANs. It then takes over the reservation of an interface that the VM no
	// longer has, and takenOver is true if it does so now.
	ofTrunk, takenOver bool

	// Stored is the NetworkEndpoint that stores the reservation, or nil before the workload's first start.
	Stored *v1alpha1.NetworkEndpoint
	// User is the endpoint of another pod that uses the reservation now, such as the source of a live
	// migration. It is nil if there is none.
	User *v1alpha1.NetworkEndpoint
	// overtakesMove is the result of mayOvertakeMove.
	overtakesMove bool
}

// reservedForSet begins the name of the reservation of a StatefulSet's pod.
const reservedForSet = "statefulset"

// ReservationOf returns the reservation of an attachment, without its fields Stored and User. It returns nil
// if the attachment's MAC and addresses end with its pod.
func (in *Input) ReservationOf(a *cniapi.Attachment) (*Reservation, error) {
	r, vm := in.Call, in.VM
	res := &Reservation{ofTrunk: len(r.Trunk) > 0}
	var prefix, name string
	if vm != nil {
		prefix, name = cniapi.ReservedForVM, vm.Name
		if vm.Owner.Kind == KindInstance {
			prefix = cniapi.ReservedForVMI
		}
		res.Owner = vm.Owner
		res.VM, res.prefix = vm, prefix
		res.Interface = vm.interfaceID(a.Interface)
	} else {
		set, err := keepingStatefulSet(in.Pod)
		if set == nil {
			return nil, err
		}
		prefix, name = reservedForSet, in.Pod.Name
		res.Owner = *set
		// The seed is that of an ordinary pod, so that adding the annotation changes no address.
		res.Seed = a.Endpoint
	}
	// Kubernetes limits no field of an owner reference, and the controller keeps all reservations in memory.
	if max(len(res.Owner.APIVersion), len(res.Owner.Name), len(res.Owner.UID)) > cniapi.MaxName {
		return nil, Refuse("the owner reference of Pod %s/%s has a field of more than %d bytes", in.Pod.Namespace, in.Pod.Name, cniapi.MaxName).
			Advise("correct it")
	}
	res.Owner.Controller = nil
	res.Owner.BlockOwnerDeletion = nil
	res.Key = types.NamespacedName{Namespace: in.Pod.Namespace, Name: reservationName(prefix, name, r, a)}
	res.Seed = cmp.Or(res.Seed, res.Key.Name)
	return res, nil
}

// reservationName returns <prefix>.<name>.<network>. It adds the interface for an existing device of the node,
// and for a pod's VLAN, because a pod may have several of them in one network. [Reservation.Identify] does that for
// further interfaces of a VM, and [Input.Separate] for those of a StatefulSet's pod.
func reservationName(prefix, name string, r *cniapi.Request, a *cniapi.Attachment) string {
	suffix := a.Network
	ofVM := prefix == cniapi.ReservedForVM || prefix == cniapi.ReservedForVMI
	if a.Device != cniapi.DeviceName(r.ID, a.Interface) || (cniapi.IsVLAN(a.Interface) && !ofVM) {
		suffix = cniapi.EndpointName(a.Network, cniapi.CardOf(a.Interface))
	}
	return joinName(prefix, name, suffix)
}

func joinName(prefix, name, suffix string) string {
	if len(prefix)+len(name)+len(suffix)+2 > cniapi.MaxName {
		name = cniapi.ShortHash(name)
	}
	return prefix + "." + name + "." + suffix
}

// keepingStatefulSet returns the StatefulSet of a pod that asks for reservations, or nil if the pod does not
// ask. The StatefulSet is not read: the pod's own name selects the reservation, so a forged owner gives the
// pod nothing, and Kubernetes deletes a reservation whose owner does not exist.
//
// A pod must ask, because a reservation outlasts its pod: scaling down frees no address.
func keepingStatefulSet(pod *metav1.ObjectMeta) (*metav1.OwnerReference, error) {
	owner := metav1.GetControllerOf(pod)
	switch text, ok := pod.Annotations[wellknown.KeepAddressesAnnotation]; {
	case !ok || text == "false":
		return nil, nil
	case text != "true":
		return nil, refuseAnnotation(pod, wellknown.KeepAddressesAnnotation, "invalid value %q", text).Advise(`write "true" or "false"`)
	case owner == nil || owner.Kind != "StatefulSet":
		return nil, refuseAnnotation(pod, wellknown.KeepAddressesAnnotation, "the pod belongs to no StatefulSet").Advise("remove the annotation")
	}
	return owner, nil
}

// currentUser returns the endpoint that uses a reservation now, or nil. It prefers the one at which the guest
// runs to those that earlier migrations have left.
func currentUser(list []v1alpha1.NetworkEndpoint) (user *v1alpha1.NetworkEndpoint) {
	for i := range list {
		if list[i].DeletionTimestamp != nil {
			continue
		}
		if s := &list[i].Status; s.Connected() && !s.Dormant() {
			return &list[i]
		}
		user = cmp.Or(user, &list[i])
	}
	return user
}

// Addrs returns the addresses without their prefix lengths.
func Addrs(prefixes []netip.Prefix) (list []netip.Addr) {
	for _, p := range prefixes {
		list = append(list, p.Addr())
	}
	return list
}

// SetUsers tells the reservation which endpoints use it. pod is the one that asks for it.
func (res *Reservation) SetUsers(pod *metav1.ObjectMeta, users []v1alpha1.NetworkEndpoint) {
	// An endpoint that a backup has restored has no owner, and no pod uses it.
	owned := slices.DeleteFunc(users, func(e v1alpha1.NetworkEndpoint) bool { return len(e.OwnerReferences) == 0 })
	res.User = currentUser(owned)
	res.overtakesMove = res.mayOvertakeMove(pod, owned)
}

// Further returns the reservation that an interface has if it is not the pod's first in its network. It returns nil
// unless the pod belongs to a StatefulSet, and may have several interfaces there.
func (res *Reservation) Further(pod *metav1.ObjectMeta, a *cniapi.Attachment) *Reservation {
	own := &Reservation{Key: res.Key, Owner: res.Owner, Seed: res.Seed, ofTrunk: res.ofTrunk}
	own.Key.Name = joinName(reservedForSet, pod.Name, cniapi.EndpointName(a.Network, cniapi.CardOf(a.Interface)))
	if res.VM != nil || len(a.Prefixes) > 0 || own.Key == res.Key {
		return nil
	}
	return own
}

// Separate chooses between res and own, its [Reservation.Further]. The pod's first interface in a network keeps res.
// Each further one gets own, and keeps that if the order of the interfaces changes.
func (in *Input) Separate(res, own *Reservation, a *cniapi.Attachment) (*Reservation, error) {
	pod := in.Pod
	wants, err := selections(in.Call, pod)
	if err != nil {
		return nil, err
	}
	first := slices.IndexFunc(wants, func(w cniapi.Selection) bool { return w.Network == a.Network })
	listedLater := first >= 0 && wants[first].Interface != a.Interface
	addedLater := res.User != nil && res.User.Name != a.Endpoint && res.User.OwnerReferences[0].UID == pod.UID
	if own.Stored == nil && !listedLater && !addedLater {
		return res, nil
	}
	// If this interface was the first one in an earlier pod, res has kept the MAC that follows from its name.
	if res.Stored != nil && string(res.Stored.Spec.MAC) == MACOf(in.Cluster, a.Network, pod.Namespace, own.Seed).String() {
		own.Seed = own.Key.Name
	}
	return own, nil
}
