// SPDX-License-Identifier: Apache-2.0

package client

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// LacksImage reports whether a container of a pod waits because the kubelet cannot get its image.
func LacksImage(p *corev1.Pod) bool {
	// These are the reasons in pkg/kubelet/images/types.go and k8s.io/cri-api/pkg/errors.
	reasons := []string{
		"ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName", "ImageInspectError", "RegistryUnavailable", "SignatureValidationFailed",
	}
	return slices.ContainsFunc(slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses), func(c corev1.ContainerStatus) bool {
		return c.State.Waiting != nil && slices.Contains(reasons, c.State.Waiting.Reason)
	})
}
