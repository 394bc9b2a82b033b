// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/model"
)

const dbPolicy = `apiVersion: k8s.cni.cncf.io/v1beta1
kind: MultiNetworkPolicy
metadata:
  name: db
  annotations: {k8s.v1.cni.cncf.io/policy-for: red}
spec:
  ingress:
  - ports: [{port: 5432}]
`

func TestNoMistakeInAManifestLiftsAPolicy(t *testing.T) {
	edit := func(from, to string) string { return strings.Replace(dbPolicy, from, to, 1) }
	const (
		allows = "isolates true, rules 1, hidden 0"
		closed = "isolates true, rules 0, hidden 0"
		hidden = "isolates false, rules 0, hidden 1"
	)
	for _, c := range []struct{ name, text, want string }{
		{"a wrong value", edit("5432", "0"), closed},
		{"an unknown field in a rule", edit("ports", "port"), closed},
		{"a misspelled spec", edit("spec", "specs"), closed},
		{"a misspelled annotation", edit("policy-for", "policyfor"), closed},
		{"a wrong entry in the annotation", edit(": red", ": Red"), closed},
		{"a misspelled namespace", edit("name: db", "name: db\n  namespce: shop"), hidden},
		{"a misspelled kind", edit("MultiNetworkPolicy", "MultiNetworkPolicies"), hidden},
		{"the kind of another object", edit("MultiNetworkPolicy", "Network"), hidden},
		{"another version", edit("v1beta1", "v1"), hidden},
		{"broken YAML", edit("}]", "]"), hidden},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			r := running(dir)
			read := func(text, want string) {
				t.Helper()
				write(t, dir, "lab.yaml", lab, "policy.yaml", text)
				s, errs := readBoth(t, r)
				p := s.Policies[model.PolicyKey{Namespace: "default", Name: "db"}]
				isolates := p.Ingress.Isolates && slices.Contains(p.Networks, "red")
				got := fmt.Sprintf("isolates %t, rules %d, hidden %d", isolates, len(p.Ingress.Rules), len(s.Refused))
				if !strings.HasPrefix(got, want) || (len(errs) == 0) != (text == dbPolicy) {
					t.Errorf("%s, errors %v; want %s", got, errs, want)
				}
			}
			read(c.text, c.want)
			read(dbPolicy, allows)
			if c.want == hidden {
				read(c.text, "isolates true, rules 1, hidden 1")
			} else {
				read(c.text, closed)
			}
			read(dbPolicy, allows)
		})
	}
}

func TestAMisspeltSpecIsolatesBothDirections(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "lab.yaml", lab, "policy.yaml", strings.Replace(dbPolicy, "spec", "specs", 1))
	s, _ := Load(dir)
	if p := s.Policies[model.PolicyKey{Namespace: "default", Name: "db"}]; !p.Ingress.Isolates || !p.Egress.Isolates {
		t.Errorf("the policy %+v leaves a direction open", p)
	}
}

func TestThe65thEntryOfPolicyForClosesInAManifest(t *testing.T) {
	var others string
	for i := range 64 {
		others += fmt.Sprintf("n%d,", i)
	}
	before := strings.Replace(dbPolicy, "policy-for: red", `policy-for: "`+others+`"`, 1)
	dir := t.TempDir()
	r := running(dir)
	write(t, dir, "lab.yaml", lab, "policy.yaml", before)
	r.read()
	write(t, dir, "policy.yaml", strings.Replace(before, "n63,", "n63,n64,red", 1))
	s, errs := r.read()
	p := s.Policies[model.PolicyKey{Namespace: "default", Name: "db"}]
	if !slices.Contains(p.Networks, "red") || len(p.Ingress.Rules) > 0 || !strings.Contains(fmt.Sprint(errs), "split the policy") {
		t.Errorf("Networks %v, rules %v, errors %v; want red closed, and an error", p.Networks, p.Ingress.Rules, errs)
	}
}

func TestAnEndpointWithAnInvalidLabelIsRefused(t *testing.T) {
	for _, labels := range []string{"{app:web}", `{app: "web "}`, `{"a b": web}`, "{app: web*}"} {
		dir := t.TempDir()
		write(t, dir, "lab.yaml", strings.Replace(lab, "{app: web}", labels, 1))
		s, errs := Load(dir)
		_, accepted := s.Endpoints[model.EndpointKey{Namespace: "default", Name: "pod-a"}]
		if accepted || len(errs) != 1 || errs[0].Field != "spec.podLabels" {
			t.Errorf("%s: the endpoint is accepted: %t; errors: %v", labels, accepted, errs)
		}
	}
}

