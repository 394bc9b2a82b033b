// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"picot.dev/picot/agent/settings"
	"picot.dev/picot/internal/configfile"
	"picot.dev/picot/internal/testkit"
)

// The chart's schema lists the names of all settings, so that Helm refuses a typo. go generate writes that list.
func TestChartKnowsEverySetting(t *testing.T) {
	const file = "../../deploy/chart/values.schema.json"
	schema, err := os.ReadFile(file)
	testkit.Must(t, err)
	parts := regexp.MustCompile(`(?s)^(.*"settings": \{.*?"properties": \{\n).*?(\n      \}.*)$`).FindStringSubmatch(string(schema))
	if parts == nil {
		t.Fatalf("%s has no list of settings", file)
	}
	var lines []string
	for _, name := range configfile.Names(settings.Flags(settings.Default())) {
		lines = append(lines, fmt.Sprintf("        %q: {}", name))
	}
	want := parts[1] + strings.Join(lines, ",\n") + parts[2]
	if *update {
		testkit.Must(t, os.WriteFile(file, []byte(want), 0o644))
	} else if string(schema) != want {
		t.Errorf("%s is outdated: run make generate", file)
	}
}
