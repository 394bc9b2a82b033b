// SPDX-License-Identifier: Apache-2.0

package table

import (
	"testing"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
)

func TestMemberOfANodeWithoutAnSRv6NodeIsNotPresent(t *testing.T) {
	b := NewBuilder()
	node := testNode(1)
	node.Alive = true
	testkit.Must(t, b.SetNetwork(model.Network{Name: "red", ID: 1}))
	testkit.Must(t, b.SetNode(node))
	testkit.Must(t, b.SetFDB(1, FDBEntry{MAC: testMAC(1), Node: node.Name, Segment: 1}))
	present := func() bool {
		s := b.Snapshot()
		net, _ := s.NetworkByID(1)
		return s.IsPresent(s.FDB(net, testMAC(1).Uint64()))
	}
	if !present() {
		t.Fatal("the member of a living node is not present")
	}
	b.DeleteNode(node.Name)
	if present() {
		t.Error("the member of a deleted node is present")
	}
}
