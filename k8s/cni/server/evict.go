// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

const (
	// evictAfter is how long a pod must lack an interface before it is evicted.
	evictAfter = 20 * time.Second
	// evictRetry is the time between two attempts to evict a pod, for example after a PodDisruptionBudget
	// refused.
	evictRetry = 15 * time.Second
	// evictionMemory is how long the agent remembers that it has evicted pods of a controller, such as a
	// ReplicaSet. During that time it does not evict their replacements. The time starts again whenever one
	// of the controller's pods lacks an interface.
	evictionMemory = 24 * time.Hour
	// evictionBody is the request that evicts the pod with a name and a UID.
	evictionBody = `{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": %q}, "deleteOptions": {"preconditions": {"uid": %q}}}`
)

// eviction belongs to one controller, such as a ReplicaSet. It lists the pods that the controller had on this
// node when the agent first evicted one of them. The agent evicts only the listed pods. Their replacements
// may lack an interface too, and evicting those would cause an endless loop.
type eviction struct {
	pods      map[types.UID]bool
	lastFault time.Time
}

// evict evicts a pod that lacks an interface. It leaves the pod alone if no controller would replace it, or
// if the pod is itself the replacement of an evicted pod.
func (c *checker) evict(ctx context.Context, pod *corev1.Pod, f *fault) {
	controller := metav1.GetControllerOf(pod)
	if controller == nil || isStatic(pod) {
		f.evicted = " (not evicted: no controller would replace it)"
		return
	}
	if time.Since(f.since) < evictAfter || time.Now().Before(f.retry) || c.available() != nil {
		return
	}
	e := c.evictions[controller.UID]
	if e == nil {
		e = &eviction{pods: map[types.UID]bool{}}
		for _, p := range c.pods.List() {
			if metav1.IsControlledBy(p, &metav1.ObjectMeta{UID: controller.UID}) {
				e.pods[p.UID] = true
			}
		}
		c.evictions[controller.UID] = e
	}
	e.lastFault = time.Now()
	if !e.pods[pod.UID] {
		f.evicted = " (not evicted: an earlier pod of its controller was, and that did not help)"
		return
	}
	f.retry = time.Now().Add(evictRetry)
	// Send the eviction without retries. By default client-go blocks and retries when a
	// PodDisruptionBudget refuses the eviction.
	err := c.o.Client.Core().RESTClient().Post().Timeout(requestTimeout).MaxRetries(0).
		Namespace(pod.Namespace).Resource("pods").Name(pod.Name).SubResource("eviction").
		SetHeader("Content-Type", "application/json").Body(fmt.Appendf(nil, evictionBody, pod.Name, pod.UID)).
		Do(ctx).Error()
	switch {
	case err == nil:
		f.evicted = ""
		c.o.Log.Info("evicted a pod that lacks an interface", "pod", pod.Namespace+"/"+pod.Name)
		c.o.Events.Pod(pod, true, "Evicted", "picot evicted the pod, so that its replacement gets all interfaces")
	case apierrors.IsForbidden(err):
		f.evicted = " (not evicted: the agent lacks the right: set evict-pods in the chart, or apply deploy/options/evict-pods.yaml)"
	default:
		f.evicted = " (not evicted yet: " + err.Error() + ")"
	}
}
