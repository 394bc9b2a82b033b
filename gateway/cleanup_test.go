// SPDX-License-Identifier: Apache-2.0

package gateway

import (
	"testing"

	"picot.dev/picot/gateway/static"
	"picot.dev/picot/gateway/topology"
)

func TestOnlyPicotsRowsOfThisNodeAreCleanedUp(t *testing.T) {
	c := &Controller{cfg: Config{Node: "n1"}}
	own := topology.RouterPort("red", "n1")
	rows := []static.Row{
		{Port: own, Ours: true},
		{Port: topology.RouterPort("red", "n2"), Ours: true},
		{Port: topology.RouterPort("blue", "n1")},
	}
	got := newStaticReconciler(c).ports(nil, &Inputs{}, rows, nil)
	if len(got) != 1 || got[0].Name != own || got[0].Role != static.Gone {
		t.Errorf("got the ports %+v, want only %s, which is gone", got, own)
	}
}
