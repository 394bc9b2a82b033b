// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"testing"

	"picot.dev/picot/agent/node/manager"
)

func TestUplinkIsAdoptedOnlyIfItIsTheSameDevice(t *testing.T) {
	for index, want := range map[int]bool{uplinkIndex: true, uplinkIndex + 1: false} {
		a, _, all := cluster(t, 2)
		a.syncOnce(all)
		if got := a.uplinks.Adopt(0, manager.OpenUplink{Device: uplinkName, IfIndex: index}); got != want {
			t.Errorf("the sockets of device %d are adopted: %t", index, got)
		}
	}
}
