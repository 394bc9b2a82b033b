// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

const valuesIntro = `# Helm chart values

Use this page to look up a configuration option of picot's Helm chart, and its default. You can set the values when you
[install picot](../guides/install.md#install-with-helm), or [change them later](../guides/upgrade.md#change-a-setting).

This page is generated from [values.yaml](../../deploy/chart/values.yaml).
`

// Each paragraph of values.yaml has its own section, so that a search of the site leads to the value.
func TestValuesReference(t *testing.T) {
	const file = "../../docs/reference/values.md"
	values, err := os.ReadFile("../../deploy/chart/values.yaml")
	testkit.Must(t, err)
	topLevelKey := regexp.MustCompile(`(?m)^(\w+):`)
	want := valuesIntro
	for paragraph := range strings.SplitSeq(strings.TrimSpace(string(values)), "\n\n") {
		var names []string
		for _, m := range topLevelKey.FindAllStringSubmatch(paragraph, -1) {
			names = append(names, m[1])
		}
		if names != nil {
			want += "\n## " + strings.Join(names, ", ") + "\n"
		}
		want += "\n```yaml\n" + paragraph + "\n```\n"
	}
	if *update {
		testkit.Must(t, os.WriteFile(file, []byte(want), 0o644))
	}
	if page, err := os.ReadFile(file); string(page) != want {
		t.Errorf("%s is outdated (%v): run make generate", file, err)
	}
}
