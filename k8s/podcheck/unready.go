// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/model"
)

// Unready reports whether the kubelet has found the pod of a local endpoint not ready. It returns false if the
// endpoint has no pod, or if the Checker does not know the pod's state. Any goroutine may call it.
func (s *Checker) Unready(endpoint model.EndpointKey) bool {
	unready := s.unready.Load()
	return unready != nil && (*unready)[endpoint]
}

// noteUnready stores the result of [Checker.Unready] for the endpoints of the recorded interfaces.
func (c *checker) noteUnready() {
	unready := map[model.EndpointKey]bool{}
	for _, r := range c.o.Records.List() {
		if pod, ok := c.pods.Get(r.PodKey()); ok && belongsTo(r, pod) {
			unready[r.Key()] = slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
				return c.Type == corev1.ContainersReady && c.Status == corev1.ConditionFalse
			})
		}
	}
	c.unready.Store(&unready)
}
