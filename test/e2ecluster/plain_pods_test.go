// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"fmt"
	"strings"
	"sync"
	"testing"
)

// Pods that do not use picot can start and end while the agent hangs, and after picot was deleted. These pods get the
// current configuration of the cluster's own CNI plugin. When picot is deleted, a message shows the step that completes
// the uninstall, which keeps the Networks.
func TestPlainPodsNeverDependOnPicot(t *testing.T) {
	c := start(t)
	c.install(t)
	c.scale(t, 2, 0)
	const on = `--image=busybox:1.35 --overrides='{"spec": {"nodeName": "node1", "terminationGracePeriodSeconds": 1}}'`
	plainPod := func(name string) (device string) {
		t.Helper()
		return c.run(t, fmt.Sprintf(`kubectl run %[1]s %[2]s -- sleep 600
			kubectl wait --for=condition=Ready pod/%[1]s --timeout=2m
			kubectl exec %[1]s -- ip link show eth0
			kubectl delete pod %[1]s --timeout=2m`, name, on))
	}
	c.on(t, "node1", `rm /etc/cni/net.d/00-picot.json; rm /opt/cni/bin/picot
		timeout 60 sh -c "until [ -e /etc/cni/net.d/00-picot.json -a -x /opt/cni/bin/picot ]; do sleep 0.2; done"`)

	// Stop the supervisor too, because it would replace the stopped agent.
	agents := ` -f "^/picot agent" --nslist net --ns $(cat ` + c.dir() + "/node1/pid)"
	c.run(t, "pkill -STOP"+agents)
	// Ignore a failure of pkill, because the liveness probe may have killed the processes.
	resume := sync.OnceFunc(func() { c.try("pkill -CONT" + agents) })
	defer resume()
	plainPod("hung")
	resume()

	if out := c.run(t, "kubectl delete -f deploy/install.yaml"); !strings.Contains(out, "kubectl apply -f uninstall.yaml") {
		t.Errorf("the deletion does not name the next step:\n%s", out)
	}
	c.run(t, "kubectl -n picot-system wait --for=delete pods --all --timeout=3m")
	const primary = " /etc/cni/net.d/10-primary.conflist"
	c.on(t, "node1", `sed -i "s/\"isGateway\"/\"mtu\": 1400, &/"`+primary)
	c.run(t, "kubectl run asks --annotations=picot.dev/networks=west "+on+" -- sleep 600")
	if device := plainPod("deleted"); !strings.Contains(device, "mtu 1400") {
		t.Errorf("the pod did not get the changed configuration:\n%s", device)
	}
	c.on(t, "node1", `sed -i "s/\"mtu\": 1400, //"`+primary+"; ip link set cni0 mtu 1500")
	c.run(t, `timeout 120 bash -c 'until kubectl describe pod asks | grep "no agent answers"; do sleep 1; done'
		kubectl delete pod asks --timeout=2m`)

	c.run(t, "cd "+c.files+"\n"+blocksOf(t, "install-without-helm.md", "Uninstall")[1])
	c.run(t, "kubectl get networks east west")
	if left := c.on(t, "node1", listFiles); strings.Contains(left, "picot") {
		t.Errorf("files are left:\n%s", left)
	}
	c.install(t)
	c.scale(t, 0, 0)
}
