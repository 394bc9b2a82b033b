// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"fmt"
	"strings"
	"testing"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/yamlfile"
)

const webEndpoint = `apiVersion: picot.dev/v1alpha1
kind: NetworkEndpoint
metadata:
  name: web
spec:
  network: red
  nodeName: node1
  mac: "02:00:00:00:00:0b"
`

func indent(text string) string {
	return "  " + strings.ReplaceAll(strings.TrimSuffix(text, "\n"), "\n", "\n  ") + "\n"
}

// wantRefused checks that a file has an error, and whether it is refused as a whole.
func wantRefused(t *testing.T, text string, refused bool) {
	t.Helper()
	dir := t.TempDir()
	write(t, dir, "lab.yaml", lab, "refused.yaml", text)
	if s, errs := Load(dir); len(errs) == 0 || (s.Accepted == nil) != refused || len(s.Endpoints) != 1 {
		t.Errorf("%s\nis refused: %t, want %t; %d endpoints, want 1; errors: %v", text, s.Accepted == nil, refused, len(s.Endpoints), errs)
	}
}

func TestAnObjectThatIsClearlyNoPolicyRefusesNoFile(t *testing.T) {
	metadata := func(text string) string {
		return strings.Replace(webEndpoint, "  name: web\n", "  name: web\n"+indent(text), 1)
	}
	for name, text := range map[string]string{
		"a misspelt field":      strings.Replace(webEndpoint, "nodeName", "nodeNam", 1),
		"a policy's apiVersion": strings.Replace(webEndpoint, "picot.dev/v1alpha1", "k8s.cni.cncf.io/v1beta1", 1),
		"a common annotation":   metadata("annotations: {k8s.v1.cni.cncf.io/policy-for: red}") + "  typo: 1",
		"a label named kind":    metadata("labels: {kind: namespace}") + "  podLabels: {kind: MultiNetworkPolicy}\n  typo: 1",
		"an owner":              metadata("ownerReferences: [{apiVersion: k8s.cni.cncf.io/v1beta1, kind: MultiNetworkPolicy, name: db}]") + "  typo: 1",
		"a typed kustomization": "apiVersion: kustomize.config.k8s.io/v1beta1\nkind: Kustomization\npatches:\n- target: {kind: MultiNetworkPolicy, name: db}",
		"a ConfigMap":           "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata:\n  p.yaml: |\n" + indent(indent(dbPolicy)),
		"the policies' CRD":     "{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: a}, spec: {names: {kind: MultiNetworkPolicy}}}",
		"a definition":          "{apiVersion: k8s.cni.cncf.io/v1, kind: NetworkAttachmentDefinition, metadata: {name: a}}",
		"a NetworkPolicy":       "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: a}, spec: {podSelector: {}}}",
	} {
		t.Run(name, func(t *testing.T) { wantRefused(t, text, false) })
	}
}

