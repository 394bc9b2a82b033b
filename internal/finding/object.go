// SPDX-License-Identifier: Apache-2.0

package finding

import (
	"cmp"
	"errors"
	"slices"

	"picot.dev/picot/internal/model"
)

// Of returns the finding about an object that the resolver rejected, entirely or in part.
func Of(p model.Problem) Finding {
	f := Finding{Code: codeOf(p.Is), Object: p.Object, Severity: Problem, Fault: p.In(p.Field)}
	f.Remedy = cmp.Or(f.Remedy, "correct the object")
	return f
}

// InCluster is like [Of], for an object in the API server. Tenants write policies, and may write their own Networks.
// A mistake there harms only the object's workloads. An invalid Network stays a problem, and so does a conflict between
// two Networks: a node that reboots would serve none of the members. With an invalid spec.nat, it serves them.
func InCluster(p model.Problem) Finding {
	f := Of(p)
	unusable := (f.Code == ObjectInvalid && !errors.Is(p.Is, model.ErrNAT)) || (f.Code == ObjectConflict && p.Holder.Kind != "NetworkEndpoint")
	if p.Object.Kind == model.KindPolicy || (p.Object.Kind == "Network" && !unusable) {
		f.Severity = Workload
	}
	return f
}

func codeOf(problem error) Code {
	switch {
	case errors.Is(problem, model.ErrDuplicate), errors.Is(problem, model.ErrLinkInUse):
		return ObjectConflict
	case errors.Is(problem, model.ErrUnknown):
		return UnknownNetwork
	case errors.Is(problem, model.ErrOutside):
		return AddressOutsideNetwork
	case errors.Is(problem, model.ErrOverlap):
		return PrefixOverlapsCluster
	case errors.Is(problem, model.ErrNotSelected):
		return NamespaceNotSelected
	case errors.Is(problem, model.ErrNoID):
		return NetworkWithoutID
	}
	return ObjectInvalid
}

// Rejected reports whether the code is one of those that [Of] returns. Every program that reads the object makes
// the same finding.
func (c Code) Rejected() bool {
	return slices.Contains([]Code{
		ObjectInvalid, ObjectConflict, UnknownNetwork, AddressOutsideNetwork, PrefixOverlapsCluster, NamespaceNotSelected, NetworkWithoutID,
	}, c)
}
