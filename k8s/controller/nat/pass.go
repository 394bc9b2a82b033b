// SPDX-License-Identifier: Apache-2.0

package nat

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/controller/addon"
)

const kindSet, kindBudget = "ReplicaSet", "PodDisruptionBudget"

// pass takes the next step for every Network, and returns the findings.
func (t *term) pass(ctx context.Context) finding.List {
	failed := t.attempts.try(task{kind: addressesName}, func() error { return t.publishAddresses(ctx) })
	networks := map[string]*v1alpha1.Network{}
	for _, o := range t.networks.List() {
		networks[o.Name] = o
	}
	s := t.cachedState(networks)
	s.published = failed == nil
	p := s.plan()
	writes, err := t.confirm(ctx, *s, p.writes)
	if err != nil {
		return t.blocked(s, err)
	}
	refused := map[task]bool{}
	for _, w := range writes {
		err := t.attempts.try(w.task(), func() error { return t.send(ctx, w, networks[w.object.GetName()]) })
		refused[w.task()] = err != nil
		failed = cmp.Or(failed, err)
	}
	conditions := map[string]*metav1.Condition{}
	for _, n := range s.networks {
		conditions[n.Name] = new(s.condition(&n, p.overQuota[n.Name], refused[task{kindSet, n.Name}]))
	}
	found := t.blocked(s, failed)
	for name, o := range networks {
		found = append(found, t.setCondition(ctx, o, conditions[name])...)
	}
	return found
}

// cachedState returns the state as the caches show it.
func (t *term) cachedState(networks map[string]*v1alpha1.Network) *state {
	s := &state{now: time.Now(), closed: t.closed, nodes: nodesOf(t.nodes.List()), endpoints: t.endpoints.ByIndex}
	s.template, _ = t.templates.Get(wellknown.NATNamespace + "/" + TemplateName)
	s.setObjects(t.sets.List(), t.budgets.List(), t.pods.List(), t.quotas.List())
	parsed := map[types.UID]network{}
	for _, o := range networks {
		if o.Spec.NAT == nil {
			continue
		}
		// A Network can have thousands of routes, so it is parsed only after a change.
		n, ok := t.parsed[o.UID]
		if !ok || n.Network != o {
			n = parseNetwork(o)
		}
		parsed[o.UID] = n
		s.networks = append(s.networks, n)
	}
	t.parsed = parsed
	slices.SortFunc(s.networks, func(a, b network) int {
		return cmp.Or(a.CreationTimestamp.Compare(b.CreationTimestamp.Time), cmp.Compare(a.Name, b.Name))
	})
	return s
}

// confirm plans again with the current objects of the namespace, if any of the writes is due. The caches can lag behind
// each other and behind the last pass, and a ReplicaSet could then exceed the limit. The conditions follow only the
// caches, or the next pass could take one back.
func (t *term) confirm(ctx context.Context, s state, writes []write) ([]write, error) {
	if !slices.ContainsFunc(writes, func(w write) bool { return t.attempts.isDue(w.task()) }) {
		return writes, nil
	}
	if err := t.attempts.try(task{kind: "list"}, func() error { return t.readObjects(ctx, &s) }); err != nil {
		return nil, err
	}
	return s.plan().writes, nil
}

// readObjects replaces the cached objects of the namespace in s with the current ones. It lists the ReplicaSets before
// the pods, so that the result has every pod that they had created.
func (t *term) readObjects(ctx context.Context, s *state) error {
	const namespace, label = wellknown.NATNamespace, wellknown.NATNetworkLabel
	sets, errSets := list[*appsv1.ReplicaSet](ctx, t.api.ReplicaSets(namespace), label)
	budgets, errBudgets := list[*policyv1.PodDisruptionBudget](ctx, t.api.DisruptionBudgets(namespace), label)
	pods, errPods := list[*corev1.Pod](ctx, t.api.Core().Pods(namespace), label)
	quotas, errQuotas := list[*corev1.ResourceQuota](ctx, t.api.Core().ResourceQuotas(namespace), "")
	if err := cmp.Or(errSets, errBudgets, errPods, errQuotas); err != nil {
		return fmt.Errorf("list the objects of the namespace %s: %w", namespace, err)
	}
	s.setObjects(sets, budgets, pods, quotas)
	return nil
}

// listSeconds limits the time for a list, because a pass waits for it.
const listSeconds int64 = 30

func list[T client.Object, L runtime.Object](ctx context.Context, from client.Collection[L], selector string) (all []T, _ error) {
	err := client.Each(ctx, from, metav1.ListOptions{LabelSelector: selector, TimeoutSeconds: new(listSeconds)}, func(o T) error {
		all = append(all, o)
		return nil
	})
	return all, err
}

func (w write) task() task {
	if _, ok := w.object.(*appsv1.ReplicaSet); ok {
		return task{kindSet, w.object.GetName()}
	}
	return task{kindBudget, w.object.GetName()}
}

