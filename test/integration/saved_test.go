// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
)

// The CRDs must accept the objects of every version, or a backup could not be restored. They must also keep each field,
// because the API server drops unknown fields from the objects that it reads from etcd.
func TestSavedObjectsPassTheCRDsWhole(t *testing.T) {
	t.Parallel()
	paths, err := filepath.Glob(filepath.Join(testkit.Root(), "k8s/resolve/testdata/saved/*/objects-"+v1alpha1.Version+".json"))
	testkit.Must(t, err)
	if len(paths) == 0 {
		t.Fatal("package resolve has no recordings of objects")
	}
	for _, path := range paths {
		t.Run(filepath.Base(filepath.Dir(path)), func(t *testing.T) {
			text, err := os.ReadFile(path)
			testkit.Must(t, err)
			var lists map[string][]unstructured.Unstructured
			testkit.Must(t, json.Unmarshal(text, &lists))
			s := server(t)
			c := s.Client(t)
			for resource, list := range lists {
				for _, o := range list {
					recorded, err := o.MarshalJSON()
					testkit.Must(t, err)
					s.Apply(t, string(recorded))
					wantStored(t, c, client.Resource{Name: resource, Namespace: o.GetNamespace()}, &o)
				}
			}
		})
	}
}

// wantStored writes the status of a new object, and checks that the API server returns all of the object's values.
func wantStored(t *testing.T, c *client.Client, r client.Resource, want *unstructured.Unstructured) {
	t.Helper()
	subresource := "status"
	if r.Name == v1alpha1.ResourceFDBEntries || r.Name == v1alpha1.ResourceNeighbors {
		subresource = ""
	}
	patch, err := json.Marshal(map[string]any{"status": want.Object["status"]})
	testkit.Must(t, err)
	var got unstructured.Unstructured
	testkit.Must(t, c.Patch(ctx(), r, want.GetName(), subresource, patch, &got))
	for _, part := range []string{"spec", "status"} {
		// The API server may add defaults.
		if !equality.Semantic.DeepDerivative(want.Object[part], got.Object[part]) {
			t.Errorf("%s %s has the %s\n%v\nwant at least\n%v", want.GetKind(), want.GetName(), part, got.Object[part], want.Object[part])
		}
	}
}
