// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestCachedPodHasItsWholeProfileOrNone(t *testing.T) {
	pod := &corev1.Pod{Spec: corev1.PodSpec{
		Containers: []corev1.Container{{Ports: []corev1.ContainerPort{{ContainerPort: 1}, {Name: "sql", ContainerPort: 5432}}}},
		InitContainers: []corev1.Container{
			{Ports: []corev1.ContainerPort{{Name: "init", ContainerPort: 2}}},
			{Ports: []corev1.ContainerPort{{Name: "dns", ContainerPort: 53, Protocol: "UDP"}}, RestartPolicy: new(corev1.ContainerRestartPolicyAlways)},
		},
	}}
	pod.Labels = map[string]string{"app": "db"}
	if got := profileOf(stripPod(stripPod(pod))); got != "app=db;dns=UDP/53,sql=TCP/5432" {
		t.Errorf("the cached pod has the wrong profile %q", got)
	}
	for i := range 5000 {
		pod.Labels[fmt.Sprint("a", i)] = "x"
	}
	if cached := stripPod(stripPod(pod)); profileOf(cached).Known() || cached.Size() > 2000 {
		t.Errorf("a pod with 5000 labels has a profile, or has %d bytes in the cache", cached.Size())
	}
}
