// SPDX-License-Identifier: Apache-2.0

package request

import (
	"fmt"
	"os"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
)

// lanInPod is the name of the pod's interface that corresponds to the VM's interface "lan".
const lanInPod = "pod094a367b026"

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
func recordedVM(t *testing.T, file string) (*VM, *corev1.Pod) {
	t.Helper()
	text, err := os.ReadFile("../../apitest/testdata/kubevirt/" + file)
	testkit.Must(t, err)
	instance, rest, _ := strings.Cut(string(text), "\n---\n")
	vm := &VM{Instance: parseVM(t, instance), Machine: &multus.VM{}}
	pod := &corev1.Pod{}
	testkit.Must(t, yaml.Unmarshal([]byte(rest), pod))
	vm.Instance.Annotations = TrimAnnotations(vm.Instance.Annotations)
	return vm, pod
}

func TestVMEntryAppliesToTheInterfaceThatItSelects(t *testing.T) {
	const ips, fixed = `"ips": ["10.20.0.50"]`, "mac-and-lost-address-request.yaml"
	for name, c := range map[string]struct{ file, ifname, mac, atStart, now, want string }{
		"by interface":          {fixed, lanInPod, "", `"interface": "lan", ` + ips, "", "[10.20.0.50]"},
		"by Network":            {fixed, lanInPod, "", `"name": "machines", ` + ips, "", "[10.20.0.50]"},
		"another interface":     {fixed, lanInPod, "", `"interface": "default", ` + ips, "", "ips []"},
		"another Network":       {fixed, lanInPod, "", `"interface": "lan", "name": "other", ` + ips, "", "ips []"},
		"the default network":   {"default-network.yaml", "eth0", "", `"interface": "lan", ` + ips, "", "[10.20.0.50]"},
		"hot-plugged":           {"hotplug-before-migration.yaml", "pod7f5d1618e7d", "", "", `"interface": "hot", ` + ips, "[10.20.0.50]"},
		"an invalid edit":       {fixed, lanInPod, "", `"interface": "lan", ` + ips, `"ip": 1`, "[10.20.0.50]"},
		"macAddress agrees":     {fixed, lanInPod, "02-AB-00-00-00-07", `"interface": "lan", "mac": "02:ab:00:00:00:07", ` + ips, "", "[10.20.0.50]"},
		"macAddress differs":    {fixed, lanInPod, "02-AB-00-00-00-07", `"interface": "lan", "mac": "02:ab:00:00:00:08"`, "", "remove one of the two"},
		"invalid at the start":  {fixed, lanInPod, "", `"ip": 1`, "", "spec.template.metadata"},
		"corrected":             {fixed, lanInPod, "", `"ip": 1`, `"interface": "lan", ` + ips, "[10.20.0.50]"},
		"entry removed":         {fixed, lanInPod, "", `"interface": "lan", ` + ips, `"interface": "default"`, "ips []"},
		"two for one interface": {fixed, lanInPod, "", `"interface": "lan"}, {"name": "machines"`, "", "merge them"},
	} {
		vm, pod := recordedVM(t, c.file)
		if c.atStart != "" {
			pod.Annotations[wellknown.NetworksAnnotation] = "[{" + c.atStart + "}]"
		}
		if c.now != "" {
			vm.Machine.TemplateAnnotations = map[string]string{wellknown.NetworksAnnotation: "[{" + c.now + "}]"}
		}
		list, err := selectionsOf(&cniapi.Request{Network: "machines", Interface: c.ifname, MAC: c.mac}, &pod.ObjectMeta, vm)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("ips %v", list[0].IPs)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
		if list, err := selectionsOf(&cniapi.Request{Interface: "eth0"}, &pod.ObjectMeta, vm); len(list) > 0 || err != nil {
			t.Errorf("%s: behind the cluster's plugin the pod gets %v, %v", name, list, err)
		}
	}
}

// With masquerade the guest's frames never reach picot, so its MAC needs no grant.
func TestMACAddressBehindMasqueradeIsNoRequest(t *testing.T) {
	for binding, want := range map[string]string{"bridge": "02:00:00:00:00:08", "masquerade": ""} {
		vm := &VM{Instance: parseVM(t, fmt.Sprintf(`spec: {networks: [{name: lan, pod: {}}],
  domain: {devices: {interfaces: [{name: lan, %s: {}, macAddress: "02:00:00:00:00:08"}]}}}`, binding))}
		if got := vm.withMACAddress(&cniapi.Request{Network: "red", Interface: "eth0"}).MAC; got != want {
			t.Errorf("%s: got the MAC %q, want %q", binding, got, want)
		}
	}
}

func TestATenantCannotMakeAStoredVMLarge(t *testing.T) {
	long := strings.Repeat("a", 1<<16)
	vm := parseVM(t, fmt.Sprintf(`spec: {networks: [{name: a, pod: {}}, {name: b, multus: {networkName: b}}], domain: {devices: {interfaces:
  [{name: a, dhcpOptions: {bootFileName: %s}}, {name: b, dhcpOptions: {ntpServers: [%[1]s]}}]}}}`, long))
	vm.Labels = map[string]string{}
	for i := range model.MaxProfileItems + 1 {
		vm.Labels[fmt.Sprint("key", i)] = ""
	}
	vm.TemplateLabels = map[string]string{"app": "db"}
	TrimVM(vm)
	for _, x := range vm.Interfaces {
		if x.DHCPOptions != nil || x.DHCPProblem == nil || len(x.DHCPProblem.Cause) > maxReason {
			t.Errorf("interface %s keeps its options, or lacks a short problem", x.Name)
		}
	}
	if len(vm.Labels) != 0 || len(vm.TemplateLabels) != 1 {
		t.Errorf("got %d labels and the template's labels %v, want only the latter", len(vm.Labels), vm.TemplateLabels)
	}
}

func TestTapFitsTheLauncher(t *testing.T) {
	_, pod := recordedVM(t, "tap.yaml")
	for _, user := range []int64{launcherUser, 0} {
		if tap := TapOf(pod); tap.Owner == nil || *tap.Owner != user || !tap.ShowAddresses {
			t.Errorf("got %+v, want the owner %d and addresses", tap, user)
		}
		pod.Spec.Containers[0].SecurityContext.RunAsUser = new(int64(0))
	}
	for _, c := range []struct {
		asks  bool
		cores int
		model string
		want  bool
	}{{true, 2, "", true}, {true, 1, "", false}, {false, 2, "", false}, {true, 2, "e1000", false}} {
		vm := parseVM(t, fmt.Sprintf(`spec: {networks: [{name: lan, pod: {}}], domain: {cpu: {cores: %d},
  devices: {networkInterfaceMultiqueue: %t, interfaces: [{name: lan, model: %q}]}}}`, c.cores, c.asks, c.model))
		if vm.Interface(lanInPod).MultiQueue != c.want {
			t.Errorf("%+v: MultiQueue has the wrong value", c)
		}
	}
}
