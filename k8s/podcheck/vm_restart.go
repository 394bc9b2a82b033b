// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/k8s/cni/records"
	"picot.dev/picot/k8s/cni/request"
	"picot.dev/picot/k8s/source"
)

// nextStart returns the error with which picot would refuse the pod of a VM's next start, as far as the caches tell.
func (c *checker) nextStart(ctx context.Context, vm *request.VM, pod *corev1.Pod, has []attached) error {
	if vm == nil || vm.Machine == nil || len(has) == 0 {
		return nil
	}
	next := &metav1.ObjectMeta{Namespace: pod.Namespace, OwnerReferences: pod.OwnerReferences, Annotations: vm.Machine.TemplateAnnotations,
		Labels: podLabelsFrom(vm, vm.Machine.TemplateLabels, has[0].Endpoint.Spec.PodLabels)}
	delete(next.Labels, request.MigrationLabel)
	var primary []netip.Addr
	// If eth0 is picot's, the Pod's addresses may be those of the guest.
	if !slices.ContainsFunc(has, func(a attached) bool { return a.Interface == request.PrimaryInterface }) {
		primary = request.PrimaryAddresses(pod)
	}
	restarted := vm.Next()
	for _, card := range has {
		now, x := vm.Instance.Interface(card.Interface), restarted.Instance.Interface(card.Interface)
		removed := x.Unplugged || (x.Name == "" && now.Name != "")
		if cniapi.IsVLAN(card.Interface) || removed || x.Definition != now.Definition {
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
		name := definitionName(vm, pod, card.Interface)
		in := &request.Input{Pod: next, VM: restarted, Cluster: c.server.ClusterID(), Networks: joinedNetworks{c.o.Source, ports}}
		err := c.predictCall(ctx, in, pod, name, card, ports, primary)
		if errors.Is(err, cniapi.ErrUnpredictable) {
			continue
		}
		if err != nil && time.Since(c.definitions[name].read) >= vmPoll {
			delete(c.definitions, name) // its owner may be correcting it
		}
		if _, ofAgent := errors.AsType[*request.Refusal](err); ofAgent {
			return err
		} else if err != nil {
			return request.Refuse("%v", err).Advise("correct that before you stop the VM")
		}
	}
	return nil
}

// predictCall returns the error with which the next pod of a VM would not get the interface card from the named
// definition. It completes in, which describes that pod. pod is the present one, and primary lists the addresses of eth0.
func (c *checker) predictCall(ctx context.Context, in *request.Input, pod *corev1.Pod, name types.NamespacedName, card attached, ports []attached, primary []netip.Addr) error {
	selection := &multus.Selection{NamespacedName: name}
	if card.Interface != request.PrimaryInterface { // KubeVirt passes the MAC to Multus only for a further network
		selection.MAC = in.VM.Instance.Interface(card.Interface).RequestedMAC
	}
	call, chain := c.nextCall(ctx, selection, card, ports)
	if chain != nil && chain.Isolated {
		// Without the labels, the checker cannot tell whether the Network isolates the VM.
		in.NamespaceLabels, chain.Isolated = c.namespaceLabelsOf(ctx, pod)
	}
	in.Chain = chain
	all, complete, err := c.server.Predict(call, card.Interface, primary, func(r *cniapi.Request, dhcp bool) ([]cniapi.Attachment, error) {
		r.Pod.Namespace = pod.Namespace
		in.Call = r
		in.DHCP = dhcp
		return c.predict(in, ports)
	})
	// An address that is not chosen yet may be the next hop that the VM asks to be.
	decidable := complete || in.Pod.Annotations[wellknown.NextHopForAnnotation] == ""
	if err == nil && decidable && len(all) > 0 && all[0].Assigned {
		err = c.checkAssigned(in, &all[0], card.Record)
	}
	return err
}

// definitionName returns the NetworkAttachmentDefinition of an interface in a VM's pod, or the zero value.
func definitionName(vm *request.VM, pod *corev1.Pod, ifname string) types.NamespacedName {
	namespace := pod.Namespace
	if ifname == request.PrimaryInterface {
		namespace = "" // see multus.DefaultDefinition
	}
	return cmp.Or(multus.Definitions(namespace, vm.Instance.Interface(ifname).Definition)...)
}

// nextCall returns how the plugin is called for an interface at a VM's next start, and the plugins behind it. If the
// agent cannot read the selected definition, it assumes the simplest configuration that results in these ports.
func (c *checker) nextCall(ctx context.Context, s *multus.Selection, card attached, ports []attached) (multus.Invocation, *request.Chain) {
	if s.Name != "" {
		if d := c.definitionOf(ctx, s.NamespacedName).stored; d != nil {
			if call, ok := d.Invocation(s); ok {
				return call, &request.Chain{Definition: s.NamespacedName, Chain: d.Chain(s)}
			}
		}
	}
	var trunk []cniapi.VLAN
	for _, a := range ports {
		if _, id := cniapi.SplitVLAN(a.Interface); id != 0 {
			trunk = append(trunk, cniapi.VLAN{ID: id, Network: string(a.Endpoint.Spec.Network)})
		}
	}
	return plainInvocation(string(card.Endpoint.Spec.Network), trunk), nil
}

// checkAssigned checks the addresses that are requested from an IPAM plugin for the interface with the record r.
func (c *checker) checkAssigned(in *request.Input, a *cniapi.Attachment, r *records.Record) error {
	err := in.Admit(in.Identities[a.Interface].Reservation, a, a)
	if err != nil || string(r.Endpoint.Spec.Network) != a.Network {
		return err
	}
	return c.checkFree(r, a, nil)
}

// predict decides about an interface of a stopped VM. ports holds the records of that interface and of its VLANs.
func (c *checker) predict(in *request.Input, ports []attached) ([]cniapi.Attachment, error) {
	all, _, err := in.Interfaces()
	if err != nil {
		return nil, err
	}
	in.Identities = map[string]request.Identity{}
	own := map[string]*records.Record{}
	for _, a := range all {
		res, err := in.ReservationOf(&a)
		if err != nil {
			return nil, err
		}
		mac := request.MACOf(in.Cluster, a.Network, in.Pod.Namespace, res.Seed).String()
		// An edited definition can name a Network in which the VM has no record.
		if i := slices.IndexFunc(ports, func(p attached) bool { return string(p.Endpoint.Spec.Network) == a.Network }); i >= 0 {
			r := ports[i].Record
			own[a.Interface] = r
			res.Seed = r.Endpoint.Spec.Reservation
			res.Stored = &r.Endpoint
			mac = string(r.Endpoint.Spec.MAC)
		}
		in.Identities[a.Interface] = request.Identity{Reservation: res, MAC: mac}
	}
	all, err = request.Decide(in)
	for _, a := range all {
		if r := own[a.Interface]; r != nil {
			virtual, _ := request.VirtualAddresses(in.Pod, a.Network, c.o.Source.Network) // Decide has checked them
			err = cmp.Or(err, c.checkFree(r, &a, virtual))
		}
	}
	return all, err
}

// joinedNetworks is the cache, for the next pod of a workload that has these interfaces. The checker does not
// watch Namespaces, so the problems of the present endpoints tell whether a Network still selects theirs.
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
