// SPDX-License-Identifier: Apache-2.0

package yamlfile

import (
	"encoding/json"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
	kubeyaml "k8s.io/apimachinery/pkg/util/yaml"
)

func TestASyntaxErrorNamesTheLineOfItsMistake(t *testing.T) {
	for text, want := range map[string]int{
		"# comment\n a: 1\nb: 2\n":                2,
		"a:\n  b: 1\n c: 2\nd: 3\n":               3,
		"a:\n  b:\n    - 1\n    c: 2\nd: 3\n":     4,
		"a: 1\nb: [{c: 1]\nd: 3\n":                2,
		"a: 1\nb: [1, 2\n# comment\n\nd: {}\n":    2,
		"a: 1\n---\na: 1\nb: {c: 1\nd: 3\ne: 4\n": 4,
	} {
		var got *Error
		for d := range Documents([]byte(text)) {
			got = d.Err
		}
		if got == nil || got.Line != want {
			t.Errorf("%q: got the error %v, want one in line %d", text, got, want)
		}
	}
}

func TestTheParsersStillWordTheirErrorsAsExpected(t *testing.T) {
	outline := func(text string) error { return yaml.Unmarshal([]byte(text), new(yaml.Node)) }
	convert := func(text string) error {
		return kubeyaml.NewYAMLToJSONDecoder(strings.NewReader(text)).Decode(new(json.RawMessage))
	}
	deep := "a: 1\nb: " + strings.Repeat("[", 10_001)
	const escape = "a: 1\nb: \"\\/\""
	aliases := "a: &a [" + strings.Repeat("1,", 400) + "]\nb: [" + strings.Repeat("*a,", 400) + "]"
	for _, c := range []struct {
		parse        func(string) error
		text         string
		line         int
		reason, says string
	}{
		{outline, deep, 2, parserTooDeep, "100 levels"},
		{outline, escape, 2, parserUnknownEscape, "write / instead"},
		{convert, escape, 2, parserUnknownEscape, "write / instead"},
		{convert, aliases, 0, parserAliasing, "limit on aliases"},
	} {
		err := c.parse(c.text)
		if err == nil {
			t.Fatalf("no error, want %q", c.reason)
		}
		if line, reason := parserError(err); line != c.line || reason != c.reason {
			t.Errorf("%v: got line %d and %q, want line %d and %q", err, line, reason, c.line, c.reason)
		}
		var got *Error
		for d := range Documents([]byte(c.text)) {
			got = d.Err
		}
		if got == nil || !strings.Contains(got.Error(), c.says) {
			t.Errorf("%s: the document has the error %v, want %q", c.reason, got, c.says)
		}
	}
}
