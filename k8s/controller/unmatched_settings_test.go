// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	sigsyaml "sigs.k8s.io/yaml"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
)

func TestSettingsThatMatchNothingAreReported(t *testing.T) {
	known := newLabelChecks(checkNamespaces)
	known.set("shop", labelled("shop", "team", "a"))
	named := func(operator, names string) string {
		return fmt.Sprintf("namespaceSelector: {matchExpressions: [{key: %s, operator: %s, values: [%s]}]}", corev1.LabelMetadataName, operator, names)
	}
	rule := func(list, peer string) string {
		return fmt.Sprintf("isolation: {%s: [{from: [{sameNamespace: true}], to: [{%s}]}]}", list, peer)
	}
	const typo = `workload .* names "shpo",`
	for spec, want := range map[string]string{
		`grants: [{namespaces: [shop, "*"]}]`:                        "",
		`grants: [{namespaces: [shop]}, {namespaces: [shop, shpo]}]`: `workload spec.grants\[1].namespaces names "shpo",`,

		named("NotIn", "shop"): "",
		named("NotIn", "shpo"): typo,
		named("In", "shpo"):    "",

		rule("deny", named("In", "shop")):       "",
		rule("deny", named("In", "shop, shpo")): typo,
		rule("deny", named("NotIn", "shpo")):    "",
		rule("allow", named("In", "shpo")):      "",
		rule("allow", named("NotIn", "shpo")):   typo,

		rule("deny", "namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: shpo}}"): typo,
		rule("deny", "namespaceSelector: {matchLabels: {team: a}}"):                           "",
		rule("deny", "namespaceSelector: {matchLabels: {taem: a}}"):                           "note .* matches no namespace",

		"prefixes: [10.0.0.0/24], allocation: {exclude: [10.0.0.1/32, 10.0.0.0/16]}": "",
		"prefixes: [10.0.0.0/24], allocation: {exclude: [10.0.1.1/32]}":              "workload .* 10.0.1.1/32",
	} {
		var n v1alpha1.Network
		if err := sigsyaml.UnmarshalStrict([]byte("{"+spec+"}"), &n.Spec); err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, f := range checkNamespaces(known, &n) {
			got += string(f.Severity) + " " + f.Cause
		}
		if (got == "") != (want == "") || !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("%s: got %q, want %q", spec, got, want)
		}
	}
}

// denying returns a Network with a rule that denies the traffic to the namespaces of one selector.
func denying(t *testing.T, name, key, operator, values string) *v1alpha1.Network {
	t.Helper()
	const spec = "isolation: {deny: [{to: [{namespaceSelector: {matchExpressions: [{key: %s, operator: %s, values: [%s]}]}}]}]}"
	n := &v1alpha1.Network{Name: name}
	testkit.Must(t, sigsyaml.UnmarshalStrict(fmt.Appendf(nil, spec, key, operator, values), &n.Spec))
	return n
}

func labelled(name, key, value string) labels.Set {
	return labels.Set{corev1.LabelMetadataName: name, key: value}
}

func TestUnmatchedSelectorsFollowEachChange(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	oneOf := func(list ...string) string { return list[r.IntN(len(list))] }
	checks := newLabelChecks(checkNamespaces)
	networks := map[string]*v1alpha1.Network{}
	for range 2000 {
		name := oneOf("a", "b", "c")
		switch r.IntN(8) {
		case 0:
			networks[name] = denying(t, name, oneOf("team", "tier", corev1.LabelMetadataName), oneOf("In", "NotIn"), oneOf("a", "b"))
			checks.stale[name] = true
		case 1:
			networks[name] = denying(t, name, oneOf("team", "tier"), oneOf("Exists", "DoesNotExist"), "")
			checks.stale[name] = true
		case 2:
			delete(networks, name)
			checks.stale[name] = true
		case 3, 4:
			checks.remove(name)
		default:
			checks.set(name, labelled(name, oneOf("team", "tier"), oneOf("a", "b", "")))
		}
		found := checks.findings(func(name string) *v1alpha1.Network { return networks[name] })
		want := 0
		for name, n := range networks {
			selector, err := metav1.LabelSelectorAsSelector(n.Spec.Isolation.Deny[0].To[0].NamespaceSelector.Standard())
			testkit.Must(t, err)
			if slices.ContainsFunc(slices.Collect(maps.Values(checks.labels)), func(set labels.Set) bool { return selector.Matches(set) }) {
				continue
			}
			want++
			if !slices.ContainsFunc(found, func(f finding.Finding) bool { return f.Object.Name == name }) {
				t.Fatalf("no finding for %q with the namespaces %v", selector, checks.labels)
			}
		}
		if len(found) != want {
			t.Fatalf("got the findings %v, want %d", found, want)
		}
	}
}

