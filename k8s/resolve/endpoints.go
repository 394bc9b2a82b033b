// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// device identifies a network device in the cluster.
type device struct{ node, name string }

func (e *Endpoint) device() device { return device{e.Node, e.Interface} }

// SetEndpoint stores a NetworkEndpoint. It deletes the endpoint if o is nil or names another node.
func (r *Resolver) SetEndpoint(k model.EndpointKey, o *v1alpha1.NetworkEndpoint) {
	if o != nil && o.Spec.NodeName != r.node {
		o = nil
	}
	delete(r.objects, k)
	if o != nil {
		r.objects[k] = o
	}
	e := r.keptRow(k, o)
	if e == nil && o != nil {
		e = newEndpointRow(o)
	}
	old := r.endpoints[k]
	r.putEndpoint(k, e)
	r.assignSegment(e, old)
	if e != nil {
		r.inheritLabels(e, old)
	}
}

// putEndpoint stores e as the endpoint k and updates the indexes. If e is nil, it deletes the endpoint.
func (r *Resolver) putEndpoint(k model.EndpointKey, e *endpointRow) {
	r.dirty[k] = true
	old := r.endpoints[k]
	if old != nil {
		r.removeEndpoint(old)
		if e == nil || !e.continues(old) {
			r.bequeath(old)
		}
	}
	if e == nil {
		return
	}
	if old == nil {
		r.WantPolicies(k.Namespace)
	}
	if last, ok := r.lastEndpoint(e, old); ok && len(e.Problems) > 0 {
		e.Endpoint.Endpoint = last
		e.ignored = markKept(e.Problems)
		e.Problems = nil
	}
	r.inheritDefinitions(e, old)
	if e.continues(old) {
		e.Admitted = old.Admitted
		e.admittedBy = old.admittedBy
		e.shaper = old.shaper
	}
	r.addEndpoint(e)
	r.admit(e)
}

func (r *Resolver) addEndpoint(e *endpointRow) {
	r.endpoints[e.EndpointKey] = e
	for _, k := range e.Keys() {
		r.claimed[k] = append(r.claimed[k], e.EndpointKey)
	}
	if e.Interface != "" {
		r.devices[e.device()] = append(r.devices[e.device()], e.EndpointKey)
	}
	setMember(r.members, e.Network, e.EndpointKey, true)
	setMember(r.tenants, e.Namespace, e.EndpointKey, true)
}

func (r *Resolver) removeEndpoint(e *endpointRow) {
	delete(r.endpoints, e.EndpointKey)
	for _, k := range e.Keys() {
		removeFrom(r.claimed, k, e.EndpointKey)
	}
	removeFrom(r.devices, e.device(), e.EndpointKey)
	setMember(r.members, e.Network, e.EndpointKey, false)
	setMember(r.tenants, e.Namespace, e.EndpointKey, false)
	r.dirtyDevice(e.device())
}

func removeFrom[K comparable](index map[K][]model.EndpointKey, k K, e model.EndpointKey) {
	rest := slices.DeleteFunc(index[k], func(x model.EndpointKey) bool { return x == e })
	index[k] = rest
	if len(rest) == 0 {
		delete(index, k)
	}
}

// SetShaper sets a further limit for the endpoint k of an attachment. It reports whether that limit has changed.
func (r *Resolver) SetShaper(k model.EndpointKey, attachment string, limit model.Bandwidth) bool {
	e := r.endpoints[k]
	if e == nil || e.Attachment != attachment || e.shaper == limit {
		return false
	}
	e.shaper = limit
	r.dirty[k] = true
	return true
}

// dirtyDevice marks the endpoints that name a device, so that they are resolved again.
func (r *Resolver) dirtyDevice(d device) {
	for _, k := range r.devices[d] {
		r.dirty[k] = true
	}
}

