// SPDX-License-Identifier: Apache-2.0

package external

import (
	"testing"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

func TestOnlyTheARPProbesOfHostsPauseTheCheck(t *testing.T) {
	n := newEdgeNode(t, 0, model.Delta{})
	network := n.tables.State().Networks["red"]
	for from, want := range map[packet.MAC]bool{{2, 9}: true, network.ServerMAC(): false} {
		b := make([]byte, arpnd.ProbeLen)
		n.kernel.link.others = [][]byte{b[:arpnd.BuildProbe(b, arpnd.Prober{MAC: from}, packet.IPFrom4(10<<24|1), packet.Broadcast)]}
		if got := n.linkFacts(n.all["red"], &network).Probing; got != want {
			t.Errorf("a probe from %v pauses the check: %t, want the opposite", from, got)
		}
	}
}
