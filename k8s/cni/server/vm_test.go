// SPDX-License-Identifier: Apache-2.0

package server

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/cni/cnitest"
	"picot.dev/picot/k8s/cni/request"
)

func TestPodCannotPoseAsTheLauncherOfAnotherInstance(t *testing.T) {
	inRig(t, func(r *rig) {
		const own = "instance-shop-web"
		for _, c := range []struct {
			namespace, owner, label string
			want                    bool
		}{
			{"shop", own, own, true},
			{"bank", own, own, false},
			{"shop", own, "earlier", false},
			{"shop", "earlier", "earlier", false},
		} {
			pod := r.VMPod("shop", "web")
			pod.Namespace = c.namespace
			pod.OwnerReferences[0].UID = types.UID(c.owner)
			pod.Labels[request.CreatedByLabel] = c.label
			vm, err := r.ReadVM(r.T.Context(), &pod.ObjectMeta)
			if err != nil || (vm != nil) != c.want {
				r.T.Errorf("%+v: got the VM %v and the error %v", c, vm, err)
			}
		}
	})
}

func TestInstanceBelongsOnlyToTheVirtualMachineOfItsName(t *testing.T) {
	inRig(t, func(r *rig) {
		r.Owners.Store("shop/virtualmachines/web", metav1.ObjectMeta{Name: "web", UID: "vm"})
		machine := metav1.OwnerReference{APIVersion: "kubevirt.io/v1", Kind: request.KindVirtualMachine, Name: "web", UID: "vm", Controller: new(true)}
		for name, want := range map[string]string{"web": request.KindVirtualMachine, "db": request.KindInstance} {
			pod := r.VMPod("shop", name)
			instance := metav1.ObjectMeta{Name: name, UID: pod.OwnerReferences[0].UID, OwnerReferences: []metav1.OwnerReference{machine}}
			r.Owners.Store("shop/virtualmachineinstances/"+name, instance)
			vm, err := r.ReadVM(r.T.Context(), &pod.ObjectMeta)
			testkit.Must(r.T, err)
			if vm.Owner.Kind != want {
				r.T.Errorf("the addresses of %s belong to a %s, want a %s", name, vm.Owner.Kind, want)
			}
		}
	})
}

func TestMACFollowsOneInterfaceOfOneVM(t *testing.T) {
	inRig(t, func(r *rig) {
		macAt := func(namespace, network, ifname string) string {
			call := r.Request(r.VMPod(namespace, "web"), network, ifname)
			testkit.Must(r.T, r.Add(call))
			r.Del(call)
			return call.Attachments[0].MAC
		}
		first := macAt("shop", "red", cnitest.FirstNIC)
		second := macAt("shop", "red", cnitest.SecondNIC)
		if second == first {
			r.T.Error("two interfaces share a MAC")
		}
		if macAt("bank", "blue", cnitest.FirstNIC) == first {
			r.T.Error("a VM got the MAC of its namesake in another namespace")
		}
		if macAt("shop", "blue", cnitest.SecondNIC) != second || macAt("shop", "red", cnitest.FirstNIC) != first {
			r.T.Error("an interface lost its MAC")
		}
	})
}

func TestVMBringsNoChosenMACIntoANetworkThatForbidsIt(t *testing.T) {
	inRig(t, func(r *rig) {
		r.EditRed(`{"grants": [{"namespaces": ["shop"], "chooseMAC": false}]}`)
		for name, mac := range map[string]string{"default": "", "chosen": "02:00:00:00:00:01"} {
			call := r.Request(r.VMPod("shop", name), "blue", cnitest.FirstNIC)
			call.MAC = mac
			testkit.Must(r.T, r.Add(call))
			r.Del(call)
		}
		r.RunPod(r.VMPod("shop", "default"))
		r.Refuses(r.Request(r.VMPod("shop", "chosen"), "red", cnitest.FirstNIC), "does not let this VM")
	})
}
