// SPDX-License-Identifier: Apache-2.0

package bindings

import (
	"errors"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/resolve"
	"picot.dev/picot/k8s/source"
	"picot.dev/picot/k8s/writer"
)

// reasonProgrammed is the reason of the condition Ready for an endpoint that gets its frames.
const reasonProgrammed = "Programmed"

// endpoint returns the next write for a NetworkEndpoint: a change of its finalizer or of its status.
func (p *Static) endpoint(key model.EndpointKey) writer.Op {
	e, ok := p.o.Source.Endpoint(key)
	if ok {
		p.refreshArrival(&e)
	} else {
		p.forgetArrival(key)
		p.forgetListing(key)
	}
	// Write nothing for an endpoint that no longer exists, or that was deleted while its pod still runs. In
	// the latter case k8s/podcheck recreates the endpoint.
	if !ok || e.Missing || (e.Deleting && e.Kept) {
		return writer.Op{}
	}
	k := source.EndpointObject(key)
	if e.Deleting {
		return p.release(k, &e)
	}
	_, known := p.o.Source.Network(e.Network)
	if e.Entitled() && known && !e.Finalized() {
		return finalizers(k, &e, append(slices.Clone(e.Finalizers), v1alpha1.EndpointFinalizer))
	}
	if op := p.status(k, &e); op.Verb != writer.None {
		return op
	}
	if op := listDefinitions(k, &e); op.Verb != writer.None {
		return op
	}
	return p.listAddresses(k, &e)
}

// release returns the write that removes an endpoint's finalizer, once its port is closed and its bindings
// are deleted.
func (p *Static) release(k source.Object, e *resolve.Endpoint) writer.Op {
	if !e.Finalized() || !p.o.Closed(e.EndpointKey) || len(p.o.Source.OwnStatic(e.UID)) > 0 {
		return writer.Op{}
	}
	left := slices.DeleteFunc(slices.Clone(e.Finalizers), func(s string) bool { return s == v1alpha1.EndpointFinalizer })
	op := finalizers(k, e, left)
	op.Last = len(left) == 0
	return op
}

func finalizers(k source.Object, e *resolve.Endpoint, list []string) writer.Op {
	return patch(k, &e.Version, map[string]any{"metadata": map[string]any{"finalizers": list}})
}

// status returns the write that updates an endpoint's status, once the state of its bindings and its port is
// known.
func (p *Static) status(k source.Object, e *resolve.Endpoint) writer.Op {
	awaits := p.awaitsGuest(e)
	if p.mustReserveMAC(e) || (!awaits && !p.settled(e)) {
		return writer.Op{}
	}
	all := p.o.Source.EndpointProblems(e.EndpointKey)
	problems := slices.DeleteFunc(slices.Clone(all), func(pr model.Problem) bool { return pr.Kept })
	kept := slices.DeleteFunc(slices.Clone(all), func(pr model.Problem) bool { return !pr.Kept })
	port, why, settled := p.o.Port(e.EndpointKey)
	if port == "" && e.Released {
		return writer.Op{} // the pod has ended, and the watch is about to report the endpoint's deletion
	}
	if port != "" && port != e.Interface {
		settled = false // the port belongs to an earlier spec.interface
	}
	whole := p.refusedWhole(e, problems)
	if !whole && (!settled || !e.Admitted) {
		return writer.Op{}
	}
	next := *e.Status.DeepCopy()
	next.Port = port
	next.Segment = v1alpha1.Segment(e.Segment)
	ready, conflict := conditions(problems, whole, port, why)
	next.GuestArrived = e.Status.GuestArrived || (e.Incoming && !awaits)
	connected := ready.Status == metav1.ConditionTrue || ready.Reason == v1alpha1.ReasonFramesDropped
	switch holder := p.migratesFrom(e); {
	case connected && holder != nil:
		ready.Status = metav1.ConditionFalse
		ready.Reason, ready.Message = p.dormantReason(e, holder)
	case connected && awaits:
		ready.Status = metav1.ConditionFalse
		ready.Reason, ready.Message = p.awaitingReason(e)
	}
	list := []metav1.Condition{ready, conflict}
	if len(kept) > 0 {
		list = append(list, metav1.Condition{Type: v1alpha1.ConditionAccepted, Status: metav1.ConditionFalse, Reason: reasonOf(kept[0].Is), Message: messageOf(kept)})
	} else {
		meta.RemoveStatusCondition(&next.Conditions, v1alpha1.ConditionAccepted)
	}
	now := metav1.NewTime(time.Now())
	for _, c := range list {
		c.Message = shorten(c.Message)
		c.ObservedGeneration = e.Generation
		c.LastTransitionTime = now
		meta.SetStatusCondition(&next.Conditions, c)
	}
	if equality.Semantic.DeepEqual(next, e.Status) {
		return writer.Op{}
	}
	fields := map[string]any{"conditions": next.Conditions, "port": client.OrNull(port), "segment": next.Segment}
	if next.GuestArrived {
		fields["guestArrived"] = true
	}
	if e.Definitions != "" {
		fields["definitions"] = e.Definitions.List() // this spares a new pod the write of listDefinitions
	}
	op := patch(k, &e.Version, map[string]any{"status": fields})
	op.Subresource = "status"
	return op
}

