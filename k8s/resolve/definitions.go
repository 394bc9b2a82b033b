// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
)

// A pod stays in its Network when a NetworkAttachmentDefinition is changed or deleted, and must stay under the
// definition's policies. So an endpoint records definitions in its status, and the policies that name one of them
// select it wherever that definition leads now. An endpoint records:
//
//   - the definition that its pod asked for, once that has led to its Network. Until then it is only [model.Endpoint.Asked];
//   - each entry of its namespace's policies that has stopped leading to its Network. A policy also selects the pods
//     that have joined the Network in another way, and a change of a definition must not open those either;
//   - the definitions of the endpoint that it replaces: that of the pod's earlier sandbox, or a migration's source.
//
// A tenant can edit the annotations from which the agent reads a pod's definition, so only the first name counts. Until
// that definition has led to the pod's Network, its policies can close the pod, but not open it. A new sandbox inherits
// the list from the agent's memory. Any other new pod starts without it, so the policy gets an Event. The list is in
// the status because an agent may not change the spec of an existing endpoint.
//
// In the Network to which an entry used to lead, a policy selects only the endpoints that have recorded one of its
// entries. Otherwise its effect on a pod would depend on the other pods of the same node.

// KindDefinition is the API kind of Multus' NetworkAttachmentDefinitions.
const KindDefinition = "NetworkAttachmentDefinition"

// entryKey is an entry of policy-for in the policies of one namespace.
type entryKey struct {
	namespace string
	entry     model.Ref
}

// SetDefinition stores the Networks to which a NetworkAttachmentDefinition attaches pods. It has none if it uses
// another plugin. If exists is false, it deletes the definition. It returns the endpoints that must record the
// definition in their status.
func (r *Resolver) SetDefinition(namespace, name string, networks []string, exists bool) (changed []model.EndpointKey) {
	p := &r.policies
	k := model.Ref{Namespace: namespace, Name: name}
	before := p.leadsTo(k)
	delete(p.definitions, k)
	if exists {
		p.definitions[k] = networks
	}
	naming := map[string]bool{} // the namespaces with a policy that names the definition
	for key := range p.byDefinition[k] {
		p.dirty[key] = true
		naming[key.Namespace] = true
	}
	recordIn := func(network string, wanted func(*endpointRow) bool) {
		for key := range r.members[network] {
			if e := r.endpoints[key]; wanted(e) && r.record(e, k) {
				changed = append(changed, key)
			}
		}
	}
	for _, network := range before {
		if len(naming) > 0 && !slices.Contains(p.leadsTo(k), network) {
			recordIn(network, func(e *endpointRow) bool { return naming[e.Namespace] })
		}
	}
	asked := model.Definitions(namespace + "/" + name)
	for _, network := range p.definitions[k] {
		recordIn(network, func(e *endpointRow) bool { return e.Asked == asked })
	}
	return changed
}

// leadsTo returns the Networks to which an entry of policy-for leads now.
func (p *policies) leadsTo(entry model.Ref) []string {
	if networks, defined := p.definitions[entry]; defined {
		return networks
	}
	return []string{entry.Name}
}

// SetPodDefinition notes the NetworkAttachmentDefinition that a pod asked for in the attachment that has the
// endpoint k. Only the first name counts. It reports whether the endpoint has changed.
func (r *Resolver) SetPodDefinition(k model.EndpointKey, attachment, namespace, name string) bool {
	e := r.endpoints[k]
	if e == nil || e.Attachment != attachment || e.Asked != "" {
		return false
	}
	e.Asked = model.Definitions(namespace + "/" + name)
	if asked := (model.Ref{Namespace: namespace, Name: name}); slices.Contains(r.policies.definitions[asked], e.Network) {
		r.record(e, asked)
	}
	r.definitionsChanged(e)
	return true
}

// AddDefinitions gives the endpoint k of an attachment the definitions of its migration's source. It reports whether
// the endpoint has changed.
func (r *Resolver) AddDefinitions(k model.EndpointKey, attachment string, list model.Definitions) (changed bool) {
	if e := r.endpoints[k]; e != nil && e.Attachment == attachment {
		for _, definition := range list.Refs() {
			changed = r.record(e, definition) || changed
		}
	}
	return changed
}

