// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"net/netip"
	"testing"

	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
)

func TestInvalidObjectInheritsNoStateFromItsNamesake(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		for uid, want := range map[types.UID]int{"first": 1, "recreated": 0} {
			s := resolverWithRed()
			e := podEndpoint("web", 0)
			e.UID = "first"
			s.SetEndpoint(podKey("web"), e.DeepCopy())
			if before := s.State(); restarts {
				s = resolverWithRed()
				s.Remember(before)
			}
			e.UID = uid
			e.Spec.MAC = "invalid"
			s.SetEndpoint(podKey("web"), e)
			if got := len(s.State().Endpoints); got != want {
				t.Errorf("the %s endpoint, after a restart: %t: %d are in effect, want %d", uid, restarts, got, want)
			}
		}
	}
	for uid, want := range map[types.UID]int{"first": 1, "recreated": 0} {
		s := newSnapshot("n1")
		node := &v1alpha1.SRv6Node{Name: "n2", UID: uid}
		node.Spec.Locator = "invalid"
		s.setNode(model.Node{Name: "n2", Locator: netip.MustParsePrefix("2001:db8::/64")}, Age{UID: "first"}, false, nil)
		s.SetNode("n2", node)
		if got := len(s.State().Nodes); got != want {
			t.Errorf("the %s node: %d are in effect, want %d", uid, got, want)
		}
	}
	// A checkpoint has no UIDs of Networks, so their IDs tell them apart.
	for id, want := range map[int32]int{1: 1, 2: 0} {
		s := newSnapshot("n1")
		s.Remember(resolverWithRed().State())
		red := redWithUID("unknown")
		red.Spec.ID = id
		red.Spec.Prefixes = []v1alpha1.Prefix{"invalid"}
		s.SetNetwork("red", red)
		if got := len(s.State().Networks); got != want {
			t.Errorf("the Network with the ID %d: %d are in effect, want %d", id, got, want)
		}
	}
}