// oldestFirst returns the given endpoints, the oldest first. It omits endpoints that are invalid, are being
// removed, or have not joined their network.
func (r *Resolver) oldestFirst(keys []model.EndpointKey) []*endpointRow {
	var list []*endpointRow
	for _, k := range keys {
		if e := r.endpoints[k]; e.Entitled() {
			list = append(list, e)
		}
	}
	slices.SortFunc(list, func(a, b *endpointRow) int {
		return cmp.Or(a.age.Compare(b.age), cmp.Compare(a.String(), b.String()))
	})
	return list
}

// resolveEndpoint recomputes the desired state and the problems of an endpoint. It does nothing unless a
// change has affected the endpoint since the last computation.
func (r *Resolver) resolveEndpoint(k model.EndpointKey) {
	if !r.dirty[k] {
		return
	}
	delete(r.dirty, k)
	var next *model.Endpoint
	var list []model.Problem
	if e := r.endpoints[k]; e != nil {
		list = e.Problems
		if !e.ending() && len(list) == 0 {
			next, list = r.effectiveEndpoint(&e.Endpoint)
			list = append(list, e.ignored...)
			if next != nil {
				next.Bandwidth = next.Bandwidth.Lower(e.shaper)
			}
		}
	}
	r.setProblems(endpointRef(k), list)
	publish(r.state.Endpoints, &r.delta.Endpoints, k, next)
}

// effectiveEndpoint checks an endpoint for conflicts with other objects. It returns the endpoint as it takes
// effect, and its problems. The returned endpoint is nil if its network, device or MAC is not available to
// it. An unavailable IP address is merely omitted from the result.
func (r *Resolver) effectiveEndpoint(e *Endpoint) (*model.Endpoint, []model.Problem) {
	n, ok := r.state.Networks[e.Network]
	if !ok {
		return nil, []model.Problem{r.missingNetwork(endpointRef(e.EndpointKey), e.Network)}
	}
	if !e.Admitted {
		return nil, r.admissionProblems(e)
	}
	macProblem, dormant := r.macConflict(e, &n)
	rights := n.RightsOf(e.Namespace, e.PodLabels)
	if p := cmp.Or(r.deviceConflict(e), macProblem, profileProblem(e), securityProblem(e, rights.PortSecurity)); p != nil {
		return nil, []model.Problem{*p}
	}
	next := e.Endpoint
	next.Standby = dormant
	next.PortSecurity = rights.PortSecurity
	next.Roles = rights.Roles
	next.Bandwidth = rights.Bandwidth.Lower(e.RequestedBandwidth)
	var list []model.Problem
	available := func(field string, addresses []netip.Addr) (out []netip.Addr) {
		for i, a := range addresses {
			if p := r.addressConflict(e, &n, fmt.Sprintf("%s[%d]", field, i), a); p != nil {
				list = append(list, *p)
				continue
			}
			out = append(out, a)
		}
		return out
	}
	next.Addresses, next.VirtualAddresses = available(FieldAddresses, e.Addresses), available(FieldVirtualAddresses, e.VirtualAddresses)
	return &next, append(list, r.admissionProblems(e)...)
}

// deviceConflict returns a problem if an older endpoint names the same device as e.
func (r *Resolver) deviceConflict(e *Endpoint) *model.Problem {
	if e.Interface == "" {
		return nil
	}
	holder := r.oldestFirst(r.devices[e.device()])[0].EndpointKey
	if holder == e.EndpointKey {
		return nil
	}
	p := &model.Problem{Object: endpointRef(e.EndpointKey), Field: "spec.interface", Is: model.ErrDuplicate,
		Remedy: "give each endpoint its own device"}
	setHolder(p, fmt.Sprintf("%s on node %s is used", e.Interface, e.Node), holder, "")
	return p
}

