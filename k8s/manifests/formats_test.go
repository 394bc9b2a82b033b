// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
)

func jsonPolicy(name string) string {
	return `{"apiVersion":"k8s.cni.cncf.io/v1beta1","kind":"MultiNetworkPolicy","metadata":{"name":"` + name +
		`","annotations":{"k8s.v1.cni.cncf.io/policy-for":"red"}},"spec":{"ingress":[{"ports":[{"port":5432}]}]}}`
}

func utf16(t *testing.T, order unicode.Endianness, bom unicode.BOMPolicy, text string) string {
	t.Helper()
	encoded, err := unicode.UTF16(order, bom).NewEncoder().String(text)
	testkit.Must(t, err)
	return encoded
}

func TestPoliciesAreReadAsKubectlReadsThem(t *testing.T) {
	web := strings.Replace(dbPolicy, "name: db", "name: web", 1)
	two := dbPolicy + "---\n" + web
	crlf := strings.ReplaceAll(two, "\n", "\r\n")
	a, b := jsonPolicy("db"), jsonPolicy("web")
	untyped := func(s string) string { return "{" + s[strings.Index(s, `"metadata"`):] }
	for name, text := range map[string]string{
		"UTF-16 LE":                utf16(t, unicode.LittleEndian, unicode.UseBOM, crlf),
		"UTF-16 BE":                utf16(t, unicode.BigEndian, unicode.UseBOM, two),
		"JSON in UTF-16":           utf16(t, unicode.LittleEndian, unicode.UseBOM, a+"\r\n"+b),
		"a comment in Latin-1":     "# caf\xe9\n" + two,
		"end markers":              dbPolicy + "...\n--- # next\n" + web + "...\n",
		"escapes of JSON":          strings.ReplaceAll(a+b, "/", `\/`),
		"a surrogate pair":         strings.Replace(a, `"red"`, `"red","note":"\ud83d\ude00"`, 1) + b,
		"tabs around JSON":         "\t" + a + "\n\t" + b + "\t",
		"JSON with separators":     a + "\n---\n" + b,
		"JSON, then YAML":          a + "\n" + web,
		"a line of 4096 bytes":     a + strings.Repeat(" ", 4096-len(a)-len(b)) + b,
		"a typed list":             `{"apiVersion":"k8s.cni.cncf.io/v1beta1","kind":"MultiNetworkPolicyList","items":[` + untyped(a) + "," + untyped(b) + "]}",
		"a merge with an override": "apiVersion: v1\nkind: List\nitems:\n- &db " + a + "\n- <<: *db\n  metadata: {name: web, annotations: {k8s.v1.cni.cncf.io/policy-for: red}}\n",
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			write(t, dir, "lab.yaml", lab, "p.yaml", text, "ignored.YAML", "[")
			s, errs := Load(dir)
			wantErrors(t, dir, errs)
			for _, name := range []string{"db", "web"} {
				if p := s.Policies[model.PolicyKey{Namespace: "default", Name: name}]; len(p.Ingress.Rules) != 1 {
					t.Errorf("the policy %s is %+v, want one rule", name, p)
				}
			}
		})
	}
}

