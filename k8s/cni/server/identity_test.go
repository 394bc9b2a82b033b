// SPDX-License-Identifier: Apache-2.0

package server

import (
	"slices"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/cni/cnitest"
	"picot.dev/picot/k8s/cni/request"
)

// kubectl delete vm --cascade=orphan removes the owner of the instance and of the reservation.
func TestOrphanedInstanceMigratesWithItsMACAndAddresses(t *testing.T) {
	for name, ifname := range map[string]string{"an interface of Multus": cnitest.FirstNIC, "another interface": "net1"} {
		t.Run(name, func(t *testing.T) {
			inRig(t, func(r *rig) {
				pod := r.VMPod("shop", "web")
				instance := metav1.ObjectMeta{Name: "web", UID: pod.OwnerReferences[0].UID}
				owned := instance
				owned.OwnerReferences = []metav1.OwnerReference{{APIVersion: "kubevirt.io/v1", Kind: request.KindVirtualMachine, Name: "web", UID: "vm", Controller: new(true)}}
				r.Owners.Store("shop/virtualmachines/web", metav1.ObjectMeta{Name: "web", UID: "vm"})
				r.Owners.Store("shop/virtualmachineinstances/web", owned)
				source := r.Request(pod, "red", ifname)
				testkit.Must(r.T, r.Add(source))

				r.Owners.Delete("shop/virtualmachines/web")
				r.Owners.Store("shop/virtualmachineinstances/web", instance)
				stored, err := r.o.Client.Endpoints("shop").Get(r.T.Context(), "vm.web.red", metav1.GetOptions{})
				testkit.Must(r.T, err)
				stored.OwnerReferences = nil
				r.API.Put(stored)

				next := pod.DeepCopy()
				next.Name = "target"
				next.UID = "target"
				next.Labels[request.MigrationLabel] = "job"
				target := r.Request(next, "red", ifname)
				testkit.Must(r.T, r.Add(target))
				got, want := target.Attachments[0], source.Attachments[0]
				if got.MAC != want.MAC || !slices.Equal(got.Addresses, want.Addresses) {
					r.T.Errorf("the target has %s and %v, want %s and %v", got.MAC, got.Addresses, want.MAC, want.Addresses)
				}
			})
		})
	}
}
