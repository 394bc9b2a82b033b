// SPDX-License-Identifier: Apache-2.0

package request

import (
	"cmp"
	"net/netip"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/hostroutes"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/k8s/ipam"
	"picot.dev/picot/k8s/resolve"
)

// Networks is a read-only view of the agent's cache. source.Source implements it, and describes the methods.
type Networks interface {
	Network(name string) (model.Network, bool)
	NetworkNames() []string
	NodeAddresses() []netip.Addr
	MissingNetwork(name string) error
	CheckNamespace(network, namespace string, labels map[string]string) error
	CheckNotDeleted(network, namespace string) error
}

// Input holds everything on which the decision about one call of the CNI plugin depends.
type Input struct {
	Call *cniapi.Request
	// DHCP is true if the interface leases its address with the IPAM plugin dhcp.
	DHCP bool

	Pod             *metav1.ObjectMeta
	Ports           []v1alpha1.NamedPort
	Tap             cniapi.Tap
	NamespaceLabels map[string]string
	VM              *VM // VM is nil for an ordinary pod.
	// Chain is nil unless the interface comes from a NetworkAttachmentDefinition.
	Chain *Chain
	// Existing lists the interfaces that the pod has from earlier calls, because Multus adds them one at a time.
	Existing []cniapi.Attachment

	// Cluster is the ID of the cluster, from which MACs are derived.
	Cluster  string
	Networks Networks
	// Findings are those of the agent.
	Findings finding.List
	// Identities has an entry for each result of [Input.Interfaces], by the interface's name.
	Identities map[string]Identity
}

// Identity is what an interface has before the pod asks for anything.
type Identity struct {
	// Reservation is nil if the MAC and addresses end with the pod.
	Reservation *Reservation
	// MAC is the one that picot chooses. It may be empty for a VLAN, and if the pod asks for another.
	MAC string
}

