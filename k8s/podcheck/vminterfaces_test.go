// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/k8s/cni/request"
)

func TestRequestOfAVMMatchesOnlyItsInterfaceAndNetwork(t *testing.T) {
	vm := &request.VM{Instance: &multus.VM{Interfaces: []multus.VMInterface{
		{Name: "front", ID: "pod1", Definition: "first"},
		{Name: "back", ID: "pod2", Definition: "second"},
	}}}
	pod := &corev1.Pod{}
	pod.Namespace = "shop"
	c := &checker{definitions: map[types.NamespacedName]definition{
		{Namespace: "shop", Name: "first"}:  {networks: []string{"red"}},
		{Namespace: "shop", Name: "second"}: {networks: []string{"blue"}},
	}}
	for _, x := range []struct {
		name, network         string
		selectsFront, awaited bool
	}{
		{"front", "", true, true},
		{"", "red", true, true},
		{"back", "", false, true},
		{"", "blue", false, true},
		{"front", "blue", false, false},
		{"side", "", false, false},
	} {
		call := &cniapi.Selection{Interface: x.name, Network: x.network}
		if got := vm.Selects(call, "red", "pod1"); got != x.selectsFront {
			t.Errorf("%s selects the interface front: %t", call.Target(), got)
		}
		if got := c.awaits(t.Context(), vm, pod, nil, call); got != x.awaited {
			t.Errorf("%s is awaited: %t", call.Target(), got)
		}
	}
}
