// SPDX-License-Identifier: Apache-2.0

package yamlfile

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

func TestFieldsHaveTheirLinesInTheFile(t *testing.T) {
	for text, want := range map[string]string{
		"a: [1]\r\n---\r\n---\r\n# c\r\nb: 1\r\na:\r\n- 1\r\n": "[1 7]",
		"{\"a\":[\"\\/\"]}\n\n{\n\"a\":\n[\n1]}":               "[1 6]",
		"x: &x {a: [1]}\n<<: *x\na:\n- 2\n":                    "[4]",
		"x: &x {a: [1]}\ny: &y {a: [2]}\n<<: [*y, *x]\n":       "[2]",
	} {
		var got []int
		for d := range Documents([]byte(text)) {
			if d.Err != nil {
				t.Fatalf("%q: %v", text, d.Err)
			}
			got = append(got, d.Outline.LineOf("a[0]"))
		}
		if fmt.Sprint(got) != want {
			t.Errorf("%q: a[0] is on the lines %v, want %s", text, got, want)
		}
	}
}

func TestADocumentBeyondALimitIsRefused(t *testing.T) {
	nested := func(n int) string { return strings.Repeat("[", n) + strings.Repeat("]", n) }
	aliases := "a: &a [" + strings.Repeat("1,", 1000) + "]\nb: [" + strings.Repeat("*a,", 500) + "]"
	for _, c := range []struct{ name, text, want string }{
		{"the deepest nesting", "a: " + nested(100), ""},
		{"nesting", "a: " + nested(101), "100 levels"},
		{"nesting beyond the parser's limit", "a: " + nested(20_000), "100 levels"},
		{"nesting in JSON", `{"a":"\/","b":` + nested(101) + "}", "100 levels"},
		{"nesting beyond the JSON parser's limit", `{"a":"\/","b":` + nested(20_000) + "}", "100 levels"},
		{"a cycle", "a: &a [*a]", "100 levels"},
		{"aliases", aliases, "300000 values"},
		{"aliases after JSON", "{}\n" + aliases, "300000 values"},
		{"size of JSON", `{"a":"\/` + strings.Repeat("x", maxDocumentBytes) + `"}`, "12 MiB"},
	} {
		var last *Error
		for d := range Documents([]byte(c.text)) {
			last = d.Err
		}
		if (last == nil) != (c.want == "") || (last != nil && !(last.TooLarge && strings.Contains(last.Cause, c.want))) {
			t.Errorf("%s: got the error %v, want %q", c.name, last, c.want)
		}
	}
}

func TestAFileFitsOnceAnotherMakesRoom(t *testing.T) {
	const text = "{apiVersion: v1, kind: List, items: [&a {apiVersion: v1, kind: A}, *a]}"
	for want, taken := range map[string]size{
		"64 MiB":         {bytes: maxDirBytes - 1},
		"1000000 values": {values: maxDirValues - 1},
		"64000 objects":  {objects: maxDirObjects - 1},
	} {
		dir := t.TempDir()
		old, added := filepath.Join(dir, "z.yaml"), filepath.Join(dir, "a.yaml")
		var d Dir
		read := func() (got string) {
			paths, err := d.List(dir)
			testkit.Must(t, err)
			for _, path := range paths {
				f, err := d.Read(path)
				testkit.Must(t, err)
				if f.Objects == nil {
					continue
				}
				for o := range f.Objects {
					got += fmt.Sprint(o.Kind, " ", o.Err, ";")
				}
			}
			return got
		}
		testkit.Must(t, os.WriteFile(old, nil, 0o600))
		read()
		d.files[old].size = taken
		testkit.Must(t, os.WriteFile(added, []byte(text), 0o600))
		if got := read(); !strings.Contains(got, want) || strings.Count(got, ";") != 1 {
			t.Errorf("got %q, want only an error that names %s", got, want)
		}
		testkit.Must(t, os.Remove(old))
		if got := read(); got != "A <nil>;A <nil>;" {
			t.Errorf("%s: with room, got %q, want two objects", want, got)
		}
		if got := read(); got != "" {
			t.Errorf("%s: an unchanged file was parsed again: %q", want, got)
		}
	}
}