// send sends a write that was planned for a Network, which is nil if the cache lacks it. An outdated write is not an
// error, because the newer object causes another pass.
func (t *term) send(ctx context.Context, w write, planned *v1alpha1.Network) (err error) {
	k := w.task()
	if w.verb == stop || w.verb == remove {
		if current, err := t.isCurrent(ctx, k.network, planned); !current {
			return err
		}
	}
	switch o := w.object.(type) {
	case *appsv1.ReplicaSet:
		err = sendTo(ctx, t.api.ReplicaSets(wellknown.NATNamespace), w, o)
	case *policyv1.PodDisruptionBudget:
		err = sendTo(ctx, t.api.DisruptionBudgets(wellknown.NATNamespace), w, o)
	}
	if err != nil {
		return fmt.Errorf("%s the %s %s/%s: %w", w.verb, k.kind, wellknown.NATNamespace, k.network, err)
	}
	return nil
}

func sendTo[O, L any](ctx context.Context, api client.Typed[O, L], w write, o *O) (err error) {
	switch w.verb {
	case create:
		_, err = api.Create(ctx, o, metav1.CreateOptions{})
		return err
	case remove:
		err = api.Delete(ctx, w.object.GetName(), client.Preconditions(string(w.object.GetUID()), ""))
	default:
		_, err = api.Update(ctx, o, metav1.UpdateOptions{})
	}
	return client.IgnoreOutdated(err)
}

// isCurrent reports whether the API server has the same spec of a Network as the cache, or also lacks the Network. So
// an outdated cache never ends the connections through a router.
func (t *term) isCurrent(ctx context.Context, name string, cached *v1alpha1.Network) (bool, error) {
	stored, err := t.api.Networks().List(ctx, metav1.ListOptions{FieldSelector: "metadata.name=" + name, TimeoutSeconds: new(listSeconds)})
	switch {
	case err != nil:
		return false, fmt.Errorf("read the Network %s: %w", name, err)
	case len(stored.Items) == 0:
		return true, nil
	}
	return cached != nil && cached.UID == stored.Items[0].UID && cached.Generation == stored.Items[0].Generation, nil
}

// setCondition writes the condition NATReady of a Network if it has changed. If c is nil, it removes the condition.
func (t *term) setCondition(ctx context.Context, o *v1alpha1.Network, c *metav1.Condition) finding.List {
	conditions := slices.Clone(o.Status.Conditions)
	var changed bool
	if c == nil {
		changed = meta.RemoveStatusCondition(&conditions, v1alpha1.ConditionNATReady)
	} else {
		changed = meta.SetStatusCondition(&conditions, *c)
	}
	if !changed {
		return nil
	}
	err := t.attempts.try(task{v1alpha1.KindNetwork, o.Name}, func() error {
		patch := client.MergePatch(client.VersionOf(o), map[string]any{"status": map[string]any{"conditions": conditions}})
		_, err := t.api.Networks().Patch(ctx, o.Name, types.MergePatchType, patch, metav1.PatchOptions{}, "status")
		return client.IgnoreOutdated(err)
	})
	if err == nil {
		return nil
	}
	// The API server also validates the rest of the Network, which a tenant may have written.
	severity := finding.Problem
	if apierrors.IsInvalid(err) || apierrors.IsRequestEntityTooLargeError(err) {
		severity = finding.Workload
	}
	return finding.List{{
		Code: finding.NATStatusNotUpdated, Object: model.Ref{Kind: v1alpha1.KindNetwork, Name: o.Name}, Severity: severity,
		Cause: "its condition NATReady is out of date, because the API server does not accept it", Private: err.Error(), Remedy: addon.Remedy(Name, err),
	}}
}

// blocked returns a finding if the installation has a fault, or a request has failed with the error err.
func (t *term) blocked(s *state, err error) finding.List {
	const reinstall = "upgrade the chart with nat.enabled=true, or apply deploy/options/nat.yaml"
	f := finding.Finding{Code: finding.NATBlocked, Object: t.deployment, Severity: finding.Problem}
	switch {
	case s.template == nil:
		f.Cause = fmt.Sprintf("it cannot create or restart routers, because the PodTemplate %s/%s is missing", wellknown.NATNamespace, TemplateName)
		f.Remedy = reinstall
	case err != nil:
		f.Cause = "it cannot keep the routers up to date, because a request fails"
		f.Private = err.Error() // it can name a tenant's Network
		f.Remedy = addon.Remedy(Name, err)
		if apierrors.IsNotFound(err) {
			f.Remedy = reinstall
		}
	case s.closed:
		f.Cause = "the routers reject all destinations, because the list of the cluster's public addresses does not fit into a ConfigMap"
		f.Remedy = "give fewer nodes public addresses"
	default:
		return nil
	}
	return finding.List{f}
}
