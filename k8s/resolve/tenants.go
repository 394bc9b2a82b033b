// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/policy"
)

// This file bounds the memory for the policies of one namespace. The Resolver trims them if they are too large
// together, or if they can affect no port of this node. When it needs them again, the caller must read them again.

// spareSize is the size up to which a namespace without an endpoint on this node keeps its rules. These take about as
// much memory as a few trimmed policies, and spare the namespace's first pod a request.
const spareSize = 500

// tenant holds the sums over the policies of one namespace.
type tenant struct {
	rows     map[string]*policyRow // by name
	size     int
	tooLarge bool
	trims    bool
	blamed   string // the policy that has the problem of the namespace
}

// account replaces the row old with the row next. Either may be nil.
func (p *policies) account(k model.PolicyKey, old, next *policyRow) {
	t := p.tenants[k.Namespace]
	if t == nil {
		t = &tenant{rows: map[string]*policyRow{}}
		p.tenants[k.Namespace] = t
	}
	if old != nil {
		t.size -= old.Size
		delete(t.rows, k.Name)
	}
	if next != nil {
		t.size += next.Size
		t.rows[k.Name] = next
	}
	setMember(p.trimmed, k.Namespace, k.Name, next != nil && next.Trimmed)
}

// applyLimits trims the policies that have changed, and all of a namespace that has crossed a limit. It returns the
// namespaces with changes.
func (p *policies) applyLimits() map[string]bool {
	changed := map[string]bool{}
	for k := range p.dirty {
		changed[k.Namespace] = true
	}
	for namespace := range changed {
		t := p.tenants[namespace]
		if t == nil {
			continue
		}
		tooLarge := t.size > model.MaxNamespaceSize
		trims := tooLarge || (t.size > spareSize && !p.wants(namespace))
		if tooLarge != t.tooLarge || (trims && !t.trims) {
			p.touch(t)
		}
		t.tooLarge = tooLarge
		t.trims = trims
	}
	for k := range p.dirty {
		row := p.rows[k]
		if row == nil {
			continue
		}
		t := p.tenants[k.Namespace]
		row.TooLarge = t.tooLarge
		if t.trims {
			row.Trim()
			setMember(p.trimmed, k.Namespace, k.Name, row.Trimmed)
		}
	}
	return changed
}

func (p *policies) touch(t *tenant) {
	for _, row := range t.rows {
		p.dirty[row.PolicyKey] = true
	}
}

// wants reports whether a namespace may have a port on this node.
func (p *policies) wants(namespace string) bool {
	_, wanted := p.wanted[namespace]
	return wanted || !p.endpointsListed
}

// reportSize gives a namespace that is too large one problem, on its largest policy. The problem stays on that policy,
// so that it causes one Event.
func (r *Resolver) reportSize(namespace string) {
	t := r.policies.tenants[namespace]
	if t == nil {
		return
	}
	if t.blamed != "" {
		ref := model.PolicyKey{Namespace: namespace, Name: t.blamed}.Ref()
		r.setProblems(ref, slices.DeleteFunc(slices.Clone(r.problems[ref]), func(p model.Problem) bool { return errors.Is(p.Is, errTooLarge) }))
	}
	if len(t.rows) == 0 {
		delete(r.policies.tenants, namespace)
	}
	if !t.tooLarge {
		t.blamed = ""
		return
	}
	row := t.rows[t.blamed]
	if row == nil || len(row.Networks) == 0 {
		row = t.largest()
	}
	if row == nil {
		return // all policies are for other plugins
	}
	t.blamed = row.Name
	r.setProblems(row.Ref(), append(slices.Clone(r.problems[row.Ref()]), model.Problem{
		Object: row.Ref(), Is: errTooLarge, Kept: true, Remedy: "delete or shorten some policies of the namespace",
		Cause: fmt.Sprintf("the policies of namespace %s have more than %d rules, peers, ports, prefixes and terms of selectors together, "+
			"so they isolate their pods and allow nothing", namespace, model.MaxNamespaceSize),
	}))
}