func TestOneNamespaceIsCheckedAtTheSameCostAmongManyTenants(t *testing.T) {
	testkit.InOwnProcess(t, func() {
		pages := func(tenants int) int {
			checks := newLabelChecks(checkNamespaces)
			networks := map[string]*v1alpha1.Network{}
			network := func(name string) *v1alpha1.Network { return networks[name] }
			for i := range tenants {
				name := fmt.Sprint("tenant-", i)
				networks[name] = denying(t, name, "tenant", "In", name)
				checks.stale[name] = true
				checks.set(name, labelled(name, "tenant", name))
			}
			checks.findings(network)
			return testkit.PagesVisited(t, func(round int) {
				checks.set("tenant-0", labelled("tenant-0", "tenant", fmt.Sprint("tenant-", round%2)))
				if found := checks.findings(network); len(found) != round%2 {
					t.Errorf("round %d: got the findings %v", round, found)
				}
			})
		}
		if few, many := pages(50), pages(5000); many > few*3/2 {
			t.Errorf("a new label visits %d pages of memory among few tenants, and %d among many", few, many)
		}
	})
}

func TestSelectorOfManyNetworksVisitsEachNamespaceOnce(t *testing.T) {
	const tenants = 100
	checks := newLabelChecks(checkNamespaces)
	networks := map[string]*v1alpha1.Network{}
	for i := range tenants {
		name := fmt.Sprint("tenant-", i)
		networks[name] = denying(t, name, "tier", "DoesNotExist", "")
		checks.stale[name] = true
		checks.set(name, labelled(name, "tier", "web"))
	}
	found := checks.findings(func(name string) *v1alpha1.Network { return networks[name] })
	if len(found) != tenants || checks.visits != tenants {
		t.Errorf("got %d findings after %d visits, want %d of both", len(found), checks.visits, tenants)
	}
}

func TestNodeSelectorsAreCheckedOnlyAfterAChange(t *testing.T) {
	const count = 100
	checks := newLabelChecks(checkNodes)
	networks := map[string]*v1alpha1.Network{}
	for i := range count {
		name := fmt.Sprint("n", i)
		networks[name] = &v1alpha1.Network{Name: name}
		testkit.Must(t, sigsyaml.UnmarshalStrict(fmt.Appendf(nil, "external: {nodeSelector: {matchLabels: {rack: %s}}}", name), &networks[name].Spec))
		checks.stale[name] = true
		checks.set(name, labels.Set{"rack": name})
	}
	for _, step := range []struct {
		name             string
		change           func()
		findings, visits int
	}{
		{"the start", func() {}, 0, count},
		{"no change", func() {}, 0, 0},
		{"a Node's new status", func() { checks.set("n0", labels.Set{"rack": "n0"}) }, 0, 0},
		{"a Node loses its label", func() { checks.set("n0", nil) }, 1, 0},
		{"a new Node has that label", func() { checks.set("new", labels.Set{"rack": "n0"}) }, 0, 1},
		{"a Node is deleted", func() { checks.remove("n1") }, 1, 0},
	} {
		checks.visits = 0
		step.change()
		found := checks.findings(func(name string) *v1alpha1.Network { return networks[name] })
		if len(found) != step.findings || checks.visits != step.visits {
			t.Errorf("%s: got %d findings after %d visits, want %d after %d", step.name, len(found), checks.visits, step.findings, step.visits)
		}
	}
}
