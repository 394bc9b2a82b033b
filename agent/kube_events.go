// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/history"
	"picot.dev/picot/learning"
)

// recordEvent records the Event of a finding.
func (a *Agent) recordEvent(f finding.Finding) {
	if goesToPod(f) {
		e := model.EndpointKey{Namespace: f.Object.Namespace, Name: f.Object.Name}
		a.recordTraffic(manager.TrafficEvent{Endpoint: e, Warning: true, Reason: string(f.Code), Message: f.Text()})
		return
	}
	uid := ""
	switch o := f.Object; o.Kind {
	case "Pod":
		uid = a.podReport().UIDs[o]
	case model.KindPolicy:
		uid = a.kube.source.PolicyUID(model.PolicyKey{Namespace: o.Namespace, Name: o.Name})
	case v1alpha1.KindNetworkEndpoint:
		e, _ := a.kube.source.Endpoint(model.EndpointKey{Namespace: o.Namespace, Name: o.Name})
		uid = e.UID
	}
	a.kube.events.Finding(f, uid)
	if a.kube.pods != nil {
		a.kube.pods.RecordOnVM(f)
	}
}

// goesToPod reports whether the Event of a finding about an endpoint belongs on its pod and VM, where users read it.
func goesToPod(f finding.Finding) bool {
	switch f.Code {
	case finding.GroupNotJoined, finding.NodeNotSelected, finding.ExternalPortUnusable, finding.ReceiverTooSlow:
		return true
	}
	return false
}

// recordTraffic records an Event on the endpoint's pod and VM, or on the endpoint if the CNI plugin did not create it.
func (a *Agent) recordTraffic(e manager.TrafficEvent) {
	if a.kube != nil {
		a.kube.recordTraffic(e)
	}
}

func (k *kube) recordTraffic(e manager.TrafficEvent) {
	if k.pods != nil && k.pods.RecordTraffic(e.Endpoint, e.Warning, e.Reason, e.Message) {
		return
	}
	if x, ok := k.source.Endpoint(e.Endpoint); ok {
		owner := metav1.OwnerReference{APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindNetworkEndpoint, Name: x.Name, UID: types.UID(x.UID)}
		k.events.Traffic(x.Namespace, owner, e.Warning, e.Reason, e.Message)
	}
}

// noEvent reports whether this agent records no Event for a finding. Many nodes may see the same fault of a node or a
// Network, so the controller reads those from the agents' Leases. One agent records the Events of the policies.
func (k *kube) noEvent(f finding.Finding) bool {
	if f.Object.Kind == model.KindPolicy && f.Code != finding.NotProgrammed { // only this node knows about its own tables
		// Only the nodes of its pods know that a policy still holds in a former Network.
		return !k.source.IsFirstNode() && !k.source.HasFormerNetworks(model.PolicyKey{Namespace: f.Object.Namespace, Name: f.Object.Name})
	}
	if goesToPod(f) && k.pods != nil && k.pods.Attaching(model.EndpointKey{Namespace: f.Object.Namespace, Name: f.Object.Name}) {
		return true // the publisher asks again, so the Event follows once its pod is known
	}
	return !f.OfWorkload()
}

// recordChange logs that this node has changed the holder of an address, and records the Event of a failover.
func (k *kube) recordChange(c history.Change) {
	if !k.history.Record(c) || c.Kind != history.FailedOver {
		return
	}
	text := fmt.Sprintf("virtual address %s of Network %s failed over to endpoint %s of node %s from %s",
		c.Key.IP, c.Key.Network, c.To.Endpoint.EndpointKey, c.To.Node, holderText(c.From, c.To.Endpoint.Namespace))
	// The caller may be a handler of the Source, and must not wait for the lock of the CNI server.
	go k.recordTraffic(manager.TrafficEvent{Endpoint: c.To.Endpoint.EndpointKey, Reason: "FailedOver", Message: text})
}

// recordMove records a normal Event when a learned host moves. The faults of learning are findings.
func (k *kube) recordMove(e learning.Event) {
	var reason, text string
	switch e.Kind {
	case learning.EventMoved:
		reason = "Moved"
		text = fmt.Sprintf("%s moved to this port from %s", e.Key, holderText(e.Holder, e.Endpoint.Namespace))
	case learning.EventLost:
		reason = "Lost"
		text = fmt.Sprintf("%s moved to %s", e.Key, holderText(e.Holder, e.Endpoint.Namespace))
	default:
		return
	}
	k.events.Endpoint(e.Endpoint, false, reason, "%s", text)
}

// holderText describes the place of a binding to the users of a namespace.
func holderText(b model.Binding, namespace string) string {
	if b.Endpoint.Name == "" {
		return "node " + b.Node
	}
	return b.Endpoint.NameFor(namespace, "endpoint "+b.Endpoint.String()+" of node "+b.Node)
}
