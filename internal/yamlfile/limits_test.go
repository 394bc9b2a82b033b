// SPDX-License-Identifier: Apache-2.0

package yamlfile

import (
	"bytes"
	"cmp"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/testkit"
)

// documentedEndpoints returns the two numbers in a row of the table of endpoints in limits.md.
func documentedEndpoints(t *testing.T, row string) (inList, inDir int) {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(testkit.Root(), "docs/reference/limits.md"))
	testkit.Must(t, err)
	m := regexp.MustCompile(regexp.QuoteMeta(row) + `.* \| (\d+),000 \| (\d+),000 \|`).FindSubmatch(page)
	if m == nil {
		t.Fatalf("limits.md has no row for endpoints %s", row)
	}
	inList, _ = strconv.Atoi(string(m[1]))
	inDir, _ = strconv.Atoi(string(m[2]))
	return 1000 * inList, 1000 * inDir
}

// kubectlLists returns a List of n copies of an object in both formats of kubectl get.
func kubectlLists(t *testing.T, object map[string]any, n int) map[string]string {
	t.Helper()
	asJSON, err := json.MarshalIndent(object, "        ", "    ")
	testkit.Must(t, err)
	asYAML, err := yaml.Marshal([]any{object})
	testkit.Must(t, err)
	items := strings.Join(slices.Repeat([]string{"        " + string(asJSON)}, n), ",\n")
	return map[string]string{
		"JSON": `{"apiVersion": "v1", "kind": "List", "items": [` + items + "]}",
		"YAML": "apiVersion: v1\nkind: List\nitems:\n" + strings.Repeat(string(asYAML), n),
	}
}

func TestTheDocumentedNumbersOfEndpointsFit(t *testing.T) {
	stored, err := os.ReadFile("testdata/endpoint.yaml")
	testkit.Must(t, err)
	var managed, printed, written map[string]any
	testkit.Must(t, yaml.Unmarshal(stored, &managed), yaml.Unmarshal(stored, &printed), yaml.Unmarshal([]byte(`
apiVersion: picot.dev/v1alpha1
kind: NetworkEndpoint
metadata: {name: web-12345, namespace: default}
spec: {network: red, nodeName: node1, mac: "02:00:00:00:00:0a", addresses: [10.0.0.10, "fd00:10::a"], interface: veth-12345}
`), &written))
	delete(printed["metadata"].(map[string]any), "managedFields")
	share := testkit.Size(50, 1) // read only this fraction of each List, and multiply its size
	for row, endpoint := range map[string]map[string]any{
		"written by hand": written, "printed by `kubectl get`": printed, "with `managedFields`": managed,
	} {
		inList, inDir := documentedEndpoints(t, row)
		for format, text := range kubectlLists(t, endpoint, inList/share) {
			total, read := size{bytes: len(text)}, 0
			for o := range objects([]byte(text), &total) {
				if o.Err != nil {
					t.Fatalf("%d endpoints %s, in %s: %v", inList, row, format, o.Err)
				}
				read++
			}
			marks := meter{text: bytes.NewReader([]byte(text))}
			_, err := io.Copy(io.Discard, &marks)
			if format == "YAML" && (err != nil || marks.marks*share > maxDocumentMarks) {
				t.Errorf("%d endpoints %s have %d punctuation marks: %v", inList, row, marks.marks*share, err)
			}
			of := func(n int) size { return size{total.bytes * n / read, total.values * n / read, n} }
			if err := cmp.Or(of(inList).checkDocument(1, "the List", ""), of(inDir).checkDir()); err != nil || read*share != inList {
				t.Errorf("%s, in %s: read %d of %d endpoints: %v", row, format, read, inList/share, err)
			}
		}
	}
}
