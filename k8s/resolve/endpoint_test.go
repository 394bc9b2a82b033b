// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"net/netip"
	"testing"

	"picot.dev/picot/internal/model"
)

func TestWhichBindingsAnEndpointMayUse(t *testing.T) {
	ref := func(namespace, name, uid string) model.EndpointRef {
		return model.EndpointRef{EndpointKey: model.EndpointKey{Namespace: namespace, Name: name}, UID: uid}
	}
	stored := Endpoint{Endpoint: model.Endpoint{EndpointRef: ref("a", "pod", "uid"), Node: "n1", Reservation: "vm"}, Version: model.Version{UID: "uid"}}
	kept, manifest := stored, stored
	kept.Kept = true
	manifest.Version = model.Version{}
	k := model.AddrKey("red", netip.MustParseAddr("10.0.0.1"))
	for _, c := range []struct {
		owner model.EndpointRef
		node  string
		// want holds four results. The first three say whether each of the variables stored, kept and manifest owns the
		// binding. The fourth says whether the binding is reserved for the endpoint in the variable stored.
		want [4]bool
	}{
		{ref("a", "pod", "uid"), "n1", [4]bool{true, true, true, false}},
		{ref("a", "pod", "earlier"), "n1", [4]bool{false, true, true, false}},
		{ref("a", "pod", "earlier"), "n2", [4]bool{false, false, true, false}},
		{ref("a", "pod", ""), "n2", [4]bool{false, false, true, true}},
		{ref("a", "vm", ""), "n1", [4]bool{false, false, false, true}},
		{ref("a", "other", ""), "n1", [4]bool{}},
		{ref("b", "pod", ""), "n1", [4]bool{}},
		{ref("b", "vm", ""), "n1", [4]bool{}},
	} {
		b := &model.Binding{Static: true, Endpoint: c.owner, Node: c.node}
		if got := [4]bool{stored.Owns(b), kept.Owns(b), manifest.Owns(b), stored.HasReservation(k, b)}; got != c.want {
			t.Errorf("binding of %s with UID %q on node %s: got %v, want %v", c.owner.EndpointKey, c.owner.UID, c.node, got, c.want)
		}
	}
}
