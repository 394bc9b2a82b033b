// SPDX-License-Identifier: Apache-2.0

package server

import (
	"fmt"
	"strings"
	"testing"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/cni/cnitest"
	"picot.dev/picot/k8s/cni/multus"
)

func TestRequestToAPluginBehindPicotIsHonouredOrRefused(t *testing.T) {
	const rates = `{"type": "bandwidth", "ingressRate": 4000000, "egressRate": 2000000}`
	const fixedMAC = `{"type": "tuning", "mac": "02:00:00:00:00:05"}`
	const isolated = `{"type": "firewall", "ingressPolicy": "isolated"}`
	const portmap = `{"type": "portmap", "capabilities": {"portMappings": true}}`
	const mappings = `, "portMappings": [{"hostPort": 8080, "containerPort": 80}]`
	for name, x := range map[string]struct {
		plugin, spec, asked, selection string
		limit                          model.Bandwidth
		refusal                        string
	}{
		"rates":                 {plugin: rates, limit: model.Bandwidth{Ingress: 4e6, Egress: 2e6}},
		"rates and a request":   {plugin: rates, asked: `"ingressRate": 1000000, "egressRate": 9000000`, limit: model.Bandwidth{Ingress: 1e6, Egress: 2e6}},
		"a qdisc that works":    {plugin: rates, spec: `"portDriver": "AFPacket"`, limit: model.Bandwidth{Egress: 2e6}},
		"a tiny rate":           {plugin: `{"type": "bandwidth", "egressRate": 8}`, limit: model.Bandwidth{Egress: model.MinRate}},
		"no rate":               {plugin: `{"type": "bandwidth"}`},
		"an open firewall":      {plugin: `{"type": "firewall", "ingressPolicy": "same-bridge"}`},
		"an isolating firewall": {plugin: `{"type": "firewall", "ingressPolicy": "isolated"}`, refusal: "spec.isolation of Network red"},
		"an isolating Network":  {plugin: isolated, spec: `"isolation": {"allow": []}`},
		"a Network that denies": {plugin: isolated, spec: `"isolation": {"deny": [{"from": [{"namespaceSelector": {}}], "to": [{"namespaceSelector": {}}]}]}`},
		"isolated namespaces": {plugin: isolated, refusal: "spec.isolation",
			spec: `"isolation": {"allow": [{"from": [{"namespaceSelector": {}}], "to": [{"sameNamespace": true}]}]}`},
		"shaped subnets":          {plugin: `{"type": "bandwidth", "egressRate": 2000000, "shapedSubnets": ["10.0.0.0/28"]}`, refusal: "remove shapedSubnets"},
		"unshaped subnets":        {plugin: `{"type": "bandwidth", "egressRate": 2000000, "unshapedSubnets": ["10.0.0.0/28"]}`, refusal: "remove shapedSubnets"},
		"no port mappings":        {plugin: portmap},
		"port mappings":           {plugin: portmap, selection: mappings, refusal: "remove the portMappings"},
		"a MAC in args":           {plugin: `{"type": "tuning", "args": {"cni": {"mac": "02:00:00:00:00:05"}}}`, refusal: "remove mac"},
		"a fixed MAC":             {plugin: fixedMAC, refusal: "remove mac from NetworkAttachmentDefinition shop/lan"},
		"a fixed MAC that passes": {plugin: fixedMAC, spec: `"portSecurity": "None"`},
	} {
		t.Run(name, func(t *testing.T) {
			inRig(t, func(r *rig) {
				r.EditRed("{" + x.spec + "}")
				r.Definition.Store(`{"plugins": [{"type": "picot", "network": "red"}, ` + x.plugin + `]}`)
				pod := cnitest.PodIn("shop", "web")
				pod.Annotations[multus.Annotation] = `[{"name": "lan", "bandwidth": {` + x.asked + `}` + x.selection + `}]`
				call := r.Request(pod, "red", "net1")
				err := r.Add(call)
				if (err == nil) != (x.refusal == "") || !strings.Contains(fmt.Sprint(err), x.refusal) {
					r.T.Fatalf("ADD returns %v, want the refusal %q", err, x.refusal)
				}
				if e, _ := r.o.Source.Endpoint(cnitest.EndpointKeyOf(call)); e.RequestedBandwidth != x.limit {
					r.T.Errorf("the endpoint has the limits %+v, want %+v", e.RequestedBandwidth, x.limit)
				}
			})
		})
	}
}
