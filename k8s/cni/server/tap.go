// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"

	corev1 "k8s.io/api/core/v1"

	cniapi "picot.dev/picot/k8s/cni/api"
)

// launcherUser is the user as whom KubeVirt runs QEMU.
const launcherUser = 107

// tapOf returns the settings for a pod's tap devices. They belong to the user of its first container, because some
// kernels let only a process with CAP_NET_ADMIN open a tap that has no owner.
func tapOf(pod *corev1.Pod) (tap cniapi.Tap) {
	if kubeVirtOwner(&pod.ObjectMeta, kindInstance) != nil {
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

// hasQueues reports whether libvirt opens the pod's interface ifname with several queues. A tap must be created in
// that mode. KubeVirt gives a virtio interface one queue for each CPU, if the VM asks for that.
func (vm *virtualMachine) hasQueues(ifname string) bool {
	d := &vm.instance.Spec.Domain
	for _, i := range d.Devices.Interfaces {
		if vm.isInterface(i.Name, ifname) {
			return d.Devices.NetworkInterfaceMultiqueue && cmp.Or(i.Model, "virtio") == "virtio" && max(d.CPU.Cores, d.CPU.Sockets, d.CPU.Threads) > 1
		}
	}
	return false
}
