// SPDX-License-Identifier: Apache-2.0

package request

import (
	"cmp"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
)

// A MAC belongs to an interface of a VM, and an address to that interface in one network. So a VM has one
// reservation for each interface, which names it in spec.interface. An interface that moves to another network
// gets a second reservation with the same MAC. The first one stays for a migration that fails, until the controller
// deletes it (k8s/controller). A trunk has one reservation in each of its networks, and all name the same interface.

// MigrationLabel is on each pod that KubeVirt has made as the target of a migration.
const MigrationLabel = "kubevirt.io/migrationJobUID"

// formerMAC is the MAC that an interface has in another network. It is zero if there is none.
type formerMAC struct {
	mac         string
	reservation string // the reservation that stores the MAC, or "" if that network is not picot's
	running     bool   // true if a running guest has the MAC
}

// part is a reservation of a VM, or an endpoint of its running instance.
type part struct {
	*v1alpha1.NetworkEndpoint
	// iface is the [multus.VMInterface.ID] of the part's interface, or "" if that is unknown.
	iface string
}

func (p part) reservation() string { return cmp.Or(p.Spec.Reservation, p.Name) }

// interfaceID returns the [multus.VMInterface.ID] of an interface of a VM's pod. It returns "" if the VM's spec
// has no such interface of Multus. KubeVirt can add the cluster's network to an instance by itself, so the
// reservation of that must not depend on the spec of the VirtualMachine.
func (vm *VM) interfaceID(ifname string) string {
	ifname = cniapi.CardOf(ifname)
	if multus.IsInterfaceID(ifname) {
		return ifname
	}
	if x := vm.Instance.Interface(ifname); x.Definition != "" {
		return x.ID
	}
	return ""
}

// NeedsIdentify reports whether the name of the reservation depends on the other endpoints of its VM.
func (res *Reservation) NeedsIdentify(pod *metav1.ObjectMeta) bool {
	return res.VM != nil && (res.Interface != "" || pod.Labels[MigrationLabel] != "")
}

// Identify makes res the reservation of one interface of its VM, and changes its name and seed if another interface
// has them. The list has the endpoints of the VM's running instance, followed by the reservations that the VM owns.
func (res *Reservation) Identify(cluster string, pod *metav1.ObjectMeta, a *cniapi.Attachment, list []v1alpha1.NetworkEndpoint) {
	parts := res.VM.partsOf(list, pod, a)
	if res.Interface == "" {
		res.followSource(parts, a)
		return
	}
	res.choose(parts, cluster, a.Network)
	res.origin = res.originOf(pod, parts)
	switch {
	case cniapi.IsVLAN(a.Interface):
		res.former = formerMAC{} // a VLAN has the MAC of its card
	case res.origin == fromOtherPlugin:
		res.former = formerMAC{mac: res.VM.Instance.Interface(res.Interface).MAC, running: true}
	}
}

// partsOf returns the endpoints and reservations of a VM with their interfaces. a is the pod's new interface.
func (vm *VM) partsOf(list []v1alpha1.NetworkEndpoint, pod *metav1.ObjectMeta, a *cniapi.Attachment) (parts []part) {
	for i := range list {
		e := &list[i]
		if e.Spec.ReservedFor != "" {
			parts = append(parts, part{e, e.Spec.Interface})
			continue
		}
		if e.Spec.Reservation == "" || len(e.OwnerReferences) == 0 || e.DeletionTimestamp != nil {
			continue
		}
		ifname := ifnameOf(e.Name)
		iface := vm.interfaceID(ifname)
		if e.Name != a.Endpoint && cniapi.IsEndpointOf(e.Name, pod.Name) {
			iface = cmp.Or(iface, ifname) // it is unknown, but it cannot be the new one
		}
		parts = append(parts, part{e, iface})
	}
	return parts
}

// ifnameOf returns the part of an endpoint's name that stands for the pod's interface.
func ifnameOf(endpoint string) string { return endpoint[strings.LastIndexByte(endpoint, '.')+1:] }

// followSource gives a migration's target the reservation that its source uses for an interface that is not one of
// Multus. The usual name is another one if the instance has lost or gained its VirtualMachine since it started.
func (res *Reservation) followSource(parts []part, a *cniapi.Attachment) {
	for _, p := range parts {
		if p.Spec.ReservedFor == "" && string(p.Spec.Network) == a.Network && ifnameOf(p.Name) == ifnameOf(a.Endpoint) {
			res.Key.Name = p.reservation()
			res.Seed = res.Key.Name
			return
		}
	}
}

