// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/cni/cnitest"
)

func TestRunningVMIsReportedOnlyIfItsNextPodIsRefused(t *testing.T) {
	const (
		lan      = `{"networks": [{"name": "lan", "multus": {"networkName": "lan"}}]}`
		isolated = `, {"type": "firewall", "ingressPolicy": "isolated"}`
		shops    = `[{"namespaceSelector": {"matchLabels": {"team": "shop"}}}]`
		all      = `[{"namespaceSelector": {}}]`
	)
	for name, x := range map[string]struct {
		fields, behind, spec, template, want string
	}{
		"a gateway at the end of host-local's range": {spec: `"gateway": {"addresses": ["10.0.0.254"]}`,
			fields: `, "ipam": {"type": "host-local", "subnet": "10.0.0.0/24", "gateway": "10.0.0.254"}`},
		"a gateway that only older versions of host-local accept": {
			fields: `, "ipam": {"type": "host-local", "subnet": "10.0.0.0/24", "gateway": "192.0.2.1"}`},
		"tuning with a MAC":    {behind: `, {"type": "tuning", "mac": "02:00:00:00:00:05"}`, want: "after the plugin tuning"},
		"an isolated firewall": {behind: isolated, want: "cannot isolate"},
		"a Network that isolates the namespace by its labels": {behind: isolated,
			spec: `"isolation": {"deny": [{"from": ` + shops + `, "to": ` + all + `}, {"from": ` + all + `, "to": ` + shops + `}]}`},
		"an unknown plugin":         {behind: `, {"type": "unknown"}`},
		"a network that is removed": {behind: isolated, template: `{"networks": [{"name": "lan", "resourceClaim": {"claimName": "card"}}]}`},
	} {
		t.Run(name, func(t *testing.T) {
			inRig(t, func(r *rig) {
				pod := r.VMPod("shop", "web")
				r.Owners.Store("shop/virtualmachines/web", json.RawMessage(fmt.Sprintf(
					`{"kind": "VirtualMachine", "metadata": {"name": "web", "uid": "vm"}, "spec": {"template": {"spec": %s}}}`, cmp.Or(x.template, lan))))
				r.Owners.Store("shop/virtualmachineinstances/web", json.RawMessage(fmt.Sprintf(`{"metadata": {"name": "web", "uid": %q, "ownerReferences": [
					{"apiVersion": "kubevirt.io/v1", "kind": "VirtualMachine", "name": "web", "uid": "vm", "controller": true}]}, "spec": %s}`,
					pod.OwnerReferences[0].UID, lan)))
				testkit.Must(r.T, r.Add(r.Request(pod, "red", cnitest.LANInPod)))
				r.EditRed("{" + x.spec + "}")
				r.Definition.Store(`{"plugins": [{"type": "picot", "network": "red"` + x.fields + `}` + x.behind + `]}`)
				r.checkAll(r.T.Context())
				_, reason, reported := strings.Cut(fmt.Sprint(r.Report().Findings.Strings()), "would not start again")
				if reported != (x.want != "") || !strings.Contains(reason, x.want) {
					r.T.Errorf("got the findings %q, want the reason %q", r.Report().Findings.Strings(), x.want)
				}
			})
		})
	}
}