// Decide returns the interfaces that a pod gets: those for the network and the VLANs that the call names, or else
// those in the pod's annotation. They have only the addresses that the pod asks for. Each error is a [*Refusal].
func Decide(in *Input) ([]cniapi.Attachment, error) {
	all, wants, err := in.Interfaces()
	if err != nil || len(all) == 0 {
		return all, err
	}
	all[0].Assigned = in.DHCP
	for i := range all {
		if err := in.apply(&all[i], &all[0], wants[i]); err != nil {
			return nil, err
		}
	}
	if err := cmp.Or(in.applyChain(all), in.checkLimits(all[:len(all)-len(in.Call.Trunk)]), in.checkDHCP()); err != nil {
		return nil, err
	}
	for i := range all {
		if err := in.Admit(in.Identities[all[i].Interface].Reservation, &all[i], &all[0]); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// Interfaces is the first step of [Decide]. It returns the pod's interfaces and what the pod asks of each, so that the
// caller knows which Identities to read.
func (in *Input) Interfaces() (all []cniapi.Attachment, wants []cniapi.Selection, err error) {
	if err := cmp.Or(checkSwitches(in.Pod), in.checkProfile()); err != nil {
		return nil, nil, err
	}
	r := *in.VM.withMACAddress(in.Call)
	ofMultus := multus.RequestFor(in.Pod.Annotations, r.Interface)
	r.Bandwidth = cmp.Or(r.Bandwidth, ofMultus.Bandwidth)
	wants, err = selectionsOf(&r, in.Pod, in.VM)
	if err == nil && r.Network != "" {
		err = addDefaultRoute(&wants[0], &ofMultus)
	}
	if err == nil {
		wants, err = withVLANs(wants, &r, in.Pod, in.VM)
	}
	if err != nil {
		return nil, nil, err
	}
	all = make([]cniapi.Attachment, len(wants))
	for i, w := range wants {
		n, ok := in.Networks.Network(w.Network)
		if !ok {
			return nil, nil, temporary(in.Networks.MissingNetwork(w.Network))
		}
		if err := in.checkNamespace(w.Network); err != nil {
			return nil, nil, err
		}
		endpoint := cniapi.EndpointName(r.Pod.Name, w.Interface)
		all[i] = cniapi.Attachment{
			Endpoint: endpoint, Network: w.Network, Interface: w.Interface, Device: cniapi.DeviceName(r.ID, w.Interface),
			MAC: MACOf(in.Cluster, w.Network, r.Pod.Namespace, endpoint).String(), MTU: n.MTU,
			Gateways: hostroutes.Gateways(&n), Prefixes: n.Prefixes, External: n.External.Enabled(), Tap: in.Tap,
		}
		all[i].Tap.MultiQueue = in.VM != nil && in.VM.Instance.Interface(w.Interface).MultiQueue
		if err := applyRequest(&all[i], in.Pod, &w, in.Networks.Network); err != nil {
			return nil, nil, err
		}
	}
	if r.Network != "" {
		// The server checks whether the pod may use an existing device of the node.
		all[0].Device = cmp.Or(r.Device, all[0].Device)
		all[0].MultusDefaultRoute = ofMultus.DefaultRoute != nil
		all[0].MultusOtherDefaultRoute = ofMultus.DefaultRoute == nil && multus.HasDefaultRoute(in.Pod.Annotations)
	}
	return all, wants, nil
}

// apply fits an attachment to its Identity. card is the first attachment of the call, and w is the pod's request.
func (in *Input) apply(a, card *cniapi.Attachment, w cniapi.Selection) error {
	id := in.Identities[a.Interface]
	res := id.Reservation
	// A workload with a reservation is a member already, and may still restart or migrate.
	if err := in.Networks.CheckNotDeleted(a.Network, in.Pod.Namespace); err != nil && (res == nil || res.Stored == nil) {
		return temporary(err)
	}
	migrates := res.Migrates(a.Network)
	if migrates || in.Pod.Labels[MigrationLabel] != "" { // a migration can also bring the VM into the Network
		if err := in.CheckMigrationTarget(a.Network); err != nil {
			return err
		}
	}
	if migrates {
		// The guest keeps its MAC and addresses in a migration, even if its template asks for others by now.
		// What the runtime asks for still counts, and is refused if it differs.
		w.MAC = in.Call.MAC
		if !slices.Equal(w.IPs, in.Call.Addresses) {
			a.Addresses = nil
		}
	}
	if err := in.addListed(res, a); err != nil {
		return err
	}
	if err := cmp.Or(in.checkGuestMAC(res, &w), in.checkGuestAddress(res, a)); err != nil {
		return err
	}
	if cniapi.IsVLAN(a.Interface) {
		return in.planVLAN(res, a, card)
	}
	if w.MAC == "" {
		a.MAC = id.MAC
	}
	return nil
}

// Admit is the last step of [Decide]. It returns a [*Refusal] if the pod may not have the MAC or the addresses of an
// attachment. The server repeats it before each allocation, because an IPAM plugin may have added addresses since.
// res may be nil, and card is the first attachment of the call.
func (in *Input) Admit(res *Reservation, a, card *cniapi.Attachment) error {
	n, _ := in.Networks.Network(a.Network)
	routes, err := NextHopRoutes(in.Pod, a.Network, in.Networks.Network)
	virtual, invalid := VirtualAddresses(in.Pod, a.Network, in.Networks.Network)
	if err := cmp.Or(in.CheckMember(a.Network), err, invalid, checkChosenAddresses(in.Pod, &n, nil, virtual)); err != nil {
		return err
	}
	if err := in.checkAllocateFrom(&n, res, a); err != nil {
		return err
	}
	if a.Assigned {
		if err := checkCovered(routes, Addrs(a.Addresses)); err != nil {
			return err
		}
	}
	switch {
	case cniapi.IsVLAN(a.Interface):
		err = in.checkTrunkMAC(&n, res, card)
	case a.MAC != SpareMAC(in.Call, a):
		err = in.checkMACRights(&n, res, a)
	}
	// A tenant can configure the IPAM plugin, so its addresses count as the tenant's choice.
	return cmp.Or(err, checkChosenAddresses(in.Pod, &n, res, Addrs(a.Addresses)), in.checkPool(&n, res, a, virtual))
}

// checkPool returns an error if the allocator would refuse an address that the pod asks for, even if it is free.
func (in *Input) checkPool(n *model.Network, res *Reservation, a *cniapi.Attachment, virtual []netip.Addr) error {
	var wanted, has []netip.Addr
	// The allocator is not always asked about an IPAM plugin's choice, and never about the addresses of a running pod.
	if !a.Assigned && (res == nil || res.User == nil) {
		wanted = Addrs(a.Addresses)
	}
	if len(wanted)+len(virtual) == 0 {
		return nil
	}
	for _, text := range res.held().Addresses {
		if ip, err := netip.ParseAddr(string(text)); err == nil {
			has = append(has, ip)
		}
	}
	pool := in.pool(n, a)
	if err := cmp.Or(pool.Check(virtual, nil, in.Pod.Namespace), pool.Check(wanted, has, in.Pod.Namespace)); err != nil {
		return temporary(err)
	}
	return nil
}

// pool returns the addresses that the allocator has for an interface of the pod.
func (in *Input) pool(n *model.Network, a *cniapi.Attachment) *ipam.Pool {
	var nodes []netip.Addr
	if n.External.Enabled() {
		nodes = in.Networks.NodeAddresses()
	}
	return ipam.PoolOf(n, nodes...).For(Member(in.Pod, n, a))
}

// CheckMember is the part of [Input.Admit] that depends only on the Pod and its Namespace. It returns a [*Refusal] if
// the pod may not join a Network at all.
func (in *Input) CheckMember(network string) error {
	return cmp.Or(in.checkProfile(), in.checkNamespace(network))
}

// checkProfile refuses a pod whose labels do not fit into an FDBEntry.
func (in *Input) checkProfile() error {
	if resolve.Profile(in.Pod.Labels, in.Ports).Known() {
		return nil
	}
	return Refuse("Pod %s/%s has %s", in.Pod.Namespace, in.Call.Pod.Name, model.ProfileLimits).Advise("remove some")
}

// checkNamespace returns an error if a Network's namespaceSelector does not select the pod's namespace.
func (in *Input) checkNamespace(network string) error {
	if err := in.Networks.CheckNamespace(network, in.Pod.Namespace, in.NamespaceLabels); err != nil {
		return RefusalOf(err)
	}
	return nil
}