func TestAMisplacedPolicyOrNamespaceRefusesItsFile(t *testing.T) {
	const namespace = "apiVersion: v1\nkind: Namespace\nmetadata:\n  name: shop\n  labels: {team: a}\n"
	for name, object := range map[string]string{"policy": dbPolicy, "Namespace": namespace} {
		for mistake, text := range map[string]string{
			"indented into a spec":            webEndpoint + indent(object),
			"indented below a scalar":         webEndpoint + indent(indent(object)),
			"indented into an invalid policy": dbPolicy + indent(object),
			"indented into a Namespace":       namespace + indent(object),
			"after an object":                 webEndpoint + object,
			"before an object":                object + webEndpoint,
			"after two dashes":                webEndpoint + "--\n" + object,
			"after an indented separator":     webEndpoint + " ---\n" + object,
			"after an open quote":             webEndpoint + "  interface: \"a\n" + object,
			"after a block":                   "a: [\nb: |\n  c\n" + object,
			"after a comment that ends in CR": "a: [ # b\r" + object,
			"in a list":                       "-\n" + indent(object),
			"in a misspelt List":              "apiVersion: v1\nkind: Lst\nitems:\n-\n" + indent(object),
			"in a List in a List":             "apiVersion: v1\nkind: List\nitems:\n- apiVersion: v1\n  kind: List\n  items:\n  -\n" + indent(indent(object)),
			"in a List without dashes":        "apiVersion: v1\nkind: List\nitems:\n" + indent(object),
			"as one string":                   fmt.Sprintf("%q", object),
			"as a string in a List":           "apiVersion: v1\nkind: List\nitems:\n- |\n" + indent(object),
			"from echo without -e":            strings.ReplaceAll(object, "\n", `\n`),
			"without colons":                  strings.ReplaceAll(object, ":", ""),
			"without spaces":                  strings.ReplaceAll(object, ": ", ":"),
			"with no-break spaces":            strings.ReplaceAll(object, " ", "\u00a0"),
			"with tabs":                       strings.ReplaceAll(object, "  ", "\t"),
			"with an anchor":                  strings.Replace(object, "kind:", "kind: &k\n ", 1) + "[",
			"in a template":                   "{{- if .Values.on }}\n" + object + "{{- end }}",
			"in lower case":                   strings.ToLower(object),
			"with a longer kind":              strings.NewReplacer("Policy", "Policyy", "Namespace", "Namespacee").Replace(object),
			"without a kind":                  strings.Replace(object, "kind:", "knd:", 1),
			"without a name":                  strings.NewReplacer("name:", "nam:", "v1", "v2").Replace(object),
		} {
			t.Run(name+" "+mistake, func(t *testing.T) { wantRefused(t, text, true) })
		}
	}
	for _, object := range []string{jsonPolicy("db"), teamA} {
		wantRefused(t, strings.NewReplacer(`"`, "", " ", "").Replace(object), true)
	}
	wantRefused(t, "{apiVersion:v1, kind:Namespace, metadata: {name: a}}", true)
	wantRefused(t, "{apiVersion:k8s.cni.cncf.io/v1beta1, kind:MultiNetworkPolicy, metadata: {name: a}}", true)
}

// Each character in turn is deleted, or gets punctuation in front of it.
func TestNoTypoInThePunctuationHidesAnObjectUnnoticed(t *testing.T) {
	const namespace = `{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"a"}}`
	escaped := strings.ReplaceAll(jsonPolicy("db"), "/", `\/`)
	for _, object := range []string{dbPolicy, escaped, teamA, namespace} {
		for at := range len(object) {
			for _, rest := range []string{`"`, "'", "{", "]", ",", ": ", "\n", "\t", ""} {
				text := object[:at] + rest + object[at:]
				if rest == "" {
					text = object[:at] + object[at+1:]
				}
				c := decode("f.yaml", yamlfile.Objects([]byte(text)))
				noticed := c.refused || len(c.objects) > 0
				for ref := range c.invalid {
					noticed = noticed || ref.Kind == "Namespace"
				}
				if !noticed {
					t.Errorf("%q is dropped, and the agent forwards; errors: %v", text, c.errors)
				}
			}
		}
	}
}

func TestAWrongAPIVersionIsNamed(t *testing.T) {
	want := map[string]string{"Node": "v1"}
	for name, k := range kinds() {
		want[name] = k.apiVersion
		if k.apiVersion == "" {
			want[name] = "picot.dev/v1alpha1"
		}
	}
	for kind, version := range want {
		for _, wrong := range []string{"picot.dev/v1", "picot.io/v1alpha1", "k8s.cni.cncf.io/v1"} {
			dir := t.TempDir()
			write(t, dir, "a.yaml", fmt.Sprintf("kind: %s\napiVersion: %s\nmetadata: {name: a}", kind, wrong))
			_, errs := Load(dir)
			wantErrors(t, dir, errs, fmt.Sprintf("a.yaml:2 apiVersion: %q is not supported: write %s,", wrong, version))
			for _, e := range errs {
				if code := e.Finding().Code; code != finding.ObjectInvalid {
					t.Errorf("%s of %s: the finding is %s, want %s", kind, wrong, code, finding.ObjectInvalid)
				}
			}
		}
	}
}
