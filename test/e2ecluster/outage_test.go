// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/k8s/api/v1alpha1"
)

// Killing a program while pods start and end only delays the pods. No device, endpoint or binding is left over.
func TestProgramsKilledWhilePodsStart(t *testing.T) {
	c := start(t)
	c.install(t)
	c.scale(t, 0, 0)
	restarts := "kubectl -n picot-system get pods -l app.kubernetes.io/name=picot-agent -o jsonpath='{.items[*].status.containerStatuses[*].restartCount}'"
	before := c.run(t, restarts)
	c.run(t, "kubectl -n peers scale deployment/peers --replicas=16")
	for i, program := range []string{"agent", "kubelet", "containerd", "apiserver"} {
		c.run(t, fmt.Sprintf(`timeout 300 bash -c 'until [ $(kubectl -n peers get pods | grep -c Running) -gt %d ]; do sleep 0.2; done'`, 3*i))
		c.kill(t, program)
		c.awaitAPI(t)
	}
	c.settled(t, 16)
	c.checkPeers(t, 16)

	c.run(t, "kubectl -n peers scale deployment/peers --replicas=2")
	for _, program := range []string{"agent", "containerd", "agent"} {
		c.kill(t, program)
	}
	c.settled(t, 2)
	c.checkPorts(t, 2)
	c.scale(t, 6, 0)
	c.checkPeers(t, 6)
	if after := c.run(t, restarts); after != before {
		t.Errorf("the restart counts of the agents' containers are %s, want %s as before: the kubelet delays such restarts", after, before)
	}
}

// After a node reboots, its pods get their networks again, and their objects from before the reboot are deleted.
func TestNodeReboots(t *testing.T) {
	c := start(t)
	c.install(t)
	c.scale(t, 6, 0)
	c.run(t, `test/lab/cluster/cluster off node1
		test/lab/cluster/cluster on node1
		timeout 300 bash -c 'until [ $(kubectl -n peers get pods -o wide | grep node1 | grep -c "Running *1 ") = 3 ]; do sleep 0.5; done'`)
	c.checkPorts(t, 6)
	c.checkPeers(t, 6)
}

// After all nodes were off and Kubernetes has recreated all of picot's pods, the workloads get their networks back.
func TestClusterIsSwitchedOffAndOn(t *testing.T) {
	c := start(t)
	c.install(t)
	c.scale(t, 2, 0)
	c.run(t, `for node in node1 node2; do test/lab/cluster/cluster off $node; done
		`+inSystem+`delete pods --all --force`)
	c.await(t, `[ "$(`+inSystem+"get"+agentPods+`--no-headers | grep -c SchedulingGated)" = 2 ]`)
	c.run(t, "for node in node1 node2; do test/lab/cluster/cluster on $node; done; "+agentsRolled)
	c.await(t, `[ $(kubectl -n peers get pods | grep -c "Running *1 ") = 2 ]`)
	c.checkPorts(t, 2)
	c.checkPeers(t, 2)
}

// The pods of a drained node start on another node, and their old endpoints and addresses are deleted.
func TestNodeIsDrained(t *testing.T) {
	c := start(t)
	c.install(t)
	c.scale(t, 6, 0)
	defer c.run(t, "kubectl uncordon node2")
	c.run(t, `kubectl drain node2 --ignore-daemonsets --timeout=3m
		timeout 120 bash -c 'while kubectl get nep,fdb -A -o wide | grep node2; do sleep 1; done'`)
	c.settled(t, 6)
	c.checkPorts(t, 6)
	c.checkBindings(t, c.peers(t))
}

// When a node is removed, all its objects are deleted and its pods start on another node. When the removed node
// rejoins, it gets the same SRv6 locator again.
func TestNodeIsRemoved(t *testing.T) {
	c := start(t)
	c.install(t)
	c.scale(t, 6, 0)
	locator := "kubectl get srv6node node2 -o jsonpath={.spec.locator}"
	before := c.run(t, locator)
	c.run(t, `test/lab/cluster/cluster off node2
		kubectl delete node node2
		timeout 300 bash -c 'while kubectl get nep,fdb,neigh,srn -A -o wide | grep node2; do sleep 1; done'
		timeout 60 bash -c 'until [ $(kubectl -n peers get pods -o wide | grep node1 | grep -c Running) = 6 ]; do sleep 1; done'
		test/lab/cluster/cluster on node2
		kubectl wait --for=create node/node2 --timeout=2m
		kubectl wait --for=create srv6node/node2 --timeout=2m
		kubectl -n picot-system rollout status daemonset/picot-agent --timeout=3m`)
	if after := c.run(t, locator); after != before {
		t.Errorf("node2 had the locator %s, and has %s", before, after)
	}
	c.scale(t, 12, 0) // the new pods start on node2, which has rejoined and has no pods yet
	c.checkPeers(t, 12)
}

