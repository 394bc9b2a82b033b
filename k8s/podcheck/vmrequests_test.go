// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"os"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/cnitest"
	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/k8s/cni/records"
	"picot.dev/picot/k8s/cni/request"
)

func parseVM(t *testing.T, document string) *multus.VM {
	t.Helper()
	body, err := yaml.YAMLToJSON([]byte(document))
	testkit.Must(t, err)
	vm, err := multus.ParseVM(body)
	testkit.Must(t, err)
	return vm
}

// recordedVM returns a VirtualMachineInstance and its pod, both recorded from a real KubeVirt. The result has an empty
// VirtualMachine object.
func recordedVM(t *testing.T, file string) (*request.VM, *corev1.Pod) {
	t.Helper()
	text, err := os.ReadFile("../apitest/testdata/kubevirt/" + file)
	testkit.Must(t, err)
	instance, rest, _ := strings.Cut(string(text), "\n---\n")
	vm := &request.VM{Instance: parseVM(t, instance), Machine: &multus.VM{}}
	pod := &corev1.Pod{}
	testkit.Must(t, yaml.Unmarshal([]byte(rest), pod))
	vm.Instance.Annotations = request.TrimAnnotations(vm.Instance.Annotations)
	return vm, pod
}

func TestRequestWithoutEffectIsReported(t *testing.T) {
	type pairs = map[string]string
	for name, c := range map[string]struct {
		outer, template, annotations, labels pairs
		plain                                bool
		want                                 string
	}{
		"all is in place":       {outer: pairs{wellknown.GROAnnotation: "false"}, template: pairs{wellknown.GROAnnotation: "false"}, annotations: pairs{wellknown.GROAnnotation: "false"}},
		"misspelt in a pod":     {plain: true, annotations: pairs{"picot.dev/network": "red"}, want: "unknown annotation picot.dev/network in metadata of the Pod"},
		"another domain":        {plain: true, annotations: pairs{"picot.io/networks": "red"}, want: "unknown annotation picot.io/networks"},
		"picot's own settings":  {plain: true, annotations: pairs{"picot.dev/settings": "workers: 2"}},
		"a label":               {plain: true, labels: pairs{wellknown.GROAnnotation: "false"}, want: "make it an annotation"},
		"outside the template":  {outer: pairs{wellknown.GROAnnotation: "false"}, want: "move it to spec.template.metadata"},
		"added later":           {template: pairs{wellknown.GROAnnotation: "false"}, want: "changed after the VM started"},
		"an invalid edit":       {template: pairs{wellknown.NetworksAnnotation: "[{}]"}, want: "selects no interface"},
		"for Multus":            {template: pairs{multusNetworksKey: `[{"name": "a", "ips": []}]`}, want: "its ips did not reach picot"},
		"for Multus, name only": {template: pairs{multusNetworksKey: `[{"name": "a"}]`}},
	} {
		vm, pod := recordedVM(t, "tap.yaml")
		vm.Machine.Annotations = c.outer
		vm.Machine.TemplateAnnotations = c.template
		pod.Annotations = c.annotations
		pod.Labels = c.labels
		if c.plain {
			vm = nil
		}
		got := ignored(stripPod(pod), vm, []attached{{}}, request.RestartVM).Strings()
		if len(got) != min(len(c.want), 1) || !strings.Contains(strings.Join(got, ""), c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestIgnoredFieldIsAcceptedAndReported(t *testing.T) {
	const field = `"` + cniapi.IgnoredField + `": "data"`
	for name, c := range map[string]struct {
		key, list string
		findings  int
	}{
		"picot's annotation":         {wellknown.NetworksAnnotation, `[{"name": "red", ` + field + `}]`, 1},
		"Multus, by position":        {multusNetworksKey, `[{"name": "red", ` + field + `}]`, 1},
		"Multus, by name":            {multusNetworksKey, `[{"name": "a", "interface": "x"}, {"name": "red", "interface": "net1", ` + field + `}]`, 1},
		"another plugin's interface": {multusNetworksKey, `[{"name": "red"}, {"name": "other", ` + field + `}]`, 0},
	} {
		t.Run(name, func(t *testing.T) {
			_, pod := recordedVM(t, "tap.yaml")
			pod.Annotations = map[string]string{c.key: c.list}
			if _, err := cniapi.ParseNetworks(pod.Annotations[wellknown.NetworksAnnotation]); err != nil {
				t.Errorf("the pod cannot start: %v", err)
			}
			net1 := attached{Record: &records.Record{}}
			net1.Interface = "net1"
			got := ignored(stripPod(pod), nil, []attached{net1}, request.RestartVM)
			if len(got) != c.findings || len(got.WithCode(finding.RequestIgnored)) != c.findings {
				t.Errorf("got %q, want %d findings RequestIgnored", got.Strings(), c.findings)
			}
		})
	}
}

func TestNextStartOfAVMMayNotUseTheAddressOfAnother(t *testing.T) {
	inRig(t, func(r *rig) {
		owner := r.RunPod(r.VMPod("shop", "web"))
		for _, call := range []*cniapi.Request{owner, r.RunPod(r.VMPod("bank", "web")), r.RunPod(r.VMPod("shop", "db"))} {
			err := r.checkFree(r.o.Records.Get(cnitest.EndpointKeyOf(call)), &owner.Attachments[0], nil)
			if (err == nil) != (call == owner) {
				r.T.Errorf("%v asks for the addresses of shop/web: got %v", call.Pod, err)
			}
		}
	})
}