// refusedWhole reports whether an endpoint's validation problems make the whole endpoint invalid, and not
// only some of its addresses.
func (p *Static) refusedWhole(e *resolve.Endpoint, problems []model.Problem) bool {
	return len(e.Problems) > 0 || slices.ContainsFunc(problems, func(pr model.Problem) bool {
		return !strings.HasPrefix(pr.Field, resolve.FieldAddresses) && !strings.HasPrefix(pr.Field, resolve.FieldVirtualAddresses)
	})
}

// settled reports whether static bindings exist for the endpoint's MAC and addresses, whichever endpoint owns
// them. Until then the endpoint's status is not written, because it would soon have to be written again.
func (p *Static) settled(e *resolve.Endpoint) bool {
	n, ok := p.o.Source.Network(e.Network)
	if !e.Entitled() || !ok || e.MAC.IsZero() || e.MAC == n.Gateway.MAC {
		return true
	}
	k := model.MACKey(e.Network, e.MAC)
	f, _, ok := p.o.Source.Stored(k)
	if !ok || !f.Static || f.Node == "" || e.HasReservation(k, &f) {
		return false
	}
	if f.Endpoint.UID != e.UID {
		// The MAC belongs to another endpoint. This endpoint therefore gets no Neighbors, so there is no need
		// to wait for them.
		return !p.abandoned(&f, p.o.Source.Claimants(k))
	}
	for _, a := range slices.Concat(e.Addresses, e.VirtualAddresses) {
		if resolve.AddressProblem(model.Ref{}, "", a, &n) != nil {
			continue
		}
		k := model.AddrKey(e.Network, a)
		nb, _, ok := p.o.Source.Stored(k)
		if !ok || !nb.Static || nb.Node == "" || e.HasReservation(k, &nb) {
			return false
		}
		if nb.Endpoint.UID != e.UID && p.abandoned(&nb, p.o.Source.Claimants(k)) {
			return false
		}
	}
	return true
}

// conditions returns the Ready and Conflict conditions of an endpoint. The argument "whole" is
// true if the problems make the entire endpoint invalid, not just some of its addresses. The arguments "port"
// and "why" are the results of StaticOptions.Port.
func conditions(problems []model.Problem, whole bool, port, why string) (ready, conflict metav1.Condition) {
	ready = metav1.Condition{Type: v1alpha1.ConditionReady, Status: metav1.ConditionTrue, Reason: reasonProgrammed, Message: "the endpoint is connected"}
	conflict = metav1.Condition{Type: v1alpha1.ConditionConflict, Status: metav1.ConditionFalse, Reason: "NoConflict", Message: "no other object uses the endpoint's MAC and addresses"}
	if why != "" {
		ready.Status = metav1.ConditionFalse
		ready.Reason = v1alpha1.ReasonNoPort
		ready.Message = why
		if port != "" {
			ready.Reason = v1alpha1.ReasonFramesDropped
		}
	}
	if len(problems) == 0 {
		return ready, conflict
	}
	message := messageOf(problems)
	reason := reasonOf(problems[0].Is)
	if whole {
		ready.Status = metav1.ConditionFalse
		ready.Reason = reason
		ready.Message = message
	}
	switch reason {
	case "Duplicate", "Outside":
		conflict.Status = metav1.ConditionTrue
		conflict.Reason = reason
		conflict.Message = message
	}
	return ready, conflict
}

func reasonOf(is error) string {
	switch {
	case errors.Is(is, model.ErrDuplicate):
		return "Duplicate"
	case errors.Is(is, model.ErrOutside):
		return "Outside"
	case errors.Is(is, model.ErrUnknown):
		return "UnknownNetwork"
	case errors.Is(is, model.ErrNotSelected):
		return "NamespaceNotSelected"
	}
	return "Invalid"
}