// record adds a definition to an endpoint, and reports whether it is new.
func (r *Resolver) record(e *endpointRow, definition model.Ref) bool {
	before := e.Definitions
	e.Definitions = before.With(definition.Namespace + "/" + definition.Name)
	if e.Definitions == before {
		return false
	}
	r.definitionsChanged(e)
	return true
}

func (r *Resolver) definitionsChanged(e *endpointRow) {
	r.dirty[e.EndpointKey] = true
	if e.Admitted {
		r.join(&e.Endpoint.Endpoint)
	}
}

// endedSandbox is what remains of the endpoint of a pod's sandbox.
type endedSandbox struct {
	pod         types.UID
	network     string
	definitions model.Definitions
}

// bequeath keeps the definitions of a removed endpoint for its pod's next sandbox.
func (r *Resolver) bequeath(e *endpointRow) {
	if e.pod != "" && e.Definitions != "" {
		r.policies.ended[e.EndpointKey] = endedSandbox{e.pod, e.Network, e.Definitions}
	}
}

// ForgetEndedPods discards the definitions that wait for a new sandbox of a pod which is not among the given ones.
func (r *Resolver) ForgetEndedPods(existing map[types.UID]bool) {
	maps.DeleteFunc(r.policies.ended, func(_ model.EndpointKey, s endedSandbox) bool { return !existing[s.pod] })
}

// inheritDefinitions gives e the definitions in its status, those that this node has not written there yet, and those
// of its pod's earlier sandbox. The endpoint old, which e replaces, may be nil.
func (r *Resolver) inheritDefinitions(e, old *endpointRow) {
	var known model.Endpoint
	if e.continues(old) {
		known = old.Endpoint.Endpoint
	} else if last, ok := r.remembered(e); ok {
		known = last
	}
	e.Asked = known.Asked
	e.Definitions = known.Definitions.With(e.Status.Definitions...)
	if s, ok := r.policies.ended[e.EndpointKey]; ok && s.pod == e.pod && s.network == e.Network {
		e.Definitions = e.Definitions.With(s.definitions.List()...)
		delete(r.policies.ended, e.EndpointKey)
	}
}

// recordMissedChanges does the work of SetDefinition for the changes that happened before this agent started. It
// compares the previous agent's policies with the definitions, so it needs all policies and endpoints.
func (r *Resolver) recordMissedChanges() {
	type question struct {
		entryKey
		network string
	}
	answers := map[question]bool{}
	mayHaveLed := func(e *endpointRow, entry model.Ref) bool {
		q := question{entryKey{e.Namespace, entry}, e.Network}
		if _, known := answers[q]; !known {
			answers[q] = r.heldForAll(q.entryKey, q.network)
		}
		return answers[q]
	}
	for k, last := range r.previous.Policies {
		if r.policies.rows[k] == nil || last.Everywhere || len(last.For) > model.MaxPolicyTargets {
			continue
		}
		for key := range r.tenants[k.Namespace] {
			e := r.endpoints[key]
			leads := func(entry model.Ref) bool { return slices.Contains(r.policies.leadsTo(entry), e.Network) }
			if !last.HoldsForAll(e.Network) || slices.ContainsFunc(last.For, leads) || e.Definitions.HasAny(last.For) {
				continue
			}
			// The checkpoint does not tell which of several entries has led to the Network.
			entries := slices.DeleteFunc(slices.Clone(last.For), func(entry model.Ref) bool { return !mayHaveLed(e, entry) })
			if len(entries) == 0 {
				entries = last.For
			}
			for _, entry := range entries {
				r.record(e, entry)
			}
		}
	}
}

// heldForAll reports whether all of the previous agent's policies with an entry held in a Network.
func (r *Resolver) heldForAll(k entryKey, network string) bool {
	for key := range r.policies.byDefinition[k.entry] {
		last := r.previous.Policies[key]
		if key.Namespace == k.namespace && slices.Contains(last.For, k.entry) && !last.HoldsForAll(network) {
			return false
		}
	}
	return true
}
