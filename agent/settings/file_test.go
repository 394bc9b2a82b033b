// SPDX-License-Identifier: Apache-2.0

package settings

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"picot.dev/picot/internal/configfile"
	"picot.dev/picot/internal/testkit"
)

func fileWith(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "agent.yaml")
	testkit.Must(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

func TestSettingsAreReadAsTyped(t *testing.T) {
	for _, c := range []struct{ text, flag, want string }{
		{"node-name: 10.10", "node-name", "10.10"},
		{"node-name: 007", "node-name", "007"},
		{"node-name: no", "node-name", "no"},
		{`{"node-name": 1e3}`, "node-name", "1e3"},
		{"uplink: [1.10, on]", "uplink", "[1.10,on]"},
		{"fixed-source: yes", "fixed-source", "true"},
		{"answer-rate: 1e+06", "answer-rate", "1000000"},
		{"<<: {node-name: a}\nnode-name: 1.0", "node-name", "1.0"},
		{`{"manifests": "\/etc"}`, "manifests", "/etc"},
		{"---\n# nothing\n---\nmax-ports: 7\n---\n", "max-ports", "7"},
		{"\xff\xfec\x00n\x00i\x00:\x00 \x00y\x00\r\x00\n\x00", "cni", "true"},
	} {
		f := Flags(Default())
		err := configfile.Read(fileWith(t, c.text), f)
		if got := f.Lookup(c.flag).Value.String(); err != nil || got != c.want {
			t.Errorf("%q: got %s and the error %v, want %s", c.text, got, err, c.want)
		}
	}
}

func TestNoSettingIsDroppedOrChanged(t *testing.T) {
	for want, text := range map[string]string{
		"line 4: a second document": "---\nmax-ports: 7\n---\ncni: true",
		"line 2: a second document": "{}\n{\"cni\": true}",
		"without a separator":       "max-ports: 7\n...\ncni: true",
		"leading zeros":             "max-ports: 0500",
		"several lines":             "uplink: |\n  a\n  b\n",
		"limit of 1 MiB":            strings.Repeat("#\n", 1<<19+1),
		"limit of 12 MiB":           "a: &a " + strings.Repeat("x", 100_000) + "\nb: [" + strings.Repeat("*a,", 200) + "]",
		`unknown setting "CNI"`:     "CNI: true",
	} {
		file := fileWith(t, text)
		for _, err := range []error{configfile.Read(file, Flags(Default())), configfile.ReadShared(file, Flags(Default()), "max-ports", "cni", "uplink")} {
			if got := fmt.Sprint(err); !strings.Contains(got, want) || !strings.Contains(got, file) {
				t.Errorf("got the error %v, want one with the file and %q", err, want)
			}
		}
	}
}

func TestNoRemedyAsksForASecondDocument(t *testing.T) {
	for _, c := range []struct{ text, want string }{
		{"cni: true\ncni: false", "delete one of the two"},
		{"max-ports: 7\n...\ncni: true", "write all settings in one document"},
		{"max-ports: 7\n--- cni: true", "write all settings in one document"},
		{"a: &a " + strings.Repeat("x", 100_000) + "\nb: [" + strings.Repeat("*a,", 200) + "]", "use fewer aliases"},
		{"a: &a [" + strings.Repeat("1,", 1000) + "]\nb: [" + strings.Repeat("*a,", 200) + "]", "use fewer aliases"},
		{"#" + strings.Repeat("-", 800_000), "give a file that contains only settings"},
	} {
		got := fmt.Sprint(configfile.Read(fileWith(t, c.text), Flags(Default())))
		if !strings.Contains(got, c.want) || strings.Contains(got, "---") {
			t.Errorf("%.30q: got the error %s, want %q and no ---", c.text, got, c.want)
		}
	}
}
