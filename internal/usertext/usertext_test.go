// SPDX-License-Identifier: Apache-2.0

package usertext

import (
	"encoding/json"
	"os/exec"
	"testing"
)

func TestPlainWordsAreNotQuoted(t *testing.T) {
	for _, word := range []string{"eth0", "bond0.20", "-x", "/sys/fs/bpf", "fd00::/64", "spec.network=red", "a_b@c,d"} {
		if got := Shell(word); got != word {
			t.Errorf("%s became %s", word, got)
		}
	}
}

func TestShellReadsAQuotedWordAsItWas(t *testing.T) {
	visible := []string{"", "$(date)", "`date`", "a;b", "a b", "it's", `"`, `\`, "*", "~", "#", "{a,b}", "a>b", "!!", "é", "'$(date)'"}
	invisible := []string{"\x1b[2J", "a\n", "\u202e1", "\xff", "\t'$(date)\\"}
	for shell, words := range map[string][]string{"sh": visible, "bash": append(invisible, visible...)} {
		for _, word := range words {
			quoted := Shell(word)
			got, err := exec.Command(shell, "-c", "set -- "+quoted+`; printf %s "$#:$1"`).Output()
			if err != nil || string(got) != "1:"+word || Line(quoted) != quoted {
				t.Errorf("%s reads %q as %q (%v), want the one word %q", shell, quoted, got, err, word)
			}
		}
	}
}

func TestInvisibleCharactersBecomeVisible(t *testing.T) {
	for text, want := range map[string]string{
		"Größe 日本 \\n":       "Größe 日本 \\n",
		"\x1b]0;x\a":         `\u001b]0;x\u0007`,
		"a\r\n\tb":           `a\u000d\u000a\u0009b`,
		"\u009b\x7f\x9b":     `\u009b\u007f` + "\ufffd",
		"\u202e\u2066\u2028": `\u202e\u2066\u2028`,
	} {
		if got := Line(text); got != want {
			t.Errorf("%q became %q, want %q", text, got, want)
		}
	}
}

func TestEscapedJSONKeepsItsMeaning(t *testing.T) {
	const want = "\\\u202e\u009b\U000e0041"
	text, _ := json.MarshalIndent([]string{want}, "", "\t")
	escaped := Lines(string(text))
	var got []string
	if err := json.Unmarshal([]byte(escaped), &got); err != nil || got[0] != want || escaped == string(text) {
		t.Errorf("%q means %q (%v), want %q with escapes", escaped, got, err, want)
	}
}
