// SPDX-License-Identifier: Apache-2.0

package v1alpha1

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"
)

// field is the part of an OpenAPI schema that kubectl explain prints.
type field struct {
	Description      string
	Properties       map[string]field
	Items            *field
	Required         []string
	Type             string
	Enum             []string
	Default          json.RawMessage
	Minimum, Maximum *int64
	MaxItems         int
	PreservesUnknown bool `json:"x-kubernetes-preserve-unknown-fields"`
}

// readSchemas returns the schema of each CRD, keyed by the CRD's kind.
func readSchemas(t *testing.T) map[string]field {
	t.Helper()
	schemas := map[string]field{}
	files, _ := filepath.Glob("../../../deploy/chart/templates/crd/picot.dev_*.yaml")
	if len(files) == 0 {
		t.Fatal("no CRDs found")
	}
	for _, file := range files {
		var crd struct {
			Spec struct {
				Names    struct{ Kind string }
				Versions []struct {
					Schema struct{ OpenAPIV3Schema field }
				}
			}
		}
		text, err := os.ReadFile(file)
		if err == nil {
			err = yaml.Unmarshal(text, &crd)
		}
		if err != nil {
			t.Fatal(err)
		}
		schemas[crd.Spec.Names.Kind] = crd.Spec.Versions[0].Schema.OpenAPIV3Schema
	}
	return schemas
}

func TestEveryFieldIsExplainedByItsJSONName(t *testing.T) {
	for kind, root := range readSchemas(t) {
		for _, name := range []string{"spec", "status"} {
			checkExplained(t, kind, name, root.Properties[name])
		}
	}
}

// checkExplained checks the description of a field, and those of the fields inside it.
func checkExplained(t *testing.T, parent, name string, f field) {
	path := parent + "." + name
	if !strings.HasPrefix(f.Description, name+" ") || strings.Contains(f.Description, "+kubebuilder") {
		t.Errorf("%s has the description %q: start its comment with %q, and run make generate", path, f.Description, name)
	}
	if strings.Contains(f.Description, "\n") {
		t.Errorf("%s has a line break, at which kubectl explain breaks off: write one paragraph, and run make generate", path)
	}
	// Kubernetes, not picot, writes the descriptions of the fields inside these two lists.
	if name == "conditions" || name == "matchExpressions" {
		return
	}
	if f.Items != nil {
		f = *f.Items
	}
	for name, inner := range f.Properties {
		checkExplained(t, path, name, inner)
	}
}

// The admission policy picot-fields sees an unknown field only where the CRD preserves it. It checks no binding and no
// status, so a field that was preserved there would be stored.
func TestEveryLevelThatPeopleWritePreservesUnknownFields(t *testing.T) {
	var check func(path string, f field, want bool)
	check = func(path string, f field, want bool) {
		if f.Items != nil {
			f = *f.Items
		}
		if f.Properties != nil && f.PreservesUnknown != want {
			t.Errorf("%s: want the marker +kubebuilder:pruning:PreserveUnknownFields on its type: %t", path, want)
		}
		for name, inner := range f.Properties {
			check(path+"."+name, inner, want && name != "status")
		}
	}
	for kind, root := range readSchemas(t) {
		check(kind, root, kind != KindFDBEntry && kind != KindNeighbor)
	}
}

// Kubernetes' conventions ask for CamelCase. The values of source are lower case, as in Lace.
func TestEnumsAreCamelCaseAndNeedNoQuotes(t *testing.T) {
	var check func(path string, f field)
	check = func(path string, f field) {
		for _, value := range f.Enum {
			var parsed any
			err := yaml.Unmarshal([]byte(value), &parsed)
			isCamelCase := camelCase.MatchString(value) || strings.HasSuffix(path, ".spec.source")
			if err != nil || parsed != value || !isCamelCase {
				t.Errorf("%s has the value %q: use CamelCase, and no word that YAML reads as a boolean", path, value)
			}
		}
		if f.Items != nil {
			check(path, *f.Items)
		}
		for name, inner := range f.Properties {
			if name != "conditions" { // Kubernetes defines their values
				check(path+"."+name, inner)
			}
		}
	}
	for kind, root := range readSchemas(t) {
		check(kind, root)
	}
}

var camelCase = regexp.MustCompile(`^[A-Z][A-Za-z0-9]*$`)
