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

// wantHidden checks that a file is refused, and whether a starting agent waits for it.
func wantHidden(t *testing.T, text string, hidden bool) {
	t.Helper()
	dir := t.TempDir()
	write(t, dir, "lab.yaml", lab, "refused.yaml", text)
	if s, errs := Load(dir); len(errs) == 0 || (len(s.HiddenPolicies) > 0) != hidden || len(s.Endpoints) != 1 {
		t.Errorf("%s\nhides a policy: %t, want %t; %d endpoints, want 1; errors: %v", text, len(s.HiddenPolicies) > 0, hidden, len(s.Endpoints), errs)
	}
}

func TestMentioningAPolicyStopsNoForwarding(t *testing.T) {
	const words = "for the MultiNetworkPolicy, see policy-for in k8s.cni.cncf.io/v1beta1"
	metadata := func(text string) string {
		return strings.Replace(webEndpoint, "  name: web\n", "  name: web\n"+indent(text), 1)
	}
	for name, text := range map[string]string{
		"a comment":            "# " + words + "\n" + webEndpoint + "  mtu: 1400 # kind: Namespace\n",
		"a policy in comments": strings.ReplaceAll(indent(dbPolicy), "  ", "# ") + webEndpoint,
		"a name":               strings.Replace(webEndpoint, "name: web", "name: multinetworkpolicy", 1),
		"a label":              metadata("labels: {test: MultiNetworkPolicy, policy-for: db}"),
		"an annotation":        metadata("annotations:\n  note: " + words),
		"a policy in quotes":   metadata(fmt.Sprintf("annotations: {a: '%s', b: %[1]q}", jsonPolicy("db"))),
		"a policy in a block":  metadata("annotations:\n  note: |- # why\n" + indent(indent(dbPolicy+"\n"+teamA))),
		"a common annotation":  metadata("annotations: {k8s.v1.cni.cncf.io/policy-for: red}"),
	} {
		t.Run(name, func(t *testing.T) {
			for _, mistake := range []string{"nodeNam: node1", "nodeName: [node1", "nodeName node1", "nodeName: a\n  nodeName: b"} {
				wantHidden(t, strings.Replace(text, "nodeName: node1", mistake, 1), false)
			}
			wantHidden(t, strings.Replace(text, "v1alpha1", "v1", 1), false)
		})
	}
	const kustomization = "resources:\n- multinetworkpolicy.yaml\n"
	const patches = "patches:\n- target: {kind: MultiNetworkPolicy, name: db}\n- target: {kind: Namespace}\n"
	for name, text := range map[string]string{
		"a kustomization":        kustomization + patches + "commonAnnotations: {k8s.v1.cni.cncf.io/policy-for: red}",
		"a typed kustomization":  "apiVersion: kustomize.config.k8s.io/v1beta1\nkind: Kustomization\n" + kustomization + patches,
		"a broken kustomization": kustomization + " namespace: a: b",
		"a label named kind":     metadata("labels: {kind: namespace}") + "  podLabels: {kind: MultiNetworkPolicy}\n  typo: 1",
		"an owner":               metadata("ownerReferences: [{apiVersion: k8s.cni.cncf.io/v1beta1, kind: MultiNetworkPolicy, name: db}]") + "  typo: 1",
		"a ConfigMap":            "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata:\n  p.yaml: |\n" + indent(indent(dbPolicy)),
		"the policies' CRD":      "{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: a}, spec: {names: {kind: MultiNetworkPolicy}}}",
		"a definition":           "{apiVersion: k8s.cni.cncf.io/v1, kind: NetworkAttachmentDefinition, metadata: {name: a}}",
		"a policy's apiVersion":  strings.Replace(webEndpoint, "picot.dev/v1alpha1", "k8s.cni.cncf.io/v1beta1", 1),
	} {
		t.Run(name, func(t *testing.T) { wantHidden(t, text, false) })
	}
}

func TestAMisplacedPolicyOrNamespaceStopsForwarding(t *testing.T) {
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
			t.Run(name+" "+mistake, func(t *testing.T) { wantHidden(t, text, true) })
		}
	}
	for _, object := range []string{jsonPolicy("db"), teamA} {
		wantHidden(t, strings.NewReplacer(`"`, "", " ", "").Replace(object), true)
	}
	wantHidden(t, "{apiVersion:v1, kind:Namespace, metadata: {name: a}}", true)
	wantHidden(t, "{apiVersion:k8s.cni.cncf.io/v1beta1, kind:MultiNetworkPolicy, metadata: {name: a}}", true)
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
				// A Namespace is known only by its kind, so a typo in that word makes it an object of another kind.
				if strings.Contains(object, "Namespace") && !strings.Contains(text, "Namespace") {
					continue
				}
				c := decode("f.yaml", yamlfile.Objects([]byte(text)))
				noticed := c.hidesPolicy || len(c.objects)+len(c.closed) > 0
				for ref := range c.refused {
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
