// SPDX-License-Identifier: Apache-2.0

package cnitest

import (
	"encoding/json"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/cni/request"
)

// PodIn returns an ordinary pod.
func PodIn(namespace, name string) *corev1.Pod {
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{
		Namespace: namespace, Name: name, UID: types.UID(namespace + "-" + name), Annotations: map[string]string{},
	}}
}

// KeepingPod returns a pod of a StatefulSet that keeps its addresses.
func KeepingPod(namespace, name string) *corev1.Pod {
	pod := PodIn(namespace, name)
	pod.Annotations[wellknown.KeepAddressesAnnotation] = "true"
	pod.OwnerReferences = []metav1.OwnerReference{{Kind: "StatefulSet", Name: name, UID: "set", Controller: new(true)}}
	return pod
}

// VMPod creates a VirtualMachineInstance, and returns its pod.
func (n *Node) VMPod(namespace, name string) *corev1.Pod {
	pod := PodIn(namespace, name)
	uid := "instance-" + pod.UID
	pod.Labels = map[string]string{request.LauncherLabel: request.LauncherValue, request.CreatedByLabel: string(uid)}
	pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "kubevirt.io/v1", Kind: request.KindInstance, Name: name, UID: uid, Controller: new(true)}}
	n.Owners.Store(namespace+"/virtualmachineinstances/"+name, metav1.ObjectMeta{Name: name, UID: uid})
	return pod
}

// KubeVirt gives interfaces names of this form.
const FirstNIC, SecondNIC = "pod00000000001", "pod00000000002"

// These are statuses of a VirtualMachineInstance whose spec has the interfaces "lan" and "other".
const (
	RunsWithLAN      = `{"phase": "Running", "interfaces": [{"name": "lan", "mac": "` + ChosenMAC + `"}]}`
	RunsWithOther    = `{"phase": "Running", "interfaces": [{"name": "other", "mac": "` + ChosenMAC + `"}]}`
	RunsWithoutCards = `{"phase": "Running"}`
	HasNeverRun      = `{"phase": "WaitingForSync"}`
)

// TargetPod creates an instance with the given status and binding, and returns the target pod of its migration.
func (n *Node) TargetPod(status, binding string) *corev1.Pod {
	pod := n.VMPod("shop", "vm")
	pod.Labels[request.MigrationLabel] = "job"
	n.Owners.Store("shop/virtualmachineinstances/vm", json.RawMessage(fmt.Sprintf(`{"metadata": {"name": "vm", "uid": %q}, "status": %s, "spec": {
		"domain": {"devices": {"interfaces": [{"name": "lan", %q: {}}]}},
		"networks": [{"name": "lan", "multus": {"networkName": "lan"}}, {"name": "other", "pod": {}}]}}`, pod.OwnerReferences[0].UID, status, binding)))
	return pod
}

// LANInPod is the name of the pod's interface that corresponds to the VM's interface "lan".
const LANInPod = "pod094a367b026"

// ChosenMAC is a MAC that a workload asks for.
const ChosenMAC = "00:50:56:00:00:01"
