// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"fmt"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/api/resource"
)

// The packaged chart works in any namespace, and in a cluster where some nodes cannot run picot. Running pods survive an
// uninstall under their traffic, and get their networks back when picot is installed again. They also survive an upgrade
// that stops the old agent first (no surge), on a node that has no room for a second agent. A last uninstall under
// their traffic leaves nothing.
func TestPodsOutliveAHelmRelease(t *testing.T) {
	c := startOn(t, "dual-stack")
	const helm = "helm --namespace network "
	const rolledOut = "\nkubectl -n network rollout status daemonset/picot-agent --timeout=5m\n"
	c.run(t, `kubectl create -f - <<EOF
---
{apiVersion: v1, kind: Node, metadata: {name: windows, labels: {kubernetes.io/os: windows, kubernetes.io/arch: amd64}}}
---
{apiVersion: v1, kind: Node, metadata: {name: mainframe, labels: {kubernetes.io/os: linux, kubernetes.io/arch: s390x}}}
EOF`)
	c.run(t, "make -s chart BIN="+c.files)
	chart := c.files + "/picot-*.tgz"
	c.run(t, helm+"install picot "+chart+" --create-namespace"+rolledOut)
	c.run(t, "kubectl apply -f deploy/demo.yaml; kubectl rollout status deployment/picot-demo --timeout=3m")
	pods := c.pods(t)
	t.Log("installed")

	c.fillNode(t, "node1")
	const identities = "kubectl get pods,networks,networkendpoints -o custom-columns=:metadata.name,:metadata.uid,:metadata.deletionTimestamp"
	before := c.run(t, identities)
	c.run(t, helm+"upgrade picot "+chart+" --set upgrade.surge=false,settings.answer-rate=777"+rolledOut)
	t.Log("upgraded")

	keepSending := func() {
		for _, to := range pods[1:] {
			c.run(t, "kubectl exec "+pods[0].name+" -- sh -c 'ping -i 0.02 "+to.addresses["net1"][0]+" >/dev/null 2>&1 </dev/null &'")
		}
	}
	keepSending()
	c.run(t, helm+`uninstall picot
		kubectl -n network wait --for=delete pods --all --timeout=3m
		kubectl run plain --image=busybox:1.35 -- sleep 600
		kubectl wait --for=condition=Ready pod/plain --timeout=2m
		kubectl delete pod plain --now --timeout=2m`)
	t.Log("uninstalled")

	c.run(t, helm+"install picot "+chart+rolledOut+"kubectl picot status --wait 2m")
	if after := c.run(t, identities); after != before {
		t.Errorf("pods or objects were replaced: %v", difference(before, after))
	}
	c.pingAllPairs(t, pods)

	keepSending()
	c.run(t, helm+"uninstall picot; kubectl delete deployment picot-demo --cascade=foreground\n"+sectionsOf(t, "uninstall.md", "Delete the data"))
	c.checkUninstalled(t)
}

// fillNode starts the pod tenant-NODE, which leaves 300m of a node's CPU unrequested, too little for a second agent.
func (c *cluster) fillNode(t *testing.T, node string) {
	t.Helper()
	free := resource.MustParse(c.run(t, "kubectl get node "+node+" -o jsonpath={.status.allocatable.cpu}"))
	requests := c.run(t, "kubectl get pods -A --field-selector spec.nodeName="+node+" -o jsonpath='{.items[*].spec..requests.cpu}'")
	for request := range strings.FieldsSeq(requests + " 300m") {
		free.Sub(resource.MustParse(request))
	}
	c.run(t, fmt.Sprintf(`kubectl run tenant-%[1]s --image=busybox:1.35 --override-type=strategic \
			--overrides='{"spec": {"nodeName": %[1]q, "containers": [{"name": "tenant-%[1]s", "resources": {"requests": {"cpu": %[2]q}}}]}}' -- sleep 3600
		kubectl wait --for=condition=Ready pod/tenant-%[1]s --timeout=2m`, node, free.String()))
}
