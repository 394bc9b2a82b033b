// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"bytes"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"testing"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/internal/yamlfile"
)

// FuzzDecode checks that decoding any text does not panic and always gives the same result. Each error must name a line
// of the text, and the resolver must be able to process the accepted objects.
func FuzzDecode(f *testing.F) {
	for _, s := range seeds() {
		f.Add([]byte(s))
	}
	f.Fuzz(checkDecode)
}

// TestMutatedManifests runs the checks of FuzzDecode on random mutations of its seeds, in every ordinary test run.
func TestMutatedManifests(t *testing.T) {
	r := rand.New(rand.NewPCG(9, 10))
	all := seeds()
	bits := []string{"\n", "---\n", ": ", "- ", "{", "}", "[", "]", "\"", "*x", "&x ", "\t", "\r", "#", "\x00", "!!int ", "|", "null", "  ", "\xff"}
	for range testkit.CoreSize(500, 4000) {
		text := []byte(all[r.IntN(len(all))])
		for range 1 + r.IntN(4) {
			at := r.IntN(len(text) + 1)
			switch r.IntN(4) {
			case 0:
				text = append(text[:at:at], append([]byte(bits[r.IntN(len(bits))]), text[at:]...)...)
			case 1:
				end := min(len(text), at+r.IntN(12))
				text = append(text[:at:at], text[end:]...)
			case 2:
				other := all[r.IntN(len(all))]
				text = append(text[:at:at], other[r.IntN(len(other)+1):]...)
			default:
				if at < len(text) {
					text[at] = byte(r.IntN(256))
				}
			}
		}
		checkDecode(t, text)
	}
}

func seeds() []string {
	return []string{
		lab, "", "---", "--- x", "a: [", "a: &x [*x]\n", "a: &a {b: *a}", "- 1", "kind: List\napiVersion: v1\nitems: [1, {}, null]",
		`{"apiVersion":"picot.dev/v1alpha1","kind":"FDBEntry","metadata":{"name":"red.02-00-00-00-00-01"},"spec":{"network":"red","mac":"02:00:00:00:00:01","source":"static"},"status":{"managingNode":"n"}}`,
		"apiVersion: picot.dev/v1alpha1\nkind: Neighbor\nmetadata: {name: red.10.0.0.1}\nspec: {network: red, ip: 10.0.0.1, source: learned}\nstatus: {mac: 02:00:00:00:00:01, managingNode: n, lastObserved: '2026-01-01T00:00:00.000001Z'}\n",
		"a: 1\n...\nb: 2", "%YAML 1.1\n---\na: 1", "? [a]\n: b", "<<: [{a: 1}]", "!!binary x: y", "\xef\xbb\xbf{}", "{}{}", "{\"a\":\"\\/\"}\n{}\n---\nb: 1", "\xff\xfea\x00:\x00\n\x00", "a: !!float 1e999",
	}
}

func checkDecode(t *testing.T, text []byte) {
	c := decode("f.yaml", yamlfile.Objects(bytes.Clone(text)))
	lines := bytes.Count(text, []byte("\n")) + 1
	for _, e := range c.errors {
		if e.Line < 1 || e.Line > lines {
			t.Fatalf("an error names line %d, but the text has %d lines: %v", e.Line, lines, e)
		}
		if e.Cause == "" || e.Is == nil {
			t.Fatalf("an error has no reason or no sentinel: %+v", e)
		}
	}
	again := decode("f.yaml", yamlfile.Objects(bytes.Clone(text)))
	if !reflect.DeepEqual(c.errors, again.errors) || len(c.objects) != len(again.objects) {
		t.Fatal("decoding the same text twice gave different results")
	}
	if c.refused && (len(c.objects) > 0 || c.reason >= len(c.errors)) {
		t.Fatalf("a refused file has objects, or no reason: %+v", c)
	}
	objects := map[model.Ref]*object{}
	for _, o := range c.objects {
		if objects[o.ref] != nil {
			t.Fatalf("%v was decoded twice", o.ref)
		}
		objects[o.ref] = o
		o.outline.LineOf("spec.prefixes[0]")
	}
	_, problems := running("").resolve(c.objects, nil)
	for _, p := range problems {
		if objects[p.Object] == nil {
			t.Fatalf("a problem names an object that does not exist: %v", p.Error())
		}
	}
}

// FuzzStore checks that no stored content makes a reader panic, even if its checksum is right.
func FuzzStore(f *testing.F) {
	store := Store{Dir: "/etc/picot"}
	_, body, _ := bytes.Cut(everyStoredField(f), []byte("\n"))
	f.Add(body)
	f.Add([]byte(`{"dir":"/etc/picot","files":[{"objects":[0]}],"admitted":[-1]}`))
	f.Add([]byte(`{"dir":"/etc/picot","objects":[{"ref":{"kind":"MultiNetworkPolicy"}}],"holders":[0]}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		a, err := store.decode(append([]byte(digestOf(body)+"\n"), body...))
		if a != nil && err != nil {
			t.Fatalf("got content together with the error %v", err)
		}
		LoadAfter(filepath.Join(t.TempDir(), "missing"), a)
	})
}
