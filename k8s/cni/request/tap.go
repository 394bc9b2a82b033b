// SPDX-License-Identifier: Apache-2.0

package request

import (
	"cmp"

	corev1 "k8s.io/api/core/v1"

	cniapi "picot.dev/picot/k8s/cni/api"
)

// launcherUser is the user as whom KubeVirt runs QEMU.
const launcherUser = 107

// TapOf returns the settings for a pod's tap devices. They belong to the user of its first container, because some
// kernels let only a process with CAP_NET_ADMIN open a tap that has no owner.
func TapOf(pod *corev1.Pod) (tap cniapi.Tap) {
	if KubeVirtOwner(&pod.ObjectMeta, KindInstance) != nil {
		tap = cniapi.Tap{Owner: new(int64(launcherUser)), ShowAddresses: true}
	}
	if c := pod.Spec.SecurityContext; c != nil {
		tap.Owner = cmp.Or(c.RunAsUser, tap.Owner)
	}
	if all := pod.Spec.Containers; len(all) > 0 && all[0].SecurityContext != nil {
		tap.Owner = cmp.Or(all[0].SecurityContext.RunAsUser, tap.Owner)
	}
	if own := pod.Spec.HostUsers; own != nil && !*own {
		tap.Owner = nil // The pod's user IDs differ from the node's.
	}
	return tap
}
