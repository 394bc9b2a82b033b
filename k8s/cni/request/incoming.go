// SPDX-License-Identifier: Apache-2.0

package request

import (
	"slices"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
)

// origin tells from where a live migration brings an interface of a VM.
type origin int

const (
	// fromPicot also covers an interface that no migration brings: that of a starting VM, and a hot-plugged one.
	fromPicot origin = iota
	// fromOtherPlugin means that the running guest has the interface in the network of another CNI plugin.
	fromOtherPlugin
	// fromOtherInstance means that the guest runs as another VirtualMachineInstance, for example in another namespace.
	// KubeVirt's objects then do not show the guest's MAC.
	fromOtherInstance
)

// originOf returns the origin of the reservation's interface in a pod. The argument parts is the result of partsOf.
func (res *Reservation) originOf(pod *metav1.ObjectMeta, parts []part) origin {
	if pod.Labels[MigrationLabel] == "" {
		return fromPicot
	}
	sources := slices.DeleteFunc(slices.Clone(parts), func(p part) bool { return !p.hasHadGuest() })
	if slices.ContainsFunc(sources, func(p part) bool { return p.iface == res.Interface }) {
		return fromPicot
	}
	instance := res.VM.Instance
	if instance.Interface(res.Interface).MAC != "" {
		return fromOtherPlugin
	}
	hasMAC := slices.ContainsFunc(instance.Interfaces, func(x multus.VMInterface) bool { return x.MAC != "" })
	inOtherPod := slices.ContainsFunc(sources, func(p part) bool { return !cniapi.IsEndpointOf(p.Name, pod.Name) })
	if instance.Running || hasMAC || inOtherPod {
		return fromPicot // the guest runs without this interface, so the migration hot-plugs it
	}
	return fromOtherInstance
}

// hasHadGuest reports whether p is an endpoint that can be the source of a migration. The target of a cancelled
// migration from another CNI plugin cannot, and it may still exist when the next attempt begins.
func (p part) hasHadGuest() bool {
	return p.Spec.ReservedFor == "" && (!p.Spec.IncomingMigration || p.Status.GuestArrived)
}

// mayOvertakeMove reports whether a pod is the target of a migration that may begin before the previous one is stored.
// The guest then runs at an endpoint whose status still shows it as dormant, because its node is cut off from the API
// server. The argument "users" lists the endpoints that use the reservation.
func (res *Reservation) mayOvertakeMove(pod *metav1.ObjectMeta, users []v1alpha1.NetworkEndpoint) bool {
	if res.VM == nil || pod.Labels[MigrationLabel] == "" {
		return false
	}
	var dormant, active bool
	for i := range users {
		e := &users[i]
		if e.DeletionTimestamp != nil || e.Spec.InstanceID != string(res.VM.InstanceUID) || cniapi.IsEndpointOf(e.Name, pod.Name) {
			continue
		}
		if c := meta.FindStatusCondition(e.Status.Conditions, v1alpha1.ConditionReady); c != nil && c.Reason == v1alpha1.ReasonStandby {
			return true
		}
		dormant = dormant || e.Status.Dormant()
		active = active || !e.Status.Dormant()
	}
	return dormant && !active
}

// AwaitsGuest reports whether the interface's new endpoint must stay dormant until its guest arrives, even if no other
// endpoint owns the MAC. With the binding masquerade, the guest's announcement would never reach the port.
func (res *Reservation) AwaitsGuest() bool {
	return (res.origin == fromOtherPlugin || res.overtakesMove) && !res.VM.Instance.Interface(res.Interface).Masquerade
}

// OutdatesLease reports whether a running guest moves into the Network n, and needs another lease there. A guest from
// another CNI plugin can still renew its lease with the LAN's server.
func (res *Reservation) OutdatesLease(n *model.Network) bool {
	keeps := res.origin == fromOtherPlugin && lanServes(n)
	return res.former.running && res.User == nil && !keeps
}

// checkGuestMAC returns an error if port security would cut a guest off after its migration, because the interface w
// would not get the MAC that the guest uses. The target's pod then does not start, and the VM stays where it runs. res
// may be nil.
func (in *Input) checkGuestMAC(res *Reservation, w *cniapi.Selection) error {
	if res == nil || res.origin == fromPicot || cniapi.IsVLAN(w.Interface) {
		return nil
	}
	n, _ := in.Networks.Network(w.Network)
	x := res.VM.Instance.Interface(res.Interface)
	if x.Masquerade || !n.RightsOf(in.Pod.Namespace, in.Pod.Labels).PortSecurity.Enforced() {
		return nil
	}
	switch {
	case res.origin == fromOtherInstance && w.MAC == "":
		return Refuse("the VM would lose Network %s by this migration, because the guest's MAC on interface %s is not known", n.Name, x.Name).
			Advise("set macAddress of that interface in the target VM to the MAC that the guest uses")
	case res.origin == fromOtherPlugin && w.MAC != "" && !sameMAC(w.MAC, x.MAC):
		return Refuse("the VM would lose Network %s by this migration, because it asks for the MAC %s on interface %s, but its guest uses %s", n.Name, w.MAC, x.Name, x.MAC).
			Advise("remove the request, or restart the VM instead")
	}
	return nil
}

// checkGuestAddress returns an error if port security would drop all packets of a guest from another CNI plugin,
// because the endpoint for the attachment a would get no address. res may be nil.
func (in *Input) checkGuestAddress(res *Reservation, a *cniapi.Attachment) error {
	if res == nil || res.origin != fromOtherPlugin || !res.AwaitsGuest() || cniapi.IsVLAN(a.Interface) {
		return nil
	}
	n, _ := in.Networks.Network(a.Network)
	if n.RightsOf(in.Pod.Namespace, in.Pod.Labels).PortSecurity != model.SecurityMACAndIP {
		return nil
	}
	virtual, err := VirtualAddresses(in.Pod, a.Network, in.Networks.Network)
	if err != nil {
		return err
	}
	// A guest that the LAN serves keeps its lease, whatever picot allocates.
	if len(a.Addresses) > 0 || len(virtual) > 0 || (!lanServes(&n) && in.pool(&n, a).Chooses()) {
		return nil
	}
	return Refuse("the VM would lose Network %s by this migration, because interface %s gets no address there, and port security MACAndIP blocks the guest's own addresses", n.Name, res.VM.Instance.Interface(res.Interface).Name).
		Advise("ask an administrator for portSecurity: MAC")
}

// CheckMigrationTarget returns an error if a VM would lose a Network's LAN by migrating to this node. The target's pod
// then does not start, and the VM stays where it runs.
func (in *Input) CheckMigrationTarget(network string) error {
	for _, f := range in.Findings.WithCode(finding.ExternalPortUnusable) {
		if f.Object.Kind == v1alpha1.KindNetwork && f.Object.Name == network {
			return RetryLater("the VM would lose the LAN of Network %s by this migration: %s", network, f.Cause).Advise("%s", f.Remedy)
		}
	}
	return nil
}
