// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/cni/cnitest"
	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/k8s/cni/records"
	"picot.dev/picot/k8s/cni/request"
)

func TestLabelWithoutLastingEffectIsReported(t *testing.T) {
	type labels = map[string]string
	bad := labels{"bad": "yes"}
	selector := model.Selector{{Key: "bad", Values: []string{"yes"}}}
	own := model.Policy{Namespace: "default", Name: "deny", Pods: selector}
	foreign := own
	foreign.Namespace = "other"
	peer := foreign
	peer.Egress.Rules = []model.PolicyRule{{Peers: []model.Peer{{Pods: selector}}}}
	isolating := model.Network{Isolation: model.Isolation{Rules: []model.IsolationRule{{To: []model.IsolationPeer{{Pods: selector}}}}}}
	granting := model.Network{Grants: []model.Grant{{Namespaces: []string{"default"}, PodLabels: bad}}}
	for name, c := range map[string]struct {
		network                                 model.Network
		policy                                  model.Policy
		outer, template, instance, pod, atStart labels
		want                                    string
	}{
		"from the start":        {policy: own, outer: bad, template: bad, instance: bad, pod: bad, atStart: bad},
		"added in all places":   {policy: own, template: bad, instance: bad, pod: bad},
		"added by a webhook":    {policy: own, pod: bad, atStart: bad},
		"no rule depends on it": {policy: own, outer: labels{"a": "b"}, template: labels{"bad": "no"}},
		"another namespace":     {policy: foreign, template: bad},
		"only on the VM":        {policy: own, outer: bad, want: "policy deny selects by the label bad, which does not reach the pod"},
		"only in the template":  {policy: own, outer: bad, template: bad, want: `unset for the running pod, unset after a migration, and "yes" after a restart`},
		"only on the pod":       {policy: own, pod: bad, want: `"yes" for the running pod, unset after a migration`},
		"not on the instance":   {policy: own, template: bad, pod: bad, want: "unset after a migration"},
		"only on the instance":  {policy: own, instance: bad, want: `unset for the running pod, "yes" after a migration`},
		"removed from template": {policy: own, instance: bad, pod: bad, atStart: bad, want: "unset after a restart"},
		"a peer":                {policy: peer, template: bad, want: "a policy of another namespace"},
		"an isolation rule":     {network: isolating, template: bad, want: "an isolation rule"},
		"a grant needs a start": {network: granting, template: bad, instance: bad, pod: bad, want: request.RestartVM},
	} {
		vm := &request.VM{Instance: &multus.VM{}, Machine: &multus.VM{TemplateLabels: c.template}}
		vm.Instance.Labels = c.instance
		vm.Machine.Labels = c.outer
		got := strayLabels(vm, labelRules(&c.network, []model.Policy{c.policy}, "default"), c.pod, c.atStart, request.RestartVM)
		text := ""
		for _, d := range got {
			text += d.Cause + ": " + d.Remedy
		}
		if len(got) != min(len(c.want), 1) || !strings.Contains(text, c.want) {
			t.Errorf("%s: got %q, want %q", name, text, c.want)
		}
	}
}

func TestAnnotationThatOnlyTheInstanceHas(t *testing.T) {
	for name, c := range map[string]struct {
		generation int64
		entries    int
		outdated   string
	}{"a webhook has added it": {1, 1, ""}, "the template has lost it": {2, 0, wellknown.GROAnnotation}} {
		vm, pod := recordedVM(t, "tap.yaml")
		vm.Instance.Annotations = map[string]string{wellknown.NetworksAnnotation: `[{"interface": "lan"}]`, wellknown.GROAnnotation: "false"}
		maps.Copy(pod.Annotations, vm.Instance.Annotations)
		vm.Machine.Generation = c.generation
		vm.KeepAddedAnnotations()
		list, err := vm.Requests(&pod.ObjectMeta)
		if outdated := outdated(vm, &pod.ObjectMeta); err != nil || len(list) != c.entries || outdated != c.outdated {
			t.Errorf("%s: got the entries %v, the outdated keys %q and %v", name, list, outdated, err)
		}
	}
}

func TestSettingThatNoLeaseHasIsReported(t *testing.T) {
	const boot, dns = "dhcpOptions: {bootFileName: a}", "dnsPolicy: None, dnsConfig: {nameservers: [10.0.0.53]}"
	for name, c := range map[string]struct {
		device, spec, address string
		ownServer             bool
		want                  string
	}{
		"all is leased":   {device: boot, address: "10.0.0.5"},
		"another server":  {device: boot, address: "10.0.0.5", ownServer: true, want: "its own DHCP server"},
		"no IPv4 address": {device: boot, address: "fd00::5", want: "no IPv4 address"},
		"too long":        {device: "dhcpOptions: {bootFileName: " + strings.Repeat("a", 256) + "}", address: "10.0.0.5", want: "option 67 is too long"},
		"listed twice":    {device: "dhcpOptions: {privateOptions: [{option: 240, value: a}, {option: 240, value: b}]}", address: "10.0.0.5", want: "twice"},
		"not private":     {device: "dhcpOptions: {privateOptions: [{option: 3, value: a}]}", address: "10.0.0.5", want: "write a code from 224"},
		"name servers":    {spec: dns, address: "10.0.0.5", want: "dnsConfig"},
	} {
		vm := &request.VM{Instance: parseVM(t, fmt.Sprintf("spec: {networks: [{name: lan, pod: {}}], domain: {devices: {interfaces: [{name: lan, %s}]}}, %s}", c.device, c.spec))}
		request.TrimVM(vm.Instance)
		a := attached{Record: &records.Record{Interface: cnitest.LANInPod}}
		a.Endpoint.Spec.Addresses = []v1alpha1.IPAddress{v1alpha1.IPAddress(c.address)}
		got := unleased(vm, []attached{a}, map[string]*model.Network{cnitest.LANInPod: {DHCP: model.DHCP{ServerInNetwork: c.ownServer}}}, request.RestartVM)
		if len(got) != min(len(c.want), 1) || !strings.Contains(fmt.Sprint(got), c.want) {
			t.Errorf("%s: got %v, want %q", name, got, c.want)
		}
	}
}
