// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

// "picot agent --help" shows the usual flags, each under the title of a group, and says where to find the other flags.
func TestAgentHelpIsGrouped(t *testing.T) {
	help, err := doctorSays(t, "agent --help")
	if err != nil || !strings.Contains(help, "docs/reference/cli.md") {
		t.Fatalf("%v:\n%s", err, help)
	}
	groupOf, title := map[string]string{}, ""
	for line := range strings.Lines(help) {
		if name, ok := strings.CutPrefix(line, "      --"); ok {
			groupOf[name[:strings.IndexAny(name, " [")]] = title
		} else if strings.HasSuffix(line, ":\n") && line[0] != ' ' && line != "Usage:\n" {
			title = line
		}
	}
	reference, err := os.ReadFile("../../docs/reference/cli.md")
	if err != nil {
		t.Fatal(err)
	}
	agentCommand().Flags().VisitAll(func(f *pflag.Flag) {
		if (groupOf[f.Name] == "") != f.Hidden {
			t.Errorf("--%s: hidden is %t, and its group in --help is %q", f.Name, f.Hidden, groupOf[f.Name])
		}
		if !bytes.Contains(reference, []byte("| `--"+f.Name)) {
			t.Errorf("docs/reference/cli.md does not describe --%s", f.Name)
		}
	})
}

// If a flag is set to 0, the agent never uses the default instead. The agent either uses 0, or returns an error with
// the flag's name.
func TestZeroIsUsedOrRefused(t *testing.T) {
	allowed := []string{"sweep-grace", "deletion-hold"}
	agentCommand().Flags().VisitAll(func(f *pflag.Flag) {
		if !slices.Contains([]string{"duration", "int", "uint8", "uint16", "uint32", "float64"}, f.Value.Type()) {
			return
		}
		printed, err := agentSettings(t, f.Name+": 0")
		if slices.Contains(allowed, f.Name) {
			if !strings.Contains(printed, f.Name+": 0s\n") {
				t.Errorf("%s: the agent accepts 0 but does not use it: %v", f.Name, err)
			}
		} else if err == nil || !strings.Contains(err.Error(), "--"+f.Name) {
			t.Errorf("%s: got the error %v for the value 0, want one that names the flag", f.Name, err)
		}
	})
}
