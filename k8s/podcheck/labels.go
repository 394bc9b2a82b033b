// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/cni/records"
	"picot.dev/picot/k8s/cni/request"
	"picot.dev/picot/k8s/resolve"
)

// Policies select a pod by its current labels. The agent passes them from its watch of Pods straight to the pod's
// FDBEntry, so a change costs one write for each interface.

// profileKey is the annotation in which [stripPod] keeps a pod's profile. No real Pod can have this key.
const profileKey = "profile of the pod"

// profileOf returns the profile of a whole or a stripped Pod.
func profileOf(pod *corev1.Pod) model.Profile {
	if text, stripped := pod.Annotations[profileKey]; stripped {
		return model.Profile(text)
	}
	return resolve.Profile(pod.Labels, request.NamedPorts(pod))
}

// relabel passes the cached labels of a Pod to the endpoints of its interfaces. The key is "namespace/name". If the
// Pod is gone, relabel frees what the agent has kept for it.
func (c *checker) relabel(podKey string) {
	// The lock of the records keeps an older copy of the Pod from overtaking a newer one.
	c.o.Records.WithPod(podKey, func(list []*records.Record) {
		pod, ok := c.pods.Get(podKey)
		if !ok {
			c.forgetEndedPods()
			return
		}
		for _, r := range list {
			if belongsTo(r, pod) {
				c.o.Source.SetPodProfile(r.Key(), r.ID, profileOf(pod))
			}
		}
	})
}
