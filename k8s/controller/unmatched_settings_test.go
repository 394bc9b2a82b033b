// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"fmt"
	"regexp"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	sigsyaml "sigs.k8s.io/yaml"

	"picot.dev/picot/k8s/api/v1alpha1"
)

func TestSettingsThatMatchNothingAreReported(t *testing.T) {
	known := newKnownNamespaces([]*corev1.Namespace{
		{ObjectMeta: metav1.ObjectMeta{Name: "shop", Labels: map[string]string{corev1.LabelMetadataName: "shop", "team": "a"}}},
	})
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
		for _, f := range known.check(&n) {
			got += string(f.Severity) + " " + f.Cause
		}
		if (got == "") != (want == "") || !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("%s: got %q, want %q", spec, got, want)
		}
	}
}
