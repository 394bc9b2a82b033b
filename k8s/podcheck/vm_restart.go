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
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/k8s/cni/records"
	"picot.dev/picot/k8s/cni/request"
	"picot.dev/picot/k8s/source"
)

// nextStart returns the error with which picot would refuse the pod of a VM's next start, as far as the caches tell.
func (c *checker) nextStart(ctx context.Context, vm *request.VM, pod *corev1.Pod, has []attached) error {
	if vm.Machine == nil {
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
		name := definitionName(vm, pod, card.Interface)
		call := c.nextCall(ctx, name, card, ports)
		err := c.server.Predict(call, card.Interface, primary, func(r *cniapi.Request, dhcp bool) ([]cniapi.Attachment, error) {
			r.Pod.Namespace = pod.Namespace
			return c.predict(&request.Input{
				Call: r, DHCP: dhcp, Pod: next, VM: vm.Next(), Cluster: c.server.ClusterID(), Networks: joinedNetworks{c.o.Source, ports},
			}, ports)
		})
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

// definitionName returns the NetworkAttachmentDefinition of an interface in a VM's pod, or the zero value.
func definitionName(vm *request.VM, pod *corev1.Pod, ifname string) types.NamespacedName {
	namespace := pod.Namespace
	if ifname == request.PrimaryInterface {
		namespace = "" // see multus.DefaultDefinition
	}
	return cmp.Or(multus.Definitions(namespace, vm.Instance.Interface(ifname).Definition)...)
}

// nextCall returns how the plugin is called for an interface at a VM's next start. If the agent cannot read the
// configuration in the named definition, it assumes the simplest one that results in these ports.
func (c *checker) nextCall(ctx context.Context, name types.NamespacedName, card attached, ports []attached) multus.Invocation {
	if name.Name != "" {
		if d := c.definitionOf(ctx, name); len(d.networks) > 0 && d.call.Config != nil {
			return d.call
		}
	}
	var trunk []cniapi.VLAN
	for _, a := range ports {
		if _, id := cniapi.SplitVLAN(a.Interface); id != 0 {
			trunk = append(trunk, cniapi.VLAN{ID: id, Network: string(a.Endpoint.Spec.Network)})
		}
	}
	return plainInvocation(string(card.Endpoint.Spec.Network), trunk)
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
