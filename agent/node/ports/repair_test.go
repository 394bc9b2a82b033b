// SPDX-License-Identifier: Apache-2.0

package ports

import (
	"testing"

	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/agent/node/manager"
	cniapi "picot.dev/picot/k8s/cni/api"
)

func TestOnlyTheTouchedPortIsChecked(t *testing.T) {
	n := newTestNode(t)
	n.settle()
	n.OnUpdate(&manager.Update{Now: n.now, Touched: 1})
	for name, a := range n.attached {
		if due := !a.checkAt.IsZero(); due != (name == "v1") {
			t.Errorf("v1 was touched, and a check of %s is due: %t", name, due)
		}
	}
}

func TestAnotherDeviceIsNotRenamedToALostPort(t *testing.T) {
	n := newTestNode(t)
	lost := &port{link: linkmon.Link{Type: "veth", Name: cniapi.DeviceName("id", "net1"), Index: 9}}
	if n.renameBack(lost) {
		t.Error("a device with the same MAC got the port's name")
	}
}
