// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
)

// yamlBlock matches a block of YAML in a document. Its groups are the block's indentation and its text.
var yamlBlock = regexp.MustCompile("(?ms)^( *)```yaml\n(.*?)^ *```")

// hereDocument matches the YAML that a command of a document applies, with the same groups. assignment and variable
// match the shell variables that such YAML may use.
var (
	hereDocument = regexp.MustCompile("(?ms)^( *)kubectl [^\n]*-f - <<EOF\n(.*?)^ *EOF$")
	assignment   = regexp.MustCompile(`\s(\w+)=(\S+)`)
	variable     = regexp.MustCompile(`\$\w+`)
)

// networkSpec begins a block that shows only a part of a Network.
const networkSpec = "spec:   # of the Network\n"

// expand replaces each shell variable in a text with the first value that the text assigns to it.
func expand(text string) string {
	assignments := assignment.FindAllStringSubmatch(text, -1)
	return variable.ReplaceAllStringFunc(text, func(use string) string {
		for _, m := range assignments {
			if use == "$"+m[1] {
				return m[2]
			}
		}
		return use
	})
}

// objectsInDocument returns the complete objects of a Markdown text. It also completes each part of a Network.
func objectsInDocument(text string) (objects []string) {
	text = expand(text)
	for _, m := range append(yamlBlock.FindAllStringSubmatch(text, -1), hereDocument.FindAllStringSubmatch(text, -1)...) {
		block := strings.ReplaceAll("\n"+m[2], "\n"+m[1], "\n")[1:]
		if strings.HasPrefix(block, networkSpec) {
			if !strings.Contains(block, "\n  namespaceSelector:") {
				block += "  namespaceSelector: {}\n"
			}
			block = "apiVersion: picot.dev/v1alpha1\nkind: Network\nmetadata: {name: part}\n" + block
		}
		if strings.Contains("\n"+block, "\napiVersion:") {
			objects = append(objects, strings.Split(block, "\n---")...)
		}
	}
	return objects
}

// tryExample returns an error if the API server refuses an object. It skips the objects of KubeVirt, Multus and
// Talos, whose schemas the server does not have. Of the kinds that the server does not serve, it checks only the field names.
func tryExample(t *testing.T, s *apitest.Server, object string) error {
	var meta metav1.TypeMeta
	if err := yaml.Unmarshal([]byte(object), &meta); err != nil {
		return err
	}
	if strings.HasPrefix(meta.APIVersion, "kubevirt.io/") || meta.Kind == "NetworkAttachmentDefinition" || meta.Kind == "NetworkRuleConfig" {
		return nil
	}
	notServed := map[string]any{
		"Deployment":          &appsv1.Deployment{},
		"PodDisruptionBudget": &policyv1.PodDisruptionBudget{},
		"NetworkPolicy":       &networkingv1.NetworkPolicy{},
	}
	if o := notServed[meta.Kind]; o != nil {
		return yaml.UnmarshalStrict([]byte(object), o)
	}
	// The server validates an object before it finds that the name is taken.
	if err := s.TryApply(t, object); !apierrors.IsAlreadyExists(err) {
		return err
	}
	return nil
}

func TestAPIServerAcceptsTheExamplesAndTheObjectsInTheDocuments(t *testing.T) {
	t.Parallel()
	s := server(t)
	s.InstallPolicies(t)
	// tenant-cloud.yaml needs the namespace of tenant-networks.yaml, which comes later in the alphabet.
	s.Apply(t, "{apiVersion: v1, kind: Namespace, metadata: {name: acme}}")
	root := os.DirFS(apitest.Root())
	found := map[string]int{}
	visit := func(file string, _ fs.DirEntry, err error) error {
		kind := path.Ext(file)
		if err != nil || (kind != ".yaml" && kind != ".md") {
			return err
		}
		text, err := fs.ReadFile(root, file)
		objects := strings.Split(string(text), "\n---")
		if kind == ".md" {
			objects = objectsInDocument(string(text))
		}
		for _, object := range objects {
			found[kind]++
			if err := tryExample(t, s, object); err != nil {
				t.Errorf("%s: %v", file, err)
			}
		}
		return err
	}
	// The examples come first, because they create the namespaces that the documents use.
	for _, top := range []string{"examples", "docs", "README.md"} {
		testkit.Must(t, fs.WalkDir(root, top, visit))
	}
	if found[".yaml"] < 50 || found[".md"] < 10 {
		t.Errorf("found only these numbers of objects: %v", found)
	}
}
