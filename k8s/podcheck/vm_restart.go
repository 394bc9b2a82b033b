// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"cmp"
	"errors"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/records"
	"picot.dev/picot/k8s/cni/request"
	"picot.dev/picot/k8s/source"
)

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
			return !exists || a.ID != card.ID || (a.Record != card.Record && !cniapi.IsVLAN(a.Interface))
		})
		if !slices.ContainsFunc(ports, func(a attached) bool { return a.Record == card.Record }) {
			continue // the missing Network is reported already
		}
		in := &request.Input{
			Call: &cniapi.Request{Pod: cniapi.Pod{Namespace: pod.Namespace}, Network: string(card.Endpoint.Spec.Network), Interface: card.Interface},
			Pod:  next, VM: vm.Next(), Cluster: c.server.ClusterID(), Networks: joinedNetworks{c.o.Source, ports},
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
	own := map[string]*records.Record{}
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
		own[ifname] = a.Record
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
		notSelected := slices.ContainsFunc(j.EndpointProblems(a.Key()), func(p model.Problem) bool { return errors.Is(p.Is, model.ErrNotSelected) })
		if notSelected && string(a.Endpoint.Spec.Network) == network {
			return request.Refuse("the Network %s no longer selects Namespace %s", network, namespace).Advise("ask an administrator to add it to spec.namespaceSelector")
		}
	}
	return nil
}

// checkFree returns an error if the interface r cannot get the planned MAC or one of the addresses, because they are
// another host's.
func (c *checker) checkFree(r *records.Record, planned *cniapi.Attachment, virtual []netip.Addr) error {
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
