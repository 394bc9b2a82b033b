// SPDX-License-Identifier: Apache-2.0

package chart

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/testkit"
)

// workload is an object with a pod template, such as a DaemonSet or a Job.
type workload struct {
	Metadata metav1.ObjectMeta
	Spec     struct{ Template corev1.PodTemplateSpec }
}

// workloadsIn returns the workloads of a manifest, and fails the test if it has none.
func workloadsIn(t *testing.T, manifest string) (all []workload) {
	t.Helper()
	for text := range strings.SplitSeq(manifest, "\n---\n") {
		var w workload
		testkit.Must(t, yaml.Unmarshal([]byte(text), &w))
		if len(w.Spec.Template.Spec.Containers) > 0 {
			all = append(all, w)
		}
	}
	if len(all) == 0 {
		t.Fatalf("the manifest has no pod template:\n%s", manifest)
	}
	return all
}

// SELinux denies ordinary containers the node's directories, on Rocky and SLE Micro as on OpenShift.
func TestExactlyThePodsWithAHostPathHaveTheSELinuxType(t *testing.T) {
	for _, platform := range []string{"standard", "k3s", "k3d", "rke2", "gke", "openshift"} {
		manifest := run(t, "", "helm template deploy/chart -a picot.dev/uninstall.yaml --set "+allOptions+",platform="+platform)
		for _, w := range workloadsIn(t, manifest) {
			pod := w.Spec.Template.Spec
			hasHostPath := slices.ContainsFunc(pod.Volumes, func(v corev1.Volume) bool { return v.HostPath != nil })
			options := new(corev1.SELinuxOptions)
			if pod.SecurityContext != nil && pod.SecurityContext.SELinuxOptions != nil {
				options = pod.SecurityContext.SELinuxOptions
			}
			if hasHostPath != (options.Type == "spc_t") {
				t.Errorf("%s on %s: host path: %t, SELinux type: %q", w.Metadata.Name, platform, hasHostPath, options.Type)
			}
		}
	}
}

// baselineByDefault is the configuration of Pod Security that Talos gives its API server.
const baselineByDefault = `
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
- name: PodSecurity
  configuration:
    apiVersion: pod-security.admission.config.k8s.io/v1
    kind: PodSecurityConfiguration
    defaults: {enforce: baseline, warn: restricted}
    exemptions: {namespaces: [kube-system]}
`

// installation matches the commands of a page that install the chart: those of kubectl, and then that of Helm.
var installation = regexp.MustCompile(`(?m)((?:^ *kubectl .*\n)*)^ *(helm install picot .*\n)`)

// readInstallations returns the matches of installation in a page.
func readInstallations(t *testing.T, path string) [][]string {
	t.Helper()
	page, err := os.ReadFile(path)
	testkit.Must(t, err)
	return installation.FindAllStringSubmatch(string(page), -1)
}

func TestREADMEInstallsWherePodSecurityIsBaseline(t *testing.T) {
	admission := filepath.Join(t.TempDir(), "admission.yaml")
	testkit.Must(t, os.WriteFile(admission, []byte(baselineByDefault), 0o600))
	s := newShell(t, "scripts/helm", "picot-system", "--admission-control-config-file="+admission)
	commands := readInstallations(t, "../../README.md")[0][0]

	// No controller runs here, so Helm cannot wait for the pods, and the test creates them itself.
	s.run("image=registry.example.com/picot\n" + strings.Replace(commands, " --wait", "", 1))
	s.run("helm upgrade picot deploy/chart --set " + allOptions)
	create := func(w workload, namespace string) string {
		pod, err := json.Marshal(corev1.Pod{
			APIVersion: "v1", Kind: "Pod",
			Name: w.Metadata.Name,
			Spec: w.Spec.Template.Spec,
		})
		testkit.Must(t, err)
		return fmt.Sprintf("kubectl create --namespace %s --dry-run=server -f - 2>&1 <<'EOF'\n%s\nEOF", namespace, pod)
	}
	// A quota admits no pod until its controller has counted the existing ones.
	s.run("kubectl delete resourcequota --all")
	all := workloadsIn(t, s.run("helm get manifest picot"))
	for _, w := range all {
		s.run(create(w, "picot-system"))
	}

	// The control: a namespace without the label refuses such a pod.
	s.want("! "+create(all[0], "default"), "violates PodSecurity")
}

func TestGuidesPrepareTheNamespaceAsTheREADMEDoes(t *testing.T) {
	want := strings.Fields(readInstallations(t, "../../README.md")[0][1])
	if len(want) == 0 {
		t.Error("the README runs Helm without preparing the namespace")
	}
	pages, err := filepath.Glob("../../docs/*/*.md")
	testkit.Must(t, err)
	found := 0
	for _, page := range pages {
		for _, commands := range readInstallations(t, page) {
			found++
			if !slices.Equal(strings.Fields(commands[1]), want) {
				t.Errorf("%s: run the README's commands of kubectl before %s", page, commands[2])
			}
		}
	}
	if found == 0 {
		t.Error("no guide installs the chart")
	}
}