// An agent without stored content waits for a refused file. Any other keeps the file's policy.
func TestARefusedFileOpensNoPod(t *testing.T) {
	a, b := jsonPolicy("db"), jsonPolicy("web")
	const list = "apiVersion: v1\nkind: List\n"
	inNamespace := func(name string) string {
		return strings.Replace(dbPolicy, "name: db", "name: db\n  namespace: "+name, 1)
	}
	for _, c := range []struct{ name, text, want string }{
		{"Items", list + "Items:\n- " + a, `p.yaml:3 unknown field "Items": write items`},
		{"Items and items", list + "items: []\nItems:\n- " + a, `p.yaml:4 write items`},
		{"misspelt items", list + "item:\n- " + a, "p.yaml:1 items is missing"},
		{"items twice", `{"apiVersion":"v1","kind":"List","items":[` + a + "],\n" + `"items":[]}`, `p.yaml:2 key "items" already set`},
		{"Kind", strings.Replace(dbPolicy, "kind", "Kind", 1), "p.yaml:2 write kind"},
		{"a kind in lower case", strings.Replace(dbPolicy, "MultiNetworkPolicy", "multinetworkpolicy", 1), "p.yaml:2 write MultiNetworkPolicy"},
		{"a misspelt kind", strings.Replace(dbPolicy, "Policy", "Polcy", 1), "p.yaml:2 write MultiNetworkPolicy with apiVersion k8s.cni.cncf.io/v1beta1"},
		{"a NetworkPolicy", strings.NewReplacer("Multi", "", "k8s.cni.cncf.io/v1beta1", "networking.k8s.io/v1").Replace(dbPolicy), "p.yaml:2 write MultiNetworkPolicy with apiVersion k8s.cni.cncf.io/v1beta1"},
		{"a namespace in upper case", inNamespace("Default"), `p.yaml:5 metadata.namespace: "Default" is not a namespace`},
		{"a namespace with a space", inNamespace(`"default "`), "p.yaml:5 metadata.namespace"},
		{"a namespace with an underscore", strings.Replace(inNamespace("de_fault"), ": red", ": picot-system/red", 1), "p.yaml:5 metadata.namespace"},
		{"a Namespace in upper case", strings.Replace(teamA, "default", "Default", 1), `p.yaml:1 metadata.name: "Default" is not a namespace`},
		{"Ctrl-Z", dbPolicy + "\x1a", "p.yaml:9 remove the character U+001A"},
		{"ESC in a later document", teamA + "---\n" + dbPolicy + "# \x1b[0m\n", "p.yaml:11 remove the character U+001B"},
		{"joined files with byte order marks", "\ufeffapiVersion: v1\nkind: Namespace\nmetadata:\n  name: a\n\ufeff---\n" + dbPolicy, "p.yaml:5 remove the byte order mark"},
		{"a separator after a sequence of JSON", jsonPolicy("x") + b + "\n---\n" + a, "p.yaml:2 between all objects"},
		{"a missing separator", dbPolicy + dbPolicy, "p.yaml:9 already set"},
		{"text after a separator", "# a\n--- " + a, "p.yaml:2 comment after ---"},
		{"a sequence of JSON after a separator", "---\n" + a + "\n" + b, "p.yaml:1 separate the documents"},
		{"broken JSON", strings.Replace(a, `"spec":`, "\n\"spec\"", 1), "p.yaml:2 fix the JSON"},
		{"CR", strings.ReplaceAll(lab+"---\n"+dbPolicy, "\n", "\r"), "p.yaml:1 LF or CRLF"},
		{"UTF-16 without a mark", utf16(t, unicode.LittleEndian, unicode.IgnoreBOM, dbPolicy), "p.yaml:1 save the file as UTF-8"},
		{"a broken Namespace", "{apiVersion: v1, kind: Namespace, metadata: {name: a}", "p.yaml:1 fix the YAML"},
		{"aliases", "a: &a " + strings.Repeat("x", 100_000) + "\nb: [" + strings.Repeat("*a,", 200) + "]", "p.yaml:1 aliases expanded, the document exceeds the limit of 12 MiB"},
		{"nesting", strings.Repeat("[", 200) + strings.Repeat("]", 200), "p.yaml:1 limit of 100 levels"},
		{"a stray file", "[" + strings.Repeat(`{"a":"-----------------------------"},`, 40_000) + "{}]", "p.yaml:1 limit of 750000"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			write(t, dir, "lab.yaml", lab, "p.yaml", dbPolicy)
			r := running(dir)
			good, _ := r.read()
			write(t, dir, "p.yaml", c.text)
			s, errs := Load(dir)
			wantErrors(t, dir, errs, c.want)
			if len(s.Refused) != 1 || s.Accepted != nil {
				t.Error("a starting agent would forward without the file")
			}
			if s, _ = readBoth(t, r); !reflect.DeepEqual(s.State, good.State) {
				t.Errorf("the state changed: %+v", model.Diff(good.State, s.State))
			}
		})
	}
}

func wantClosed(t *testing.T, s State) {
	t.Helper()
	if p := s.Policies[model.PolicyKey{Namespace: "default", Name: "db"}]; !p.Ingress.Isolates || len(p.Ingress.Rules) > 0 {
		t.Errorf("the policy is %+v, want it to isolate and allow nothing", p)
	}
}

func TestAnInvalidPolicyInAListDoesNotCoverAHiddenOne(t *testing.T) {
	dir := t.TempDir()
	invalid := strings.Replace(jsonPolicy("db"), "5432", "0", 1)
	nameless := strings.Replace(jsonPolicy("web"), "metadata", "Metadata", 1)
	write(t, dir, "p.yaml", "{apiVersion: v1, kind: List, items: ["+invalid+","+nameless+"]}")
	if s, errs := Load(dir); len(s.Refused) != 1 {
		t.Errorf("a starting agent would forward without the second policy; errors: %v", errs)
	}
}

// A policy moves into a new file that is too large, and an endpoint appears.
func TestNothingOpensWhileANewFileIsRefused(t *testing.T) {
	const endpoint = "{apiVersion: picot.dev/v1alpha1, kind: NetworkEndpoint, metadata: {name: b}, spec: {network: red, nodeName: node1, mac: '02:00:00:00:00:0b'}}"
	dir := t.TempDir()
	write(t, dir, "lab.yaml", lab, "p.yaml", dbPolicy)
	r := running(dir)
	r.read()
	testkit.Must(t, os.Remove(filepath.Join(dir, "p.yaml")))
	write(t, dir, "all.yaml", dbPolicy, "b.yaml", endpoint)
	testkit.Must(t, os.Truncate(filepath.Join(dir, "all.yaml"), 65<<20))
	for range 2 {
		s, errs := readBoth(t, r)
		wantErrors(t, dir, errs, "all.yaml limit of 64 MiB", "b.yaml:1 the new endpoint waits")
		wantClosed(t, s)
		if len(s.Endpoints) != 1 {
			t.Errorf("got the endpoints %v, want only the old one", s.Endpoints)
		}
	}
	testkit.Must(t, os.Remove(filepath.Join(dir, "all.yaml")))
	if s, errs := r.read(); len(errs) > 0 || len(s.Policies) > 0 || len(s.Endpoints) != 2 {
		t.Errorf("after the file was removed: errors %v, policies %v, endpoints %v", errs, s.Policies, s.Endpoints)
	}
}

func TestErrorsOfAFileAreLimited(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "a.yaml", strings.Repeat("a\n---\n", 150)+"kind: MultiNetworkPolicy")
	s, errs := Load(dir)
	if len(errs) != 100 || !strings.Contains(fmt.Sprint(errs), "51 more errors") || len(s.Refused) != 1 {
		t.Errorf("got %d errors and the hidden policies %v, want 100 errors that mention the others, and the file", len(errs), s.Refused)
	}
}
