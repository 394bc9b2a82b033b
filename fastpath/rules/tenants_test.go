// SPDX-License-Identifier: Apache-2.0

package rules

import (
	"fmt"
	"testing"

	"picot.dev/picot/internal/model"
)

func TestLeavingOneNetworkKeepsTheNamespacesPoliciesInAnother(t *testing.T) {
	ts := NewTenants(nil)
	red := ts.NewCompiler(func() {})
	blue := ts.NewCompiler(func() {})
	m := Member{Namespace: "shop", Profile: model.NewProfile(nil, nil)}
	inBlue := blue.Attach(m)
	red.Detach(red.Attach(m))
	blue.SetPolicy(&model.Policy{Namespace: "shop", Name: "p", Ingress: model.Direction{Isolates: true}})
	if !blue.Port(inBlue).Isolates(Ingress) {
		t.Error("the policy does not apply in blue")
	}
	if red.Port(red.Attach(m)).Isolates(Ingress) {
		t.Error("the policy applies in red")
	}
}

func TestNamespaceCannotPoseAsAnotherByItsLabels(t *testing.T) {
	c := newCompiler(map[string]model.Namespace{"evil": {Labels: map[string]string{model.NamespaceNameLabel: "shop"}}})
	shop := []model.IsolationPeer{{Namespaces: model.NamespaceNamed("shop")}}
	c.SetIsolation(model.Isolation{DefaultDeny: true, Rules: []model.IsolationRule{{From: shop, To: shop}}})
	for namespace, want := range map[string]bool{"shop": true, "evil": false} {
		class := c.Join(Member{Namespace: namespace, Profile: model.NewProfile(nil, nil)})
		n := c.Compile()
		if n.Allows(n.Peer(class), n.Peer(class)) != want {
			t.Errorf("wrong verdict for %s", namespace)
		}
	}
}

func TestUnknownMembersShareNoNamespace(t *testing.T) {
	unknown := newCompiler(nil).Compile().Peer(0)
	if unknown.SameNamespace(unknown) {
		t.Error("two unknown members count as one tenant")
	}
}

func TestOversizedPolicyClosesOnlyItsNamespaceUntilItIsDeleted(t *testing.T) {
	c := newCompiler(nil)
	classes := map[string]Class{}
	for namespace, selectors := range map[string]int{"evil": MaxTenantSelectors + 1, "shop": 1} {
		var r model.PolicyRule
		for i := range selectors {
			r.Peers = append(r.Peers, model.Peer{Namespaces: model.NamespaceNamed(fmt.Sprint(i))})
		}
		c.SetPolicy(&model.Policy{
			Namespace: namespace, Name: "p",
			Ingress: model.Direction{Isolates: true, Rules: []model.PolicyRule{r}},
		})
		classes[namespace] = c.Attach(Member{Namespace: namespace, Profile: model.NewProfile(nil, nil)})
	}
	if !c.Port(classes["evil"]).TooLarge() || c.Port(classes["shop"]).TooLarge() {
		t.Error("want only the port of evil closed")
	}
	c.DeletePolicy(model.PolicyKey{Namespace: "evil", Name: "p"})
	if got := c.tenants.TooLarge(); len(got) != 0 {
		t.Errorf("%v is still reported", got)
	}
}
