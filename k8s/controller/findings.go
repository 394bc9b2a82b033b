// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"fmt"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/controller/active"
)

func networkRef(name string) model.Ref { return model.Ref{Kind: v1alpha1.KindNetwork, Name: name} }

// Findings returns the findings of this replica. Only the active replica has findings about other objects.
func (r *Replica) Findings() finding.List {
	if _, err := r.elector.Holder(); err != nil {
		return finding.List{{
			Code: finding.ControllerWithoutLease, Object: active.Deployment(r.o.Namespace), Severity: finding.Unready,
			Cause: fmt.Sprintf("the replica on node %s cannot use the Lease %s: %v", r.o.Node, active.LeaseName, err), Remedy: requestRemedy(err),
		}}
	}
	return r.workFindings()
}

// workFindings returns the findings about the work of this replica. One that stands by has the watches of package rollout.
func (r *Replica) workFindings() finding.List {
	t := r.term.Load()
	if t == nil {
		return r.watchFindings()
	}
	return slices.Concat(
		r.watchFindings(), t.networks.findings(), t.networks.pools.findings(), t.nodes.findings(), t.agentless.findings(),
		t.unmatched.found.Get(), t.definitions.findings(), t.replacer.findings(), r.rollout.Findings(),
		client.RefusalFindings(r.client.Refusals(), active.Deployment(r.o.Namespace), r.o.Namespace),
	).Sorted()
}

// agentFindings returns the faults that the agents report, and those of the agents themselves. They are only logged
// and recorded as Events, because the metrics and kubectl picot status get them from the agents.
func (r *Replica) agentFindings() finding.List {
	t := r.term.Load()
	if t == nil {
		return nil
	}
	// The controller finds the faults of these kinds itself.
	return slices.DeleteFunc(slices.Clone(t.nodes.agentFaults.Get()), func(f finding.Finding) bool {
		return f.Code.Rejected() && (f.Object.Kind == v1alpha1.KindNetwork || f.Object.Kind == v1alpha1.KindSRv6Node)
	})
}

// watchFindings returns one finding if any watch fails, because such failures usually have the same cause.
func (r *Replica) watchFindings() finding.List {
	err := r.client.WatchError()
	if err == nil {
		return nil
	}
	f := finding.Finding{
		Code: finding.ControllerWatchFailed, Object: active.Deployment(r.o.Namespace), Severity: finding.Problem,
		Cause: err.Error(), Remedy: requestRemedy(err),
	}
	if apierrors.IsNotFound(err) {
		f.Severity = finding.Unready
	}
	return finding.List{f}
}

// findingsOf converts the problems of an object. The agents report the same findings, but record no Events for
// them.
func findingsOf(problems []model.Problem) (list finding.List) {
	for _, p := range problems {
		list = append(list, finding.InCluster(p))
	}
	return list
}

// requestRemedy returns the remedy for a failed request to the API server.
func requestRemedy(err error) string {
	if remedy := client.RefusalRemedy(err); remedy != "" {
		return remedy
	}
	if apierrors.IsForbidden(err) || apierrors.IsUnauthorized(err) || apierrors.IsNotFound(err) {
		return "install picot's chart or manifests again, and run the controller with the service account " + Name
	}
	return "check the API server and the controller's connection to it"
}

// noEvent reports whether a finding only means that the API server does not answer. Its Event could not be written
// until the fault has ended.
func (r *Replica) noEvent(f finding.Finding) bool {
	return f.Code == finding.ControllerWithoutLease && len(r.client.Refusals()) == 0
}

func (r *Replica) recordEvent(f finding.Finding) {
	uid := ""
	switch t := r.term.Load(); {
	case t == nil:
	case f.Code == finding.PodNotReplaced:
		pod, ok := t.replacer.pods.Get(f.Object.Namespace + "/" + f.Object.Name)
		if ok {
			uid = string(pod.UID)
		}
	case f.Code == finding.NoRoom:
		uid = r.rollout.UID(f.Object)
	case f.Object.Kind == "Pod":
		pod := t.agentless.get(f.Object)
		uid = pod.uid
		if pod.vm.Name != "" {
			r.events.VM(f.Object.Namespace, pod.vm, string(f.Code), "Pod "+f.Object.Name+": "+f.Text())
		}
	case f.Object.Kind == v1alpha1.KindNetwork:
		x, _ := t.networks.view.Get(f.Object.Name)
		uid = x.Version.UID
	case f.Object.Kind == v1alpha1.KindSRv6Node:
		uid = t.nodes.uid(f.Object.Name)
	}
	r.events.Finding(f, uid)
}
