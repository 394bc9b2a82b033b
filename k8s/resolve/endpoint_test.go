// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"maps"
	"net/netip"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
)

func TestWhichBindingsAnEndpointMayUse(t *testing.T) {
	ref := func(namespace, name, uid string) model.EndpointRef {
		return model.EndpointRef{Namespace: namespace, Name: name, UID: uid}
	}
	stored := Endpoint{EndpointRef: ref("a", "pod", "uid"), Node: "n1", Reservation: "vm", Version: model.Version{UID: "uid"}}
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

func redWithUID(uid types.UID) *v1alpha1.Network {
	return &v1alpha1.Network{
		Name: "red", UID: uid,
		Spec: v1alpha1.NetworkSpec{ID: 1, NamespaceSelector: &v1alpha1.LabelSelector{}},
	}
}

func resolverWithRed() *snapshot {
	s := newSnapshot("n1")
	s.SetNetwork("red", redWithUID("first"))
	return s
}

func TestEquallyNamedEndpointsOfTwoNamespacesShareNoDevice(t *testing.T) {
	s := resolverWithRed()
	older := model.EndpointKey{Namespace: "bank", Name: "web"}
	younger := model.EndpointKey{Namespace: "shop", Name: "web"}
	for _, key := range []model.EndpointKey{older, younger} {
		o := podEndpoint(key.Name, 0)
		o.Namespace = key.Namespace
		o.UID = types.UID(key.Namespace)
		o.Spec.Interface = "v1"
		s.SetEndpoint(key, o)
	}
	for _, want := range []model.EndpointKey{older, younger} {
		if got := slices.Collect(maps.Keys(s.State().Endpoints)); len(got) != 1 || got[0] != want {
			t.Errorf("the device belongs to %v, want %s", got, want)
		}
		s.SetEndpoint(want, nil)
	}
}

func TestEndpointOfAnotherNodeIsIgnored(t *testing.T) {
	for node, want := range map[string]int{"n1": 1, "n2": 0} {
		s := resolverWithRed()
		o := podEndpoint("web", 0)
		o.Spec.NodeName = node
		s.SetEndpoint(podKey("web"), o)
		if got := len(s.State().Endpoints); got != want {
			t.Errorf("%d endpoints of %s are in effect, want %d", got, node, want)
		}
	}
}

func TestRunningPodIgnoresAnotherEndpointOfItsName(t *testing.T) {
	s := resolverWithRed()
	s.Keep(podKey("web"), podEndpoint("web", 0), "first")
	other := podEndpoint("web", 0)
	other.UID = "other"
	other.Spec.Interface = "other"
	other.Spec.Network = "blue"
	s.SetEndpoint(podKey("web"), other)
	if e, _ := s.Endpoint(podKey("web")); e.Network != "red" || !e.Missing {
		t.Errorf("the running pod has the endpoint %+v", e)
	}
}

func TestRunningPodStaysOnlyInTheNetworkThatAdmittedIt(t *testing.T) {
	for uid, want := range map[types.UID]int{"first": 1, "recreated": 0} {
		s := newSnapshot("n1")
		red := redWithUID(uid)
		red.Spec.NamespaceSelector.MatchLabels = map[string]string{corev1.LabelMetadataName: "bank"}
		s.SetNetwork("red", red)
		s.Keep(podKey("web"), podEndpoint("web", 0), "first")
		if got := len(s.State().Endpoints); got != want {
			t.Errorf("the %s Network has %d members, want %d", uid, got, want)
		}
	}
}
