// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
)

// A new field of Network may lead out of a tenant's namespace. So its author must decide whether tenants may set it.
func TestTenantPolicyAllowsOrForbidsEveryField(t *testing.T) {
	allowed := policyFields(t, "allowed", `'([^']+)'`)
	forbidden := policyFields(t, "forbidden", `'([^']+)':`)
	// The role leaves out the status, and the policy has its own rules for the metadata.
	envelope := []string{"apiVersion", "kind", "metadata", "spec"}
	closed := append([]string{"status"}, forbidden...)

	var fields []string
	for _, schema := range schemasOf(t, "Network") {
		fields = append(fields, schema.fields("", closed)...)
	}
	known := slices.Concat(envelope, allowed, closed)
	for _, field := range fields {
		if !slices.Contains(known, field) {
			t.Errorf("examples/tenant-networks.yaml neither allows nor forbids %s: add it to the variable allowed or forbidden", field)
		}
	}
	for _, field := range known {
		if !slices.Contains(fields, field) {
			t.Errorf("examples/tenant-networks.yaml names %s, which is not in the CRD or is inside a forbidden field: remove it", field)
		}
	}

	// The policy reads only two levels of spec, and no items of lists. So only an attack shows that it forbids a field.
	for _, field := range forbidden {
		if !slices.ContainsFunc(hostileNetworks, func(n hostileNetwork) bool { return n.refusal == field+":" }) {
			t.Errorf("no test tries the forbidden field %s: add it to hostileNetworks", field)
		}
	}
}

// policyFields returns the fields of spec that a pattern finds in a variable of the example's policy.
func policyFields(t *testing.T, variable, pattern string) (fields []string) {
	t.Helper()
	first, _, _ := strings.Cut(tenantExample(t), "\n---")
	var policy admissionv1.ValidatingAdmissionPolicy
	testkit.Must(t, yaml.UnmarshalStrict([]byte(first), &policy))
	for _, v := range policy.Spec.Variables {
		if v.Name != variable {
			continue
		}
		for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(v.Expression, -1) {
			fields = append(fields, "spec."+match[1])
		}
	}
	return fields
}

// openAPISchema is the part of a CRD's schema that declares fields.
type openAPISchema struct {
	Properties           map[string]openAPISchema
	Items                *openAPISchema
	AdditionalProperties *openAPISchema
}

// fields returns the paths of the fields at all depths, except those inside the closed ones.
func (s openAPISchema) fields(prefix string, closed []string) (paths []string) {
	for _, element := range []*openAPISchema{s.Items, s.AdditionalProperties} {
		if element != nil {
			paths = append(paths, element.fields(prefix, closed)...)
		}
	}
	for name, field := range s.Properties {
		path := prefix + name
		paths = append(paths, path)
		if !slices.Contains(closed, path) {
			paths = append(paths, field.fields(path+".", closed)...)
		}
	}
	return paths
}

// schemasOf returns the schema of each version of a kind's CRD.
func schemasOf(t *testing.T, kind string) (schemas []openAPISchema) {
	t.Helper()
	crds := apitest.Manifest(t, "data.yaml") + apitest.Manifest(t, "options/multi-networkpolicy.yaml")
	for document := range strings.SplitSeq(crds, "\n---") {
		var crd struct {
			Spec struct {
				Names    struct{ Kind string }
				Versions []struct {
					Schema struct{ OpenAPIV3Schema openAPISchema }
				}
			}
		}
		testkit.Must(t, yaml.Unmarshal([]byte(document), &crd))
		if crd.Spec.Names.Kind != kind {
			continue
		}
		for _, version := range crd.Spec.Versions {
			schemas = append(schemas, version.Schema.OpenAPIV3Schema)
		}
	}
	return schemas
}
