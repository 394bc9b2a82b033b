// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/k8s/cni/request"
	"picot.dev/picot/k8s/source"
)

// checkVM returns the findings of a VM's pod: those in "found", and the VM's requests that have no effect. A restart
// would leave the VM stopped if picot refuses its next pod, so no remedy advises one then.
func (c *checker) checkVM(ctx context.Context, vm *request.VM, pod *corev1.Pod, has []attached, found finding.List) finding.List {
	if len(has) == 0 {
		if len(found) > 0 || !hasSandbox(pod) { // its owner may be correcting a refused request
			c.pollVM(ctx, pod)
		}
		return found
	}
	networks := map[string]*model.Network{}
	var rules []labelRule
	for _, a := range has {
		if n, ok := c.o.Source.Network(string(a.Endpoint.Spec.Network)); ok {
			networks[a.Interface] = &n
			rules = append(rules, labelRules(&n, c.o.Source.PoliciesOf(n.Name), pod.Namespace)...)
		}
	}
	labels := maps.Collect(profileOf(pod).Labels())
	for _, d := range slices.Concat(strayLabels(vm, rules, labels, has[0].Endpoint.Spec.PodLabels), unleased(vm, has, networks)) {
		found = append(found, requestIgnored(pod, d.cause, d.remedy))
	}
	if err := c.nextStart(vm, pod, has); err != nil {
		for i := range found {
			found[i].Remedy = strings.ReplaceAll(found[i].Remedy, request.RestartVM, "correct what would keep the VM from starting: "+err.Error())
		}
		refusal := request.RefusalOf(err)
		found = append(found, requestIgnored(pod, "the VM would not start again: "+refusal.Cause, cmp.Or(refusal.Remedy, "correct the VM's template")))
	}
	if len(rules) > 0 || len(found) > 0 {
		c.pollVM(ctx, pod)
	}
	return found
}

// nextStart returns the error with which picot would refuse the pod of a VM's next start, as far as the caches tell.
func (c *checker) nextStart(vm *request.VM, pod *corev1.Pod, has []attached) error {
	if vm.Machine == nil {
		return nil
	}
	next := &metav1.ObjectMeta{Namespace: pod.Namespace, OwnerReferences: pod.OwnerReferences, Annotations: vm.Machine.TemplateAnnotations,
		Labels: podLabelsFrom(vm, vm.Machine.TemplateLabels, has[0].Endpoint.Spec.PodLabels)}
	delete(next.Labels, request.MigrationLabel)
	for _, card := range has {
		x := vm.Machine.Interface(card.Interface)
		if cniapi.IsVLAN(card.Interface) || x.Unplugged || (len(vm.Machine.Interfaces) > 0 && x.Definition != vm.Instance.Interface(card.Interface).Definition) {
			continue // the next pod does not have this interface
		}
		// ports holds the interface and its VLANs.
		ports := slices.DeleteFunc(slices.Clone(has), func(a attached) bool {
			_, exists := c.o.Source.Network(string(a.Endpoint.Spec.Network))
			return !exists || a.ID != card.ID || (a.record != card.record && !cniapi.IsVLAN(a.Interface))
		})
		if !slices.ContainsFunc(ports, func(a attached) bool { return a.record == card.record }) {
			continue // the missing Network is reported already
		}
		in := &request.Input{
			Call: &cniapi.Request{Pod: cniapi.Pod{Namespace: pod.Namespace}, Network: string(card.Endpoint.Spec.Network), Interface: card.Interface},
			Pod:  next, VM: vm.Next(), Cluster: c.cluster(), Networks: joinedNetworks{c.o.Source, ports},
		}
		if err := c.predict(in, ports); err != nil {
			return err
		}
	}
	return nil
}

// predict decides about an interface of a stopped VM. ports holds the records of that interface and of its VLANs.
func (c *checker) predict(in *request.Input, ports []attached) error {
	in.Identities = map[string]request.Identity{}
	own := map[string]*record{}
	for _, a := range ports {
		ifname := a.Interface
		if _, id := cniapi.SplitVLAN(ifname); id != 0 {
			in.Call.Trunk = append(in.Call.Trunk, cniapi.VLAN{ID: id, Network: string(a.Endpoint.Spec.Network)})
			ifname = cniapi.VLANInterface(in.Call.Interface, id)
		}
		res, err := in.ReservationOf(&cniapi.Attachment{Network: string(a.Endpoint.Spec.Network), Interface: ifname})
		if err != nil {
			return err
		}
		res.Seed = a.Endpoint.Spec.Reservation
		res.Stored = &a.Endpoint
		in.Identities[ifname] = request.Identity{Reservation: res, MAC: string(a.Endpoint.Spec.MAC)}
		own[ifname] = a.record
	}
	all, err := request.Decide(in)
	for _, a := range all {
		virtual, _ := request.VirtualAddresses(in.Pod, a.Network, c.o.Source.Network) // Decide has checked them
		err = cmp.Or(err, c.checkFree(own[a.Interface], &a, virtual))
	}
	return err
}