// macConflict returns a problem if the endpoint e cannot have its MAC. The result dormant is true if the MAC
// belongs to another endpoint of the same virtual machine, which may migrate to e, or if the guest of e still runs
// behind another CNI plugin.
func (r *Resolver) macConflict(e *Endpoint, n *model.Network) (p *model.Problem, dormant bool) {
	if e.MAC.IsZero() {
		return nil, false
	}
	p = &model.Problem{Object: endpointRef(e.EndpointKey), Field: "spec.mac", Is: model.ErrDuplicate,
		Remedy: "give each endpoint of a network its own MAC"}
	if e.MAC == n.Gateway.MAC {
		p.Holder = networkRef(n.Name)
		p.Cause = fmt.Sprintf("%s is the gateway's MAC of %s", e.MAC, p.Holder)
		return p, false
	}
	k := model.MACKey(e.Network, e.MAC)
	b := r.blockingBinding(e, k)
	if b == nil {
		return nil, e.AwaitsGuest(r.bindings.Binding(k))
	}
	if b.MayMigrateTo(&e.Endpoint) {
		return nil, true
	}
	setUsedBy(p, e.MAC, n, b)
	return p, false
}

// addressConflict returns a problem if e cannot have the address a, which the given field of its spec lists.
func (r *Resolver) addressConflict(e *Endpoint, n *model.Network, field string, a netip.Addr) *model.Problem {
	ref := endpointRef(e.EndpointKey)
	k := model.AddrKey(e.Network, a)
	if p := AddressProblem(ref, field, a, n); p != nil {
		return p
	}
	b := r.blockingBinding(e, k)
	if b == nil || b.MayMigrateTo(&e.Endpoint) {
		return nil
	}
	remedy := "give each endpoint of a network its own addresses"
	if b.Virtual || e.IsVirtual(k) {
		remedy = "choose another address; endpoints share one only if they are in one namespace and all list it in virtualAddresses"
	}
	p := &model.Problem{Object: ref, Field: field, Is: model.ErrDuplicate, Remedy: remedy}
	setUsedBy(p, a, n, b)
	return p
}

// setUsedBy records in p who has a MAC or IP address, given its static binding b.
func setUsedBy(p *model.Problem, address fmt.Stringer, n *model.Network, b *model.Binding) {
	subject := fmt.Sprintf("%s in network %s", address, n.Name)
	if b.Reservation == b.Endpoint.Name && b.Reservation != "" {
		setHolder(p, subject+" is reserved", b.Endpoint.EndpointKey, "")
		return
	}
	setHolder(p, subject+" is used", b.Endpoint.EndpointKey, " on node "+b.Node)
}

// setHolder gives p the reason "claim by holder where". The name and place of another tenant's endpoint stay private.
func setHolder(p *model.Problem, claim string, holder model.EndpointKey, where string) {
	p.Holder = endpointRef(holder)
	name := p.Holder.String() + where
	p.Cause = claim + " by " + holder.NameFor(p.Object.Namespace, name)
	if holder.Namespace != p.Object.Namespace {
		p.Private = name
	}
}

// blockingBinding returns the static binding for the MAC or IP address k, if that binding prevents endpoint e
// from using k. It returns nil if k has no static binding, or if e owns or shares the binding, or has
// reserved it.
func (r *Resolver) blockingBinding(e *Endpoint, k model.Key) *model.Binding {
	b := r.bindings.Binding(k)
	if b == nil || !b.Static {
		return nil
	}
	if e.Owns(b) || e.Shares(k, b) || e.HasReservation(k, b) {
		return nil
	}
	return b
}

// securityProblem returns a problem if port security would drop every frame of the endpoint.
func securityProblem(e *Endpoint, level model.PortSecurity) *model.Problem {
	if !e.MAC.IsZero() || !level.Enforced() {
		return nil
	}
	return &model.Problem{Object: endpointRef(e.EndpointKey), Field: "spec.mac", Is: model.ErrInvalid,
		Cause:  fmt.Sprintf("the endpoint has no MAC, so port security %s would drop all its frames", level),
		Remedy: fmt.Sprintf("recreate it with spec.mac, or give it portSecurity: None in spec.grants of Network %s", e.Network)}
}

// byHand reports whether an administrator wrote the endpoint, and not the CNI plugin.
func (e *Endpoint) byHand() bool {
	return e.Attachment == "" && !e.Kept && !cniapi.IsDeviceName(e.Interface)
}
