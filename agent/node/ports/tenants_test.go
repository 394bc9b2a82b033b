// SPDX-License-Identifier: Apache-2.0

package ports

import (
	"strings"
	"testing"

	"picot.dev/picot/internal/model"
	cniapi "picot.dev/picot/k8s/cni/api"
)

func TestStateOfAnEndpointNamesNoPredecessorOfAnotherNamespace(t *testing.T) {
	for namespace, named := range map[string]bool{v1.Namespace: true, "bank": false} {
		n := newTestNode(t)
		n.settle()
		n.fake.Fail("close v1", 100)
		next := model.EndpointKey{Namespace: namespace, Name: "next"}
		n.giveV1To(next)
		n.settle()
		if why := n.States()[next].Why; strings.Contains(why, v1.String()) != named {
			t.Errorf("%s has the state %q", next, why)
		}
	}
}

// A port may use the addresses of its workload's other ports.
func TestWorkloadsOfTwoNamespacesAreNeverTheSame(t *testing.T) {
	of := func(namespace, name, instance string) string {
		return workloadOf(model.EndpointKey{Namespace: namespace, Name: name}, instance, cniapi.DeviceName("id", name))
	}
	pod := of("shop", "web.net1", "")
	vm := of("shop", "source.net1", "web")
	for name, c := range map[string]struct {
		a, b string
		same bool
	}{
		"two interfaces of a pod":        {pod, of("shop", "web.net2", ""), true},
		"two pods of a VM":               {vm, of("shop", "target.net1", "web"), true},
		"two pods":                       {pod, of("shop", "db.net1", ""), false},
		"two VMs":                        {vm, of("shop", "source.net1", "db"), false},
		"equally named pods":             {pod, of("bank", "web.net1", ""), false},
		"equally named VMs":              {vm, of("bank", "source.net1", "web"), false},
		"a pod and a VM":                 {pod, vm, false},
		"a pod and a hand-made endpoint": {pod, workloadOf(model.EndpointKey{Namespace: "shop", Name: "web.net2"}, "", "v1"), false},
	} {
		if (c.a == c.b) != c.same {
			t.Errorf("%s: got the workloads %q and %q", name, c.a, c.b)
		}
	}
}