// While the controller is down, pods in existing Networks still start, and the status shows the remedy. The restarted
// replicas run on different nodes. When the active replica's node loses power, the other replica takes over and marks
// that node dead.
func TestControllerIsDownAndItsNodeDies(t *testing.T) {
	c := start(t)
	c.install(t)
	c.scale(t, 2, 0)
	const k, replicas = "kubectl -n picot-system ", " pods -l app.kubernetes.io/name=picot-controller "
	c.run(t, k+"scale deployment/picot-controller --replicas=0; "+k+"wait --for=delete"+replicas+"--timeout=2m")
	c.await(t, "(kubectl picot status || true) | grep 'no replica of the controller is active'")
	c.scale(t, 4, 0)
	c.checkPeers(t, 4)
	c.run(t, k+"scale deployment/picot-controller --replicas=2; "+k+"rollout status deployment/picot-controller --timeout=3m; kubectl picot status --wait 2m")
	on := strings.Fields(c.run(t, k+"get"+replicas+"-o jsonpath={..spec.nodeName}"))
	if len(slices.Compact(slices.Clone(on))) != 2 {
		t.Fatalf("the replicas run on %q, want two nodes", on)
	}

	active, _, _ := strings.Cut(c.run(t, k+"get lease picot-controller -o jsonpath={.spec.holderIdentity}"), "/")
	c.run(t, "test/lab/cluster/cluster off "+active)
	defer c.run(t, "test/lab/cluster/cluster on "+active+"; kubectl picot status --wait 4m")
	c.run(t, "kubectl wait --for=condition=Alive=false srv6node/"+active+" --timeout=3m")
}

// kill kills a program on the control machine or on all nodes. The program is restarted automatically.
func (c *cluster) kill(t *testing.T, program string) {
	t.Helper()
	switch program {
	case "apiserver":
		c.run(t, fmt.Sprintf("test/lab/cluster/cluster exec control kill -9 $(cat %s/control/apiserver.pid)", c.dir()))
	case "agent":
		for _, node := range nodes { // kill the agent inside its PID namespace; its parent process restarts it
			c.on(t, node, `until kill -9 $(pgrep -n -f "^/picot agent" -P $(pgrep -o -f "^/picot agent")); do sleep 0.1; done`)
		}
	default:
		for _, node := range nodes {
			c.run(t, fmt.Sprintf("test/lab/cluster/cluster exec %[1]s kill -9 $(cat %[2]s/%[1]s/%[3]s.pid)", node, c.dir(), program))
		}
	}
	t.Logf("killed %s", program)
}

func (c *cluster) awaitAPI(t *testing.T) {
	t.Helper()
	c.run(t, "timeout 120 bash -c 'until kubectl get --raw /readyz; do sleep 0.5; done'")
}

// collect is a script that runs the CNI command GC on a node as soon as the agent answers. GC removes the network
// attachments of pods that the container runtime does not know.
const collect = `sandboxes=$(ctr -n k8s.io containers ls -q "labels.\"io.cri-containerd.kind\"==sandbox")
	valid=$(for s in $sandboxes; do echo "{\"containerID\": \"$s\", \"ifname\": \"eth0\"}"; done | paste -sd,)
	name=$(sed -n "s/^  \"name\": \(.*\),/\1/p" /etc/cni/net.d/00-picot.json)
	export CNI_COMMAND=GC CNI_PATH=/opt/cni/bin
	for try in {1..60}; do
		/opt/cni/bin/picot <<<"{\"cniVersion\": \"1.1.0\", \"name\": $name, \"type\": \"picot\", \"cni.dev/valid-attachments\": [$valid]}" && exit
		sleep 1
	done
	exit 1`

// checkPorts waits until exactly this number of pods have endpoints, and the nodes have only these pods' devices. The
// kubelets and container runtimes clean up after ended pods with a delay. If a killed runtime has forgotten a pod, the
// CNI command GC removes that pod's device and endpoint.
func (c *cluster) checkPorts(t *testing.T, pods int) {
	t.Helper()
	var want, got []string
	for range 60 {
		var list v1alpha1.NetworkEndpointList
		c.get(t, "-A networkendpoints", &list)
		want, got = nil, nil
		for _, e := range list.Items {
			want = append(want, e.Spec.NodeName+" "+e.Spec.Interface)
		}
		for _, node := range nodes {
			c.on(t, node, collect)
			for _, device := range port.FindAllStringSubmatch(c.on(t, node, "ip -o link show type veth"), -1) {
				got = append(got, node+" "+device[1])
			}
		}
		slices.Sort(want)
		slices.Sort(got)
		if slices.Equal(got, want) && len(c.peers(t)) == pods {
			return
		}
		time.Sleep(3 * time.Second)
	}
	t.Errorf("the endpoints of %d pods have the devices %q, but the nodes have %q", pods, want, got)
}

// port matches, in the output of ip, the name of a pod's veth device on the node's side.
var port = regexp.MustCompile(`: (picot[0-9a-f]+)@`)
