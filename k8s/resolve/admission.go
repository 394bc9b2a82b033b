// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apimeta "k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
)

// An endpoint joins a network if the network's namespaceSelector selects its namespace. The agent on the
// endpoint's node checks this, so the rule holds for every client that creates endpoints. An endpoint that
// has joined stays joined, so changing a selector or a label disconnects no workload. The namespace of a
// network's own routers (spec.nat) always counts as selected.

// Joined reports whether the agent has admitted an endpoint to its network.
func Joined(o *v1alpha1.NetworkEndpoint) bool {
	ready := apimeta.FindStatusCondition(o.Status.Conditions, v1alpha1.ConditionReady)
	return o.Status.Connected() || (ready != nil && ready.Reason == v1alpha1.ReasonNoPort)
}

// parseSelector parses spec.namespaceSelector of a Network, and stores it in n. Without a valid selector no new
// endpoint can join the network.
func (n *networkRow) parseSelector(o *v1alpha1.Network) []model.Problem {
	problem := func(reason string) []model.Problem {
		return []model.Problem{{Object: networkRef(o.Name), Field: "spec.namespaceSelector", Is: model.ErrNotSelected, Kept: true,
			Cause: "no new endpoint can join: " + reason, Remedy: "select the namespaces by their labels, or write {} for all"}}
	}
	if o.Spec.NamespaceSelector == nil {
		return problem("the selector is missing")
	}
	selector, err := metav1.LabelSelectorAsSelector(o.Spec.NamespaceSelector.Standard())
	if err != nil {
		return problem(err.Error())
	}
	n.selector = selector
	return nil
}

// selects reports whether a network's namespaceSelector matches a namespace. The result known is false if the
// answer depends on the Namespace's labels and the Resolver has not received them yet.
func (r *Resolver) selects(n *networkRow, namespace string) (selected, known bool) {
	if n.NAT.Trusts(namespace) {
		return true, true
	}
	if n.selector == nil {
		return false, true
	}
	requirements, _ := n.selector.Requirements()
	for _, x := range requirements {
		if x.Key() != corev1.LabelMetadataName {
			r.needsLabels = true
			stored, known := r.state.Namespaces[namespace]
			return known && n.selector.Matches(labels.Set(stored.Labels)), known
		}
	}
	return n.selector.Matches(labels.Set{corev1.LabelMetadataName: namespace}), true
}

// admit decides whether an endpoint's namespace is allowed to join the endpoint's network. It also marks the
// endpoint as changed, so that the Resolver recomputes its state.
func (r *Resolver) admit(e *endpointRow) {
	r.dirty[e.EndpointKey] = true
	r.dirtyDevice(e.device())
	n := r.networks[e.Network]
	if n == nil {
		return
	}
	selected, _ := r.selects(n, e.Namespace)
	selected = selected && !n.closedTo(&e.Endpoint)
	// An endpoint that has joined a Network stays admitted, unless that Network was deleted and recreated
	// since.
	sameNetwork := e.admittedBy == "" || e.admittedBy == n.age.UID
	e.Admitted = selected || (e.Admitted && sameNetwork)
	e.admittedBy = n.age.UID
	if e.Admitted {
		r.join(&e.Endpoint.Endpoint)
	}
}

// admissionProblems returns a problem if the endpoint's network does not admit the endpoint.
// Call it only if the Resolver has that network.
func (r *Resolver) admissionProblems(e *Endpoint) []model.Problem {
	n := r.networks[e.Network]
	if !e.Admitted && n.closedTo(e) {
		p := beingDeleted(e.Network)
		p.Object = endpointRef(e.EndpointKey)
		p.Field = "spec.network"
		return []model.Problem{p}
	}
	if selected, known := r.selects(n, e.Namespace); selected || !known || (e.Admitted && n.selector == nil) {
		return nil // a missing namespaceSelector is reported for the Network, not for each of its endpoints
	}
	p := n.notSelected(e.Network, e.Namespace)
	p.Object = endpointRef(e.EndpointKey)
	p.Field = "spec.network"
	p.Kept = e.Admitted
	if p.Kept {
		p.Cause += "; the endpoint joined earlier and stays connected"
		p.Remedy = "delete its workload to disconnect it, or select the namespace again"
	}
	return []model.Problem{p}
}

func (n *networkRow) notSelected(network, namespace string) model.Problem {
	p := model.Problem{Is: model.ErrNotSelected, Cause: fmt.Sprintf("Network %s does not select Namespace %s", network, namespace),
		Remedy: "ask an administrator to add it to the Network's spec.namespaceSelector"}
	if n.selector == nil {
		p.Cause = fmt.Sprintf("Network %s has a missing or invalid namespaceSelector", network)
		p.Remedy = "ask an administrator to select the namespaces that may join"
	}
	if n.NAT.Inactive() && namespace == wellknown.NATNamespace {
		p.Remedy = "if this is a router of spec.nat, wait until the node's agent has the setting nat"
	}
	return p
}

// CheckNamespace returns an error if new endpoints of a namespace with these labels may not join a network.
func (r *Resolver) CheckNamespace(network, namespace string, with map[string]string) error {
	p := r.missingNetwork(model.Ref{}, network)
	if n := r.networks[network]; n != nil {
		if n.NAT.Trusts(namespace) || (n.selector != nil && n.selector.Matches(labels.Set(with))) {
			return nil
		}
		p = n.notSelected(network, namespace)
	}
	p.Field = ""
	return &p
}

// closedTo reports whether the network admits no new endpoint like e, because it is being deleted. A workload with a
// reservation is a member already, and may still restart or migrate.
func (n *networkRow) closedTo(e *Endpoint) bool {
	return n.deletingFor(e.Namespace) && e.Reservation == ""
}

// deletingFor reports whether the network is being deleted, unless the namespace is that of its routers. The remaining
// members need them, and a drain waits for the replacement of an evicted router. Routers do not delay the deletion.
func (n *networkRow) deletingFor(namespace string) bool {
	return n.deleting && !n.NAT.Trusts(namespace)
}

// CheckNotDeleted returns an error if a Network accepts no new pod of a namespace, because it is being deleted.
func (r *Resolver) CheckNotDeleted(network, namespace string) error {
	if n := r.networks[network]; n != nil && n.deletingFor(namespace) {
		return new(beingDeleted(network))
	}
	return nil
}

func beingDeleted(network string) model.Problem {
	return model.Problem{Is: model.ErrUnknown, Cause: fmt.Sprintf("Network %s is being deleted", network),
		Remedy: "create it again when its last member is gone"}
}

// KindNamespace is the API kind of a Namespace.
const KindNamespace = "Namespace"

// NeedsLabels reports whether the Resolver needs the labels of Namespaces, because an isolation rule or the
// network of some endpoint selects namespaces by a label other than their name. While it returns false, only a
// caller of SetPolicy must call SetNamespace.
func (r *Resolver) NeedsLabels() bool { return r.needsLabels }

// SetNamespace stores the labels of a Namespace, or deletes them if o is nil. The labels decide which
// networks the namespace's endpoints may join. If they have changed, SetNamespace returns these endpoints.
func (r *Resolver) SetNamespace(name string, o *corev1.Namespace) (affected []model.EndpointKey) {
	var next *model.Namespace
	if o != nil {
		next = &model.Namespace{Labels: o.Labels}
	}
	if !publish(r.state.Namespaces, &r.delta.Namespaces, name, next) {
		return nil
	}
	for k := range r.tenants[name] {
		r.admit(r.endpoints[k])
		affected = append(affected, k)
	}
	return affected
}
