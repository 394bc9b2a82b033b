// SPDX-License-Identifier: Apache-2.0

package xdp

import (
	"testing"

	"github.com/cilium/ebpf"

	"picot.dev/picot/internal/testkit"
)

// Far more devices come and go than the node has ports, and some indexes return as another port.
func TestFanoutLoadsOneProgramForAllPorts(t *testing.T) {
	testkit.RequireRoot(t)
	const maxPorts = 4
	f := NewFanout(maxPorts)
	defer f.Close()
	programs := map[ebpf.ProgramID]bool{}
	var devices [maxPorts]int
	for i := range 200 {
		devices[i%maxPorts] = 1 + i%(maxPorts+1) + i/20*100
		_, err := f.ProgramFor(1+i%maxPorts, devices[i%maxPorts])
		testkit.Must(t, err)
		info, err := f.objects.PicotFanout.Info()
		testkit.Must(t, err)
		id, _ := info.ID()
		programs[id] = true
		for _, device := range devices[:min(i+1, maxPorts)] {
			if err := f.objects.PicotFragments.Lookup(uint32(device), &fanoutRecentPackets{}); err != nil {
				t.Fatalf("the entries of device %d, which is still a port: %v", device, err)
			}
		}
	}
	if len(programs) != 1 {
		t.Errorf("%d programs were loaded, want one", len(programs))
	}
}