// errTooLarge marks the problem that reportSize adds.
var errTooLarge = fmt.Errorf("%w: too many rules", model.ErrInvalid)

// largest returns the largest policy that holds in a network, or nil.
func (t *tenant) largest() (largest *policyRow) {
	for _, row := range t.rows {
		if len(row.Networks) == 0 {
			continue
		}
		if largest == nil || cmp.Or(row.Size-largest.Size, cmp.Compare(largest.Name, row.Name)) > 0 {
			largest = row
		}
	}
	return largest
}

// WantPolicies announces an endpoint in a namespace, which needs all of its policies at once.
func (r *Resolver) WantPolicies(namespace string) {
	r.policies.wanted[namespace] = 0
	r.ResumePolicies(namespace)
	if t := r.policies.tenants[namespace]; t != nil {
		t.trims = t.tooLarge
	}
}

// ReleasePolicies trims the policies of the namespaces that have had no endpoint since its previous call. It also
// frees the memory for the Networks that a namespace has left.
//
// A field selector cannot list namespaces, so one watch brings all policies to each node. The agent always remembers
// which pods each policy isolates. To save memory, it discards the rules of a namespace in two cases: the namespace
// exceeds its limit, or its policies have more than 500 entries and it has had no endpoint on the node for five to ten
// minutes. When the agent needs those rules again, it lists that namespace's policies, and a new pod waits for that
// list.
func (r *Resolver) ReleasePolicies() {
	r.releaseNetworks()
	p := &r.policies
	for namespace := range p.wanted {
		p.wanted[namespace]++
	}
	for k := range r.endpoints {
		p.wanted[k.Namespace] = 0
	}
	for namespace, unused := range p.wanted {
		if unused > 1 {
			delete(p.wanted, namespace)
		}
	}
	for namespace, t := range p.tenants {
		if !t.trims && t.size > spareSize && !p.wants(namespace) {
			p.touch(t)
		}
	}
}

// LacksPolicies reports whether the Resolver needs policies of a namespace that it has trimmed.
func (r *Resolver) LacksPolicies(namespace string) bool {
	p := &r.policies
	_, wanted := p.wanted[namespace]
	return wanted && len(p.trimmed[namespace]) > 0 && p.tenants[namespace].size <= model.MaxNamespaceSize
}

// LackedPolicies returns the namespaces for which LacksPolicies is true. Read their policies, and pass each to
// [Resolver.RestorePolicy].
func (r *Resolver) LackedPolicies() (namespaces []string) {
	if len(r.policies.trimmed) == 0 {
		return nil
	}
	for namespace := range r.policies.wanted {
		if r.LacksPolicies(namespace) {
			namespaces = append(namespaces, namespace)
		}
	}
	return namespaces
}

// RestorePolicy undoes the trimming of a policy. It ignores another version than SetPolicy got last, so that a list
// cannot overtake the watch.
func (r *Resolver) RestorePolicy(o *policy.Object) {
	k := model.PolicyKey{Namespace: o.Namespace, Name: o.Name}
	if row := r.policies.rows[k]; row != nil && row.Trimmed && row.version == o.ResourceVersion {
		r.SetPolicy(k, o)
	}
}

// HoldPolicies keeps the changes of a namespace's policies from taking effect until ResumePolicies.
func (r *Resolver) HoldPolicies(namespace string) {
	if !r.HoldsPolicies(namespace) {
		r.resolve() // earlier changes, such as those of a list, do not wait
		r.policies.held[namespace] = map[model.PolicyKey]bool{}
	}
}

// HoldsPolicies reports whether HoldPolicies is in effect for a namespace.
func (r *Resolver) HoldsPolicies(namespace string) bool { return r.policies.held[namespace] != nil }

// ResumePolicies undoes HoldPolicies.
func (r *Resolver) ResumePolicies(namespace string) {
	for k := range r.policies.held[namespace] {
		r.policies.dirty[k] = true
	}
	delete(r.policies.held, namespace)
}
