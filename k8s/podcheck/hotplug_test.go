// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/k8s/cni/request"
)

// The agent reports no problem if a VM's pod lacks an interface. On a hot-plug, KubeVirt first adds the network to the
// running pod's annotation, and then migrates the VM to a pod that has the interface.
func TestPodOfAVMMayWaitForAnInterface(t *testing.T) {
	c := &checker{definitions: map[types.NamespacedName]definition{{Namespace: "default", Name: "lan"}: {networks: []string{"red"}}}}
	for kind, want := range map[string]int{request.KindInstance: 0, "ReplicaSet": 1} {
		pod := &corev1.Pod{
			Namespace: "default", Annotations: map[string]string{multusNetworksKey: "lan"},
			OwnerReferences: []metav1.OwnerReference{{APIVersion: "kubevirt.io/v1", Kind: kind, Name: "vm", Controller: new(true)}}}
		if found := c.absentFromMultus(t.Context(), pod, nil); len(found) != want {
			t.Errorf("pod of a %s: %+v, want %d findings", kind, found, want)
		}
	}
}

func TestOnlyMultusUnplugsAnInterface(t *testing.T) {
	for status, want := range map[string]bool{
		`[{"interface": "eth0", "default": true}]`:                        true,
		`[{"interface": "eth0", "default": true}, {"interface": "net1"}]`: false,
		`[{"interface": "net2"}]`:                                         false,
		``:                                                                false,
	} {
		pod := &corev1.Pod{Annotations: map[string]string{statusKey: status}}
		if got := unplugged(pod, "net1"); got != want {
			t.Errorf("status %s: net1 unplugged is %t, want %t", status, got, want)
		}
	}
}
