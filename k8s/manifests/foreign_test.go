// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"testing"
)

const foreign = `apiVersion: v1
kind: Node
metadata:
  name: node2
  labels: {a: b}
  annotations:
    k8s.ovn.org/l3-gateway-config: '{"default":{"mode":"shared","mac-address":"06:38:d6:00:00:02","ip-addresses":["172.18.0.3/16"]}}'
spec: {podCIDR: 10.1.0.0/24}
status:
  addresses:
  - {type: InternalIP, address: 172.18.0.3}
  images: [{names: [a], sizeBytes: 3}]
---
apiVersion: k8s.ovn.org/v1alpha1
kind: UplinkState
metadata: {name: fast-node2}
spec: {uplinkName: fast, nodeName: node2}
status: {macAddress: "06:38:d6:00:00:03", ipAddresses: [172.19.0.3/16], ovsBridge: {name: br-up1}}
`

// The agent skips the object kinds of the OVN gateway, because the agent and the gateway may read the same directory.
func TestKindsOfTheOVNGatewayAreSkipped(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "nodes.yaml", foreign, "lab.yaml", lab)
	s, errs := Load(dir)
	wantErrors(t, dir, errs)
	if len(s.Nodes) != 1 || len(s.Endpoints) != 1 {
		t.Errorf("a Node became a picot object, or an object vanished: %+v", s.State)
	}
}