// namesIn returns the names that the reservation of a VM's interface can have in a network. The short one is for
// the VM's first interface there.
func (res *Reservation) namesIn(network string) [2]string {
	return [2]string{joinName(res.prefix, res.VM.Name, network), joinName(res.prefix, res.VM.Name, network+"."+res.Interface)}
}

// choose sets the name, the seed and the field former of an interface's reservation. Endpoints come before
// reservations in parts, because a running guest cannot change its MAC.
func (res *Reservation) choose(parts []part, cluster, network string) {
	own := res.namesIn(network)[1]
	isOther := func(p part) bool { return p.iface != "" && p.iface != res.Interface }
	if i := slices.IndexFunc(parts, func(p part) bool { return p.iface == res.Interface && string(p.Spec.Network) == network }); i >= 0 {
		res.Key.Name = parts[i].reservation()
	} else if name := res.VM.abandonedIn(network, parts); res.ofTrunk && name != "" {
		res.Key.Name = name
		res.takenOver = true
	} else if slices.ContainsFunc(parts, func(p part) bool { return isOther(p) && p.reservation() == res.Key.Name }) {
		res.Key.Name = own
	}
	res.Seed = res.Key.Name
	// An interface that has left this network has taken the MAC of the short name with it.
	mac := MACOf(cluster, network, res.Key.Namespace, res.Seed).String()
	if slices.ContainsFunc(parts, func(p part) bool { return isOther(p) && string(p.Spec.MAC) == mac }) {
		res.Seed = own
	}
	if i := slices.IndexFunc(parts, func(p part) bool { return p.iface == res.Interface && string(p.Spec.Network) != network }); i >= 0 {
		res.former = formerMAC{string(parts[i].Spec.MAC), parts[i].reservation(), parts[i].Spec.ReservedFor == ""}
	}
}

// abandonedIn returns the name of an unused reservation in a network whose interface the VM no longer has, or "". With
// it, a VM keeps its addresses when one trunk replaces several interfaces.
func (vm *VM) abandonedIn(network string, parts []part) string {
	for _, p := range parts {
		x := vm.Instance.Interface(p.iface)
		removed := p.iface != "" && (x.ID == "" || x.Unplugged)
		used := slices.ContainsFunc(parts, func(user part) bool { return user.Spec.Reservation == p.Name })
		if p.Spec.ReservedFor != "" && string(p.Spec.Network) == network && removed && !used {
			return p.Name
		}
	}
	return ""
}

// InheritedMAC returns the MAC that an interface brings from another network, or "" if it brings none.
func (res *Reservation) InheritedMAC() string {
	if res == nil || res.User != nil || (res.Stored != nil && !res.takenOver && !res.former.running) {
		return ""
	}
	return res.former.mac
}

// checkMACRights is like checkChosenMAC, but also knows the MAC that an interface brings from another network. A pod
// that may not choose its MAC in n can bring only one that picot has chosen, or it could choose one elsewhere.
func (in *Input) checkMACRights(n *model.Network, res *Reservation, a *cniapi.Attachment) error {
	mac := res.InheritedMAC()
	if mac == "" || mac != a.MAC {
		return in.checkChosenMAC(n, res, a)
	}
	remedy := "restart the VM to get another MAC"
	if res.former.reservation != "" {
		remedy = "stop the VM and delete NetworkEndpoint " + res.former.reservation + " to get another MAC"
	}
	if mac == n.Gateway.MAC.String() {
		return RetryLater("the VM's interface has the MAC %s of the gateway of Network %s", mac, n.Name).Advise("%s", remedy)
	}
	if n.RightsOf(in.Pod.Namespace, in.Pod.Labels).ChooseMAC != model.ChooseNone || mac == string(res.held().MAC) || in.isDerived(res, mac) {
		return nil
	}
	return RetryLater("Network %s does not let this VM bring the MAC %s from another network", n.Name, mac).
		Advise("ask an administrator for chooseMAC in the Network's spec.grants, or %s", remedy)
}

// isDerived reports whether picot would choose a MAC for the VM's interface in any network.
func (in *Input) isDerived(res *Reservation, mac string) bool {
	for _, origin := range in.Networks.NetworkNames() {
		for _, seed := range res.namesIn(origin) {
			if mac == MACOf(in.Cluster, origin, res.Key.Namespace, seed).String() {
				return true
			}
		}
	}
	return false
}