func TestAnEndpointCannotMoveToAnImpossibleNamespace(t *testing.T) {
	r := running(t.TempDir())
	write(t, r.dir, "lab.yaml", lab, "policy.yaml", dbPolicy)
	r.read()
	write(t, r.dir, "lab.yaml", strings.Replace(lab, "namespace: default", "namespace: Default", 1))
	s, errs := r.read()
	wantErrors(t, r.dir, errs, "lab.yaml:9 metadata.namespace")
	if len(s.Endpoints) > 0 {
		t.Errorf("got the endpoints %v, want none", s.Endpoints)
	}
}

func TestAnUnreadableFileMayHidePolicies(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "lab.yaml", lab)
	if err := os.Symlink("missing", filepath.Join(dir, "db.yaml")); err != nil {
		t.Fatal(err)
	}
	if s, errs := Load(dir); len(s.Refused) != 1 || len(errs) != 1 {
		t.Errorf("files that may hide policies: %v, errors: %v; want one of each", s.Refused, errs)
	}
}

func TestLabelsOfNamespaces(t *testing.T) {
	const namespace = "{apiVersion: v1, kind: Namespace, metadata: {name: default, labels: {team: %s}}}"
	notA := model.Selector{{Key: "team", Operator: model.OpNotIn, Values: []string{"a"}}}
	for text, want := range map[string]string{
		"": "true true", fmt.Sprintf(namespace, "a"): "false true", fmt.Sprintf(namespace, "b"): "true true", fmt.Sprintf(namespace, "[a]"): "false false",
	} {
		dir := t.TempDir()
		write(t, dir, "lab.yaml", lab, "namespace.yaml", text)
		s, _ := Load(dir)
		if got := fmt.Sprint(notA.MatchesNamespace("default", s.Namespaces)); got != want {
			t.Errorf("%q: matches and known: %s, want %s", text, got, want)
		}
	}
}

// A policy is refused if one of its peers has a misspelt field. If the reader ignored the field, the peer would match
// more endpoints than intended.
func TestMisspeltFieldOfAPeerIsRefused(t *testing.T) {
	const isolation = "isolation: {allow: [{from: [{outside: true}], to: [{sameNamespace: true, podSelectr: {}}]}]}"
	dir := t.TempDir()
	write(t, dir, "lab.yaml", strings.Replace(lab, "mtu: 1446", isolation, 1))
	s, errs := Load(dir)
	if _, accepted := s.Networks["red"]; accepted || !strings.Contains(fmt.Sprint(errs), "podSelectr") {
		t.Errorf("the Network is accepted: %t; errors: %v", accepted, errs)
	}
}

func TestEquallyNamedObjectsStayInTheirNamespaces(t *testing.T) {
	const objects = `{apiVersion: v1, kind: Namespace, metadata: {name: %[1]s, labels: {team: %[1]s}}}
---
apiVersion: picot.dev/v1alpha1
kind: NetworkEndpoint
metadata: {name: db, namespace: %[1]s}
spec: {network: red, nodeName: node1, mac: "02:00:00:00:01:0%[2]d", addresses: [10.0.0.2%[2]d], interface: %[1]s}
---
`
	dir := t.TempDir()
	write(t, dir, "lab.yaml", lab)
	namespaces := []string{"shop", "bank"}
	for i, namespace := range namespaces {
		policy := strings.Replace(dbPolicy, "name: db", "name: db\n  namespace: "+namespace, 1)
		write(t, dir, namespace+".yaml", fmt.Sprintf(objects, namespace, i)+policy)
	}
	s, errs := Load(dir)
	if len(errs) > 0 {
		t.Fatal(errs)
	}
	for _, namespace := range namespaces {
		if e := s.Endpoints[model.EndpointKey{Namespace: namespace, Name: "db"}]; e.Interface != namespace {
			t.Errorf("%s has the endpoint %+v", namespace, e)
		}
		if p := s.Policies[model.PolicyKey{Namespace: namespace, Name: "db"}]; !p.Ingress.Isolates {
			t.Errorf("%s has the policy %+v", namespace, p)
		}
		if team := s.Namespaces[namespace].Labels["team"]; team != namespace {
			t.Errorf("%s has the label team=%s", namespace, team)
		}
	}
}
