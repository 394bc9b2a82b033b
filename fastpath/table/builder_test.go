// SPDX-License-Identifier: Apache-2.0

package table_test

import (
	"testing"

	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk/walktest"
)

func TestNodeCannotMoveOverAnotherNodesLocator(t *testing.T) {
	n := walktest.NewNode(t)
	n.Must(n.SetNode(table.Node{Name: "node3", Locator: walktest.MustLocator("2001:db8:3::/64")}))
	for _, prefix := range []string{"2001:db8:3::/64", "2001:db8:3::/48"} {
		if n.SetNode(table.Node{Name: "node2", Locator: walktest.MustLocator(prefix)}) == nil {
			t.Errorf("node2 got the locator %s", prefix)
		}
	}
}

func TestPortIDNamesOneGeneration(t *testing.T) {
	n := walktest.NewNode(t)
	other := table.NewPortID(n.PortA.Index(), n.PortA.Generation()+1)
	if p := n.Snapshot().PortByID(other); p != nil {
		t.Errorf("found port %s by another port's ID", p.Name)
	}
}

func TestNewAnswerChangesNoEarlierSnapshot(t *testing.T) {
	b := table.NewBuilder()
	q := srv6.Question{Kind: srv6.AskNextHop, Network: 1}
	b.SetAnswer(q, 1)
	old := b.Snapshot()
	b.SetAnswer(q, 2)
	if old.Answers[q] != 1 {
		t.Error("the builder has changed a published snapshot")
	}
}
