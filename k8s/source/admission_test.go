// SPDX-License-Identifier: Apache-2.0

package source

import (
	"errors"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// selecting returns the Network red, which admits the namespaces that have the given label. If key is empty, the
// Network has no selector.
func selecting(key, value string) *v1alpha1.Network {
	n := network("red", 1, 1, "10.0.0.0/24")
	n.Spec.NamespaceSelector.MatchLabels = map[string]string{key: value}
	if key == "" {
		n.Spec.NamespaceSelector = nil
	}
	return n
}

func namespace(team string) *corev1.Namespace {
	return &corev1.Namespace{Name: "default", Labels: map[string]string{"team": team}}
}

func withReady(e *v1alpha1.NetworkEndpoint, status metav1.ConditionStatus, reason string) *v1alpha1.NetworkEndpoint {
	e.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionReady, Status: status, Reason: reason}}
	return e
}

var keyA = model.EndpointKey{Namespace: "default", Name: "a"}

// An endpoint takes effect only after its Network has admitted it. Until then the endpoint gets no bindings, and its
// node does not watch the network's bindings. Labels and finalizers do not prove admission, because a tenant can write
// them.
func TestTenantCannotForgeAdmission(t *testing.T) {
	a := func() *v1alpha1.NetworkEndpoint { return endpoint("a", "red", 1, "10.0.0.1") }
	own := selecting(corev1.LabelMetadataName, "default")
	other := selecting(corev1.LabelMetadataName, "other")
	forged := a()
	later := a()
	successor := other.DeepCopy()
	forged.Finalizers = []string{v1alpha1.EndpointFinalizer}
	forged.Labels = map[string]string{cniapi.Label: "x"}
	later.UID = "later"
	successor.UID = "successor"
	for _, c := range []struct {
		name    string
		objects []any
		carried bool
		problem error
	}{
		{"selected by name", []any{own, a()}, true, nil},
		{"not selected", []any{other, a()}, false, model.ErrNotSelected},
		{"no such network", []any{a()}, false, model.ErrUnknown},
		{"written before the network", []any{a(), other}, false, model.ErrNotSelected},
		{"with the plugin's label and finalizer", []any{other, forged}, false, model.ErrNotSelected},
		{"labels not read yet", []any{selecting("team", "a"), a()}, false, nil},
		{"selected by label", []any{selecting("team", "a"), a(), namespace("a")}, true, nil},
		{"another label", []any{selecting("team", "a"), a(), namespace("b")}, false, model.ErrNotSelected},
		{"label removed", []any{selecting("team", "a"), a(), namespace("a"), namespace("b")}, true, model.ErrNotSelected},
		{"selector widened", []any{other, a(), own}, true, nil},
		{"selector narrowed", []any{own, a(), other}, true, model.ErrNotSelected},
		{"narrowed before a restart", []any{withReady(a(), "True", "Programmed"), other}, true, model.ErrNotSelected},
		{"narrowed while the device is away", []any{withReady(a(), "False", v1alpha1.ReasonNoPort), other}, true, model.ErrNotSelected},
		{"refused before a restart", []any{withReady(a(), "False", "NamespaceNotSelected"), other}, false, model.ErrNotSelected},
		{"a later endpoint of that name", []any{own, a(), other, later}, false, model.ErrNotSelected},
		{"a later network of that name", []any{own, a(), successor}, false, model.ErrNotSelected},
		{"no selector, new", []any{selecting("", ""), a()}, false, model.ErrNotSelected},
		{"no selector, running", []any{selecting("", ""), withReady(a(), "True", "Programmed")}, true, nil},
		{"invalid selector", []any{selecting("no key", "a"), a()}, false, model.ErrNotSelected},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := newProjection("n1")
			for _, o := range c.objects {
				put(p, o, false)
				p.Take()
			}
			_, carried := p.State().Endpoints[keyA]
			claims := len(p.Claimants(model.MACKey("red", macOf(1)))) > 0
			hosted := p.Hosted()["red"]
			if carried != c.carried || claims != c.carried || hosted != c.carried {
				t.Errorf("the endpoint is in effect: %t, gets bindings: %t, its network is watched: %t; want all %t", carried, claims, hosted, c.carried)
			}
			list := p.allProblems()[model.Ref{Kind: v1alpha1.KindNetworkEndpoint, Namespace: keyA.Namespace, Name: keyA.Name}]
			if (len(list) == 0) != (c.problem == nil) || (len(list) > 0 && (!errors.Is(&list[0], c.problem) || list[0].Kept != c.carried)) {
				t.Errorf("problems %+v, want %v", list, c.problem)
			}
		})
	}
}

// A Network keeps the ID that is in its status, even if an older Network asks for the same ID. Age is unreliable:
// creation times are whole seconds, and a restore from a backup resets them.
func TestIDInTheStatusCannotBeTaken(t *testing.T) {
	p, allocated := newProjection("n1"), network("allocated", 0, 1)
	put(p, allocated, false)
	if len(p.State().Networks)+len(p.allProblems()) != 0 {
		t.Errorf("before the allocation: networks %v, problems %v", p.State().Networks, p.allProblems())
	}
	allocated.Status.ID = 7
	put(p, allocated, false)
	put(p, network("older", 7, 9), false)
	if p.State().Networks["allocated"].ID != 7 || len(p.State().Networks) != 1 || len(p.NetworkProblems("older")) != 1 {
		t.Errorf("got the networks %v and the problems %v, want ID 7 for allocated and a problem for older", p.State().Networks, p.allProblems())
	}
}
