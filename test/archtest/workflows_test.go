// SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/testkit"
)

// job holds the fields of a workflow's job that decide what it runs, and whether its failure counts.
type job struct {
	If, Uses string
	Needs    any // a name or a list
	With     struct{ Kind string }
}

func jobsOf(t *testing.T, workflow string) map[string]job {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root(), ".github/workflows", workflow))
	testkit.Must(t, err)
	var w struct{ Jobs map[string]job }
	testkit.Must(t, yaml.Unmarshal(text, &w))
	return w.Jobs
}

// stringsOf returns the strings in a list of YAML.
func stringsOf(list any) []string {
	var all []string
	values, _ := list.([]any)
	for _, value := range values {
		if s, ok := value.(string); ok {
			all = append(all, s)
		}
	}
	return all
}

// The workflows run only on GitHub, where nobody would notice a missing job.
func TestEachKindOfGroupHasAWorkflow(t *testing.T) {
	for kind, workflow := range map[string]string{"ci": "test.yaml", "release": "weekly.yaml"} {
		runsKind := func(j job) bool {
			return j.If == "" && j.Uses == "./.github/workflows/groups.yaml" && j.With.Kind == kind
		}
		if !slices.ContainsFunc(slices.Collect(maps.Values(jobsOf(t, workflow))), runsKind) {
			t.Errorf("no job of %s always runs the groups of the kind %s", workflow, kind)
		}
	}
}

func TestReleaseNeedsAllJobsOfTheTests(t *testing.T) {
	jobs := jobsOf(t, "release.yaml")
	if test := jobs["test"]; test.Uses != "./.github/workflows/test.yaml" || test.If != "" {
		t.Errorf("the job test does not always run test.yaml: %+v", test)
	}
	if publish := jobs["publish"]; !slices.Contains(stringsOf(publish.Needs), "test") || publish.If != "" {
		t.Errorf("the job publish can run without the job test: %+v", publish)
	}
}
