// SPDX-License-Identifier: Apache-2.0

package chart

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/testkit"
)

// operatorCRD is a stub of a CRD of the Prometheus Operator. Its arguments are the kind and the plural.
const operatorCRD = `{"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
	"metadata": {"name": "%[2]s.monitoring.coreos.com"},
	"spec": {"group": "monitoring.coreos.com", "scope": "Namespaced", "names": {"kind": %[1]q, "plural": %[2]q},
		"versions": [{"name": "v1", "served": true, "storage": true,
			"schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}}}]}}`

// A tool such as Argo CD compares each object with the chart's, and is out of sync for good if they differ.
func TestObjectsComeBackAsWritten(t *testing.T) {
	// By default Argo CD does not create objects of these kinds, and warns about them.
	excluded := []string{"Lease", "Endpoints", "EndpointSlice", "Event", "CertificateSigningRequest"}
	s := newShell(t, "scripts/helm", "default")
	for _, kind := range []string{"PodMonitor", "PrometheusRule"} {
		s.run("kubectl create -f - <<<'" + fmt.Sprintf(operatorCRD, kind, strings.ToLower(kind)+"s") + "'")
	}
	s.waitForCRDs()
	s.run("kubectl create namespace picot-nodes; kubectl create -f deploy/options/nat-namespace.yaml")
	var defaults map[string]any
	testkit.Must(t, yaml.Unmarshal([]byte(s.run("cat deploy/chart/values.yaml")), &defaults))
	for name, values := range map[string]string{
		"the defaults":  "",
		"all values on": switchesOn("", defaults) + allOptions + ",metrics.labels.release=p,image.pullPolicy=Always,nat.maxNetworks=1000,nat.allow={10.0.0.0/8}",
	} {
		manifest := s.run("helm template picot deploy/chart --set '" + values + "' | tee $BIN/chart.yaml")
		var answer struct{ Items []map[string]any }
		testkit.Must(t, yaml.Unmarshal([]byte(s.run("kubectl apply --namespace= --server-side --dry-run=server -f $BIN/chart.yaml -o json")), &answer))
		for text := range strings.SplitSeq(manifest, "\n---\n") {
			var written unstructured.Unstructured
			testkit.Must(t, yaml.Unmarshal([]byte(text), &written.Object))
			if written.Object == nil {
				continue
			}
			object := written.GetKind() + "/" + written.GetName()
			if slices.Contains(excluded, written.GetKind()) {
				t.Errorf("with %s: Argo CD excludes %s: let a program create it", name, object)
			}
			returned := answer.Items[0]
			answer.Items = answer.Items[1:]
			for _, d := range differences(object, written.Object, returned) {
				t.Errorf("with %s: %s", name, d)
			}
		}
		if len(answer.Items) > 0 {
			t.Errorf("with %s: %d objects were not compared", name, len(answer.Items))
		}
	}
}

// switchesOn returns "name=true," for each value that is false.
func switchesOn(prefix string, values map[string]any) (set string) {
	for name, value := range values {
		switch v := value.(type) {
		case map[string]any:
			set += switchesOn(prefix+name+".", v)
		case bool:
			if !v {
				set += prefix + name + "=true,"
			}
		}
	}
	return set
}

// differences lists the fields that the API server has changed or dropped. The server may add defaults, which Argo CD
// adds too. An added null or empty string is no default, but a field that the server cannot omit.
func differences(path string, written, returned any) (list []string) {
	switch w := written.(type) {
	case map[string]any:
		r, ok := returned.(map[string]any)
		if !ok {
			break
		}
		for key, value := range w {
			list = append(list, differences(path+"."+key, value, r[key])...)
		}
		for key, value := range r {
			_, has := w[key]
			if !has && key != "creationTimestamp" && (value == nil || value == "") {
				list = append(list, fmt.Sprintf("%s.%s is not written, and comes back as %#v", path, key, value))
			}
		}
		return list
	case []any:
		r, ok := returned.([]any)
		if !ok || len(r) != len(w) {
			break
		}
		for i := range w {
			list = append(list, differences(fmt.Sprintf("%s[%d]", path, i), w[i], r[i])...)
		}
		return list
	}
	if reflect.DeepEqual(written, returned) {
		return nil
	}
	return []string{fmt.Sprintf("%s is written as %#v, and comes back as %#v", path, written, returned)}
}