// joinedNetworks is the cache, for the next pod of a workload that has these interfaces. The checker reads no
// Namespaces, so the problems of the present endpoints tell whether a Network still selects theirs.
type joinedNetworks struct {
	*source.Source
	has []attached
}

// CheckNamespace implements [request.Networks].
func (j joinedNetworks) CheckNamespace(network, namespace string, _ map[string]string) error {
	for _, a := range j.has {
		notSelected := slices.ContainsFunc(j.EndpointProblems(a.key()), func(p model.Problem) bool { return errors.Is(p.Is, model.ErrNotSelected) })
		if notSelected && string(a.Endpoint.Spec.Network) == network {
			return request.Refuse("the Network %s no longer selects Namespace %s", network, namespace).Advise("ask an administrator to add it to spec.namespaceSelector")
		}
	}
	return nil
}

// checkFree returns an error if the interface r cannot get the planned MAC or one of the addresses, because they are
// another host's.
func (c *checker) checkFree(r *record, planned *cniapi.Attachment, virtual []netip.Addr) error {
	own := r.Endpoint.Spec
	taken := func(k model.Key, shared bool) bool {
		b, _, ok := c.o.Source.Stored(k)
		sameNamespace := b.Endpoint.Namespace == r.Endpoint.Namespace
		mayUse := sameNamespace && ((shared && b.Virtual) || b.Reservation == own.Reservation || b.Endpoint.Name == own.Reservation)
		return ok && b.Static && !mayUse
	}
	mac, _ := packet.ParseMAC(planned.MAC)
	if planned.MAC != string(own.MAC) && taken(model.MACKey(planned.Network, mac), false) {
		return request.RetryLater("MAC %s is already used in Network %s", mac, planned.Network).Advise("ask for another one")
	}
	for _, ip := range slices.Concat(request.Addrs(planned.Addresses), virtual) {
		has := slices.Contains(slices.Concat(own.Addresses, own.VirtualAddresses), v1alpha1.IPAddress(ip.String()))
		if !has && taken(model.AddrKey(planned.Network, ip), slices.Contains(virtual, ip)) {
			return request.RetryLater("address %s is already used in Network %s", ip, planned.Network).Advise("ask for another one")
		}
	}
	return nil
}

// absentFromVM is like absent, for the pod of a VM.
func (c *checker) absentFromVM(ctx context.Context, vm *request.VM, pod *corev1.Pod, has []attached) (found []defect) {
	_, place := vm.Annotations()
	now, _ := vm.Requests(&pod.ObjectMeta) // ignoredByVM reports an invalid annotation
	for _, w := range now {
		i := slices.IndexFunc(has, func(a attached) bool { return vm.Selects(&w, string(a.Endpoint.Spec.Network), a.Interface) })
		if i < 0 {
			if !c.awaits(ctx, vm, pod, has, &w) {
				found = append(found, defect{missing: true,
					cause:  fmt.Sprintf("annotation %s in %s has an entry for an %s, but the VM has no such interface of picot", wellknown.NetworksAnnotation, place, w.Target()),
					remedy: `set "interface" to a name in the VM's spec.networks, or "name" to that interface's Network` + describeInterfaces(vm, has)})
			}
			continue
		}
		e, target := &has[i].Endpoint.Spec, w.Target()
		w.Network = string(e.Network)
		if !satisfies(e, &w) {
			found = append(found, defect{missing: true, remedy: request.RestartVM, cause: fmt.Sprintf(
				"%s has another MAC or address than the annotation %s in %s asks for", target, wellknown.NetworksAnnotation, place)})
		}
	}
	return found
}

// awaits reports whether an entry selects an interface that is being hot-plugged: the instance has it, but the pod
// does not yet.
func (c *checker) awaits(ctx context.Context, vm *request.VM, pod *corev1.Pod, has []attached, w *cniapi.Selection) bool {
	return vm != nil && slices.ContainsFunc(vm.Instance.Interfaces, func(n multus.VMInterface) bool {
		if cmp.Or(w.Interface, n.Name) != n.Name || slices.ContainsFunc(has, func(a attached) bool { return n.InPodAs(a.Interface) }) {
			return false
		}
		for _, name := range multus.Definitions(pod.Namespace, n.Definition) {
			networks := c.networksOf(ctx, name)
			return len(networks) > 0 && (w.Network == "" || slices.Contains(networks, w.Network))
		}
		return false
	})
}

// describeInterfaces lists the VM's interfaces of picot for a message, such as " (it has lan in red)".
func describeInterfaces(vm *request.VM, has []attached) string {
	var list []string
	for _, n := range vm.Instance.Interfaces {
		if i := slices.IndexFunc(has, func(a attached) bool { return n.InPodAs(a.Interface) }); i >= 0 {
			list = append(list, n.Name+" in "+string(has[i].Endpoint.Spec.Network))
		}
	}
	if len(list) == 0 {
		return ""
	}
	return " (it has " + strings.Join(list, ", ") + ")"
}
