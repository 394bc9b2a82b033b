// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"testing"

	"picot.dev/picot/test/guides"
)

// leavesNoTrace checks, when the test ends, that the cluster is again as it is now. Until then, the pods of
// upgradeWithManifests keep sending, so that the guide removes a picot that is in use.
func (c *cluster) leavesNoTrace(t *testing.T) {
	before := c.snapshot(t)
	t.Cleanup(func() {
		c.run(t, "kubectl delete pods -l app=outlives --timeout=2m")
		c.checkUninstalled(t)
		if after := c.snapshot(t); after != before {
			t.Errorf("after uninstalling, %v", difference(before, after))
		}
	})
}

// upgradeWithManifests follows the sections "Upgrade" and "Roll back" of install-without-helm.md, which must lose no
// packet. It leaves a member on each node, of which one pings the other.
func (c *cluster) upgradeWithManifests(t *testing.T) {
	const page = "install-without-helm.md"
	pods := c.pods(t)
	c.pingAllPairs(t, pods)
	writeFiles := func(tag string) string {
		return c.asReader(guides.Assign(sectionsOf(t, page, "Write the files"), "tag="+tag))
	}
	c.pingDuring(t, pods, func() {
		c.run(t, sectionsOf(t, "upgrade.md#upgrade-picot", "Check the cluster"))
		c.run(t, writeFiles(nextTag)+sectionsOf(t, page, "Upgrade"))
		c.awaitImage(t, nextTag)
		c.run(t, writeFiles("dev")+sectionsOf(t, page, "Roll back"))
		c.awaitImage(t, "dev")
		c.run(t, sectionsOf(t, "upgrade.md#upgrade-picot", "See that it works"))
	})
	c.pingAllPairs(t, pods)

	for _, node := range nodes {
		c.run(t, "kubectl run --labels=app=outlives --annotations={picot.dev,k8s.v1.cni.cncf.io}/networks=red "+sleeperOn(node))
	}
	c.run(t, `kubectl wait --for=condition=Ready pods -l app=outlives --timeout=2m
		address=$(kubectl get nep node2.net1 -o jsonpath='{.spec.addresses[0]}')
		kubectl exec node1 -- ping -c 1 -w 60 $address
		kubectl exec node1 -- sh -c "ping -i 0.01 $address >/dev/null 2>&1 </dev/null &"`)
}
