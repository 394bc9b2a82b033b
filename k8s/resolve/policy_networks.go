// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"fmt"
	"maps"
	"slices"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/policy"
)

// A policy holds for each Network that an entry of its annotation policy-for leads to. An entry names a
// NetworkAttachmentDefinition, or else a Network. The policy also holds for the endpoints that have recorded one of its
// entries; see definitions.go.
//
// Trunks can bring one policy to thousands of Networks, and each costs memory. But a policy filters only at the ports
// of its own namespace. So beyond spareNetworks, a node lists only those in which it has an endpoint of that namespace,
// or had one in the last five to ten minutes: a port can outlive its endpoint.
//
// A tenant that may join thousands of Networks, and starts pods in them in turn, can thus still make each of its
// policies list up to 2,112. The Networks' selectors alone would be no bound, since one can select every namespace. The
// agent closes a policy with a 65th entry in policy-for, because an admission policy would miss manifests and older
// policies.

// spareNetworks is the number of Networks that a policy lists on any node. A policy could name as many directly.
const spareNetworks = model.MaxPolicyTargets

// setNetworks computes the networks in which a policy holds on this node. It returns the problems of its annotation.
func (r *Resolver) setNetworks(row *policyRow) []model.Problem {
	p := &r.policies
	held := map[string]bool{}
	for _, target := range row.For {
		if networks := p.leadsTo(target); len(networks) > 0 {
			held[networks[0]] = true
		}
	}
	joined := p.joined[row.Namespace]
	row.partial = row.Everywhere
	if row.Everywhere { // the policy has no rule that would allow something in the wrong Network
		for name := range joined {
			held[name] = true
		}
	}
	for _, target := range row.For {
		for _, name := range p.definitions[target] {
			spare := held[name] || len(held) < spareNetworks
			row.partial = row.partial || !spare
			if _, hasPort := joined[name]; spare || hasPort {
				held[name] = true
			}
		}
	}
	row.Former = nil
	for _, target := range row.For {
		for name := range p.recorded[entryKey{row.Namespace, target}] {
			if !held[name] {
				held[name] = true
				row.Former = append(row.Former, name)
			}
		}
	}
	slices.Sort(row.Former)
	row.Networks = slices.Sorted(maps.Keys(held))
	return r.targetProblems(&row.Policy)
}

// targetProblems returns a problem for each entry of policy-for that seems to miss the Network that it is meant for.
func (r *Resolver) targetProblems(p *model.Policy) (list []model.Problem) {
	problem := func(remedy, format string, args ...any) {
		if len(list) < maxPolicyProblems {
			list = append(list, model.Problem{Object: p.Ref(), Field: policy.ForField, Is: model.ErrUnknown, Kept: true,
				Cause: fmt.Sprintf(format, args...), Remedy: remedy})
		}
	}
	for _, target := range p.For {
		switch networks, defined := r.policies.definitions[target]; {
		case !defined && !r.hasNetwork(target.Name):
			problem("correct the name, or create the object", "policy-for names %s, which is neither a %s of one Network in %s nor a Network, so this entry applies to no new pod",
				target.Name, KindDefinition, target.Namespace)
		case defined && len(networks) == 0 && r.hasNetwork(target.Name) && !p.HoldsForAll(target.Name):
			problem("rename the definition if the policy is meant for the Network", "policy-for names the %s %s/%s of another plugin, and not Network %[3]s",
				KindDefinition, target.Namespace, target.Name)
		}
	}
	for _, name := range p.Former {
		problem("add the Network to policy-for, or recreate the pods that are still there",
			"policy-for no longer leads to Network %s; the policy still holds for the pods that were there, but for no new pod", name)
	}
	return list
}

// join records that a namespace has an endpoint in a Network. The policies that this brings into the Network take
// effect together with the endpoint.
func (r *Resolver) join(e *model.Endpoint) {
	p := &r.policies
	if p.joined.use(e.Namespace, e.Network) {
		r.ResumePolicies(e.Namespace)
		p.touchPartial(e.Namespace)
	}
	for _, definition := range append(e.Definitions.Refs(), e.Asked.Refs()...) {
		if k := (entryKey{e.Namespace, definition}); p.recorded.use(k, e.Network) {
			r.ResumePolicies(e.Namespace)
			p.touchNaming(k)
		}
	}
}

// releaseNetworks undoes join for the Networks in which a namespace has had no endpoint since its previous call. It
// waits that long because a port can outlive its endpoint.
func (r *Resolver) releaseNetworks() {
	p := &r.policies
	p.joined.age()
	p.recorded.age()
	for _, e := range r.endpoints {
		if e.Admitted {
			r.join(&e.Endpoint.Endpoint)
		}
	}
	for _, e := range r.previous.Endpoints {
		r.join(&e)
	}
	p.joined.dropUnused(p.touchPartial)
	p.recorded.dropUnused(p.touchNaming)
}

// usedNetworks has a set of Networks for each key. The value of a Network counts the calls of age since its last use.
type usedNetworks[K comparable] map[K]map[string]int

// use adds or refreshes a Network, and reports whether it is new.
func (u usedNetworks[K]) use(k K, network string) bool {
	if u[k] == nil {
		u[k] = map[string]int{}
	}
	_, had := u[k][network]
	u[k][network] = 0
	return !had
}

func (u usedNetworks[K]) age() {
	for _, networks := range u {
		for name := range networks {
			networks[name]++
		}
	}
}

// dropUnused deletes the Networks that have aged twice. It calls changed with each key that has lost one.
func (u usedNetworks[K]) dropUnused(changed func(K)) {
	for k, networks := range u {
		before := len(networks)
		maps.DeleteFunc(networks, func(_ string, unused int) bool { return unused > 1 })
		if len(networks) < before {
			changed(k)
		}
		if len(networks) == 0 {
			delete(u, k)
		}
	}
}

// touchNaming marks the policies of a namespace that have an entry.
func (p *policies) touchNaming(k entryKey) {
	for key := range p.byDefinition[k.entry] {
		if key.Namespace == k.namespace {
			p.dirty[key] = true
		}
	}
}

func (p *policies) touchPartial(namespace string) {
	t := p.tenants[namespace]
	if t == nil {
		return
	}
	for _, row := range t.rows {
		if row.partial {
			p.dirty[row.PolicyKey] = true
		}
	}
}
