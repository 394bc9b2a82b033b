// SPDX-License-Identifier: Apache-2.0

package request

import (
	"cmp"
	"fmt"
	"net"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
)

// KubeVirt replaces Multus' annotation, so a VM asks for addresses, routes and the like in picot.dev/networks. Its pods
// have that annotation as it was at the VM's start. picot reads the VM itself first, because a hot-plugged interface
// is newer than that.

// RestartVM is the remedy for a request that only a new pod of the VM can meet.
const RestartVM = "restart the VM"

// Annotations returns the annotations that the VM has for its next pod, and where its owner writes them.
func (vm *VM) Annotations() (all map[string]string, place string) {
	if vm.Machine == nil {
		return vm.Instance.Annotations, "metadata of the VirtualMachineInstance"
	}
	return vm.Machine.TemplateAnnotations, "spec.template.metadata of the VirtualMachine"
}

// Requests returns the entries of picot.dev/networks that the VM has now. The pod's annotation counts only if the VM
// never had one, or has an invalid one: an invalid edit must not keep a running VM from migrating.
func (vm *VM) Requests(pod *metav1.ObjectMeta) ([]cniapi.Selection, error) {
	all, place := vm.Annotations()
	text, present := all[wellknown.NetworksAnnotation]
	now, invalid := cniapi.ParseVMRequests(text)
	_, hadOne := vm.Instance.Annotations[wellknown.NetworksAnnotation]
	if (present || hadOne) && invalid == nil {
		return now, nil
	}
	atStart, err := cniapi.ParseVMRequests(pod.Annotations[wellknown.NetworksAnnotation])
	if err != nil {
		return nil, Refuse("annotation %s in %s: %v", wellknown.NetworksAnnotation, place, cmp.Or(invalid, err))
	}
	return atStart, nil
}

// Selects reports whether an entry is meant for the pod's interface ifname in a Network.
func (vm *VM) Selects(w *cniapi.Selection, network, ifname string) bool {
	inNetwork := w.Network == network || (w.Network == "" && !cniapi.IsVLAN(ifname))
	card := cniapi.CardOf(ifname)
	return inNetwork && (w.Interface == "" || w.Interface == card || vm.Instance.Interface(card).Name == w.Interface)
}

// entryFor returns the entry of a list that is meant for an interface, or the zero value if there is none.
func (vm *VM) entryFor(list []cniapi.Selection, network, ifname string) (found cniapi.Selection, err error) {
	for _, w := range list {
		switch {
		case !vm.Selects(&w, network, ifname):
		case found.Network != "" || found.Interface != "":
			return found, fmt.Errorf("the entries for %s and for %s select the same interface: merge them", found.Target(), w.Target())
		case w.Interface == "" && (w.MAC != "" || len(w.IPs) > 0) && vm.sharesDefinition(ifname):
			return found, fmt.Errorf(`the VM has several interfaces in Network %s: add "interface" with the name of one`, network)
		default:
			found = w
		}
	}
	return found, nil
}

// requestFor returns the VM's entry for an interface in a Network, or the zero value if there is none.
func (vm *VM) requestFor(pod *metav1.ObjectMeta, network, ifname string) (none cniapi.Selection, err error) {
	list, err := vm.Requests(pod)
	if err != nil {
		return none, err
	}
	w, err := vm.entryFor(list, network, ifname)
	if err != nil {
		_, place := vm.Annotations()
		return none, Refuse("annotation %s in %s: %v", wellknown.NetworksAnnotation, place, err)
	}
	return w, nil
}

// sharesDefinition reports whether another interface of the VM has the NetworkAttachmentDefinition of ifname.
func (vm *VM) sharesDefinition(ifname string) bool {
	own := vm.Instance.Interface(cniapi.CardOf(ifname))
	return own.Name != "" && slices.ContainsFunc(vm.Instance.Interfaces, func(n multus.VMInterface) bool {
		return n.Name != own.Name && n.Definition == own.Definition
	})
}

// withMACAddress returns the request with the macAddress of the VM's interface, which KubeVirt does not pass to Multus
// for a pod's first network. It does not change r, and vm may be nil.
func (vm *VM) withMACAddress(r *cniapi.Request) *cniapi.Request {
	if vm == nil || r.MAC != "" {
		return r
	}
	completed := *r
	completed.MAC = vm.Instance.Interface(r.Interface).RequestedMAC
	return &completed
}

// selectionsOf is like selections, and adds the requests of the pod's VM, which may be nil.
func selectionsOf(r *cniapi.Request, pod *metav1.ObjectMeta, vm *VM) ([]cniapi.Selection, error) {
	if vm != nil && r.Network == "" && vm.Instance.Networks > 0 {
		// picot runs behind the cluster's own plugin, where it would add interfaces that the guest does not get.
		return nil, nil
	}
	list, err := selections(r, pod)
	if err != nil || vm == nil || r.Network == "" {
		return list, err
	}
	w, err := vm.requestFor(pod, r.Network, r.Interface)
	if err != nil {
		return nil, err
	}
	if w.MAC != "" && r.MAC != "" && !sameMAC(w.MAC, r.MAC) {
		_, place := vm.Annotations()
		return nil, Refuse("annotation %s in %s asks for the MAC %s, but the interface has the macAddress %s", wellknown.NetworksAnnotation, place, w.MAC, r.MAC).
			Advise("remove one of the two")
	}
	w.Network = r.Network
	w.Interface = r.Interface
	w.MAC = cmp.Or(w.MAC, r.MAC)
	w.Bandwidth = cmp.Or(w.Bandwidth, r.Bandwidth)
	if len(w.IPs) == 0 {
		w.IPs = r.Addresses
	}
	return []cniapi.Selection{w}, nil
}

func sameMAC(a, b string) bool {
	x, _ := net.ParseMAC(a)
	y, _ := net.ParseMAC(b)
	return slices.Equal(x, y)
}

// Migrates reports whether the running instance of the reservation's VM has an endpoint in a Network. res may be nil.
func (res *Reservation) Migrates(network string) bool {
	if res == nil || res.VM == nil || res.User == nil {
		return false
	}
	return res.User.Spec.InstanceID == string(res.VM.InstanceUID) && string(res.User.Spec.Network) == network
}
