// SPDX-License-Identifier: Apache-2.0

package rollout

import (
	"maps"
	"math"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	podresource "k8s.io/component-helpers/resource"
	"k8s.io/utils/ptr"
)

// missingRoom returns the amounts that a node with these pods lacks for the pod p. Like the scheduler's plugin
// NodeResourcesFit, it ignores a resource that p does not request.
func missingRoom(p *corev1.Pod, pods []corev1.Pod, node *corev1.Node) corev1.ResourceList {
	needed := requestsOf(p)
	maps.DeleteFunc(needed, func(_ corev1.ResourceName, q resource.Quantity) bool { return q.IsZero() })
	for i := range pods {
		for name, request := range requestsOf(&pods[i]) {
			if sum, requested := needed[name]; requested {
				sum.Add(request)
				needed[name] = sum
			}
		}
	}
	missing := corev1.ResourceList{}
	for name, amount := range needed {
		amount.Sub(node.Status.Allocatable[name])
		if amount.Sign() > 0 {
			missing[name] = amount
		}
	}
	return missing
}

// amountsOf returns texts such as "200m cpu".
func amountsOf(list corev1.ResourceList) (amounts []string) {
	for _, name := range slices.Sorted(maps.Keys(list)) {
		amounts = append(amounts, readable(list[name])+" "+string(name))
	}
	return amounts
}

// readable rounds an amount of bytes up to whole mebibytes.
func readable(q resource.Quantity) string {
	const mebibyte = 1 << 20
	if q.Format == resource.BinarySI || q.Value() > mebibyte {
		return resource.NewQuantity((q.Value()+mebibyte-1)/mebibyte*mebibyte, resource.BinarySI).String()
	}
	return q.String()
}

// requestsOf returns the resources that the scheduler reserves for a pod, including its place among the node's pods. Where
// the releases of Kubernetes differ, it returns the larger amount.
func requestsOf(p *corev1.Pod) corev1.ResourceList {
	// A cluster without these features leaves their parts of the status empty.
	options := podresource.PodResourcesOptions{
		UseStatusResources: true, InPlacePodLevelResourcesVerticalScalingEnabled: true, UseExtraNodeAllocatableResources: true,
	}
	// The pod-level requests in the status include the overhead. The library subtracts it there, but the scheduler of
	// Kubernetes 1.37 does not, and so counts it twice.
	bare := *p
	bare.Spec.Overhead = nil
	requests := podresource.PodRequests(&bare, options)
	for name, overhead := range p.Spec.Overhead {
		sum := requests[name]
		sum.Add(overhead)
		requests[name] = sum
	}
	requests[corev1.ResourcePods] = *resource.NewQuantity(1, resource.DecimalSI)
	return requests
}

// withoutNewcomers returns the pods of a node, except those that were scheduled since the given time and that the
// scheduler would preempt before any older pod. It chooses its victims by their priority, and then the youngest
// (MoreImportantPod in pkg/scheduler/util). A PodDisruptionBudget can change that order.
func withoutNewcomers(pods []corev1.Pod, since time.Time) []corev1.Pod {
	isNew := func(p *corev1.Pod) bool {
		return slices.ContainsFunc(p.Status.Conditions, func(c corev1.PodCondition) bool {
			// The API server's times have whole seconds.
			return c.Type == corev1.PodScheduled && !c.LastTransitionTime.Time.Before(since.Truncate(time.Second))
		})
	}
	lowest := int32(math.MaxInt32)
	for i := range pods {
		if !isNew(&pods[i]) {
			lowest = min(lowest, ptr.Deref(pods[i].Spec.Priority, 0))
		}
	}
	return slices.DeleteFunc(slices.Clone(pods), func(p corev1.Pod) bool { return isNew(&p) && ptr.Deref(p.Spec.Priority, 0) <= lowest })
}
