// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	podresource "k8s.io/component-helpers/resource"
)

const (
	inSystem       = "kubectl -n picot-system "
	agentPods      = " pods -l app.kubernetes.io/name=picot-agent "
	controllerPods = " pods -l app.kubernetes.io/name=picot-controller "
	helmUpgrade    = "helm upgrade picot deploy/chart -n picot-system --reset-then-reuse-values "
	agentsRolled   = inSystem + "rollout status daemonset/picot-agent --timeout=5m"
	agentIsReady   = `[ "$(` + inSystem + "get" + agentPods + `-o jsonpath='{..conditions[?(@.type=="Ready")].status}')" = True ]`
	statusText     = "(kubectl picot status 2>&1 || true)" + unwrap
)

// On a full node, picot preempts a running pod only if a workload there needs an agent and the node has none.
func TestFullNodeKeepsItsPods(t *testing.T) {
	t.Setenv("PICOT_CLUSTER_NODES", "1")
	c := startOn(t, "dual-stack")
	step := c.stepsThatSpare(t, "precious")
	c.run(t, requestingPod("precious", "cpu", "100m", "")+"kubectl wait --for=condition=Ready pod/precious --timeout=2m")

	step("install", func() {
		c.fill(t, "filler", "cpu", "300m")
		c.run(t, helmInstall+" --set names.enabled=true")
		c.statusSays(t, "node node1 lacks 205m cpu .* cordon node1, move other pods")
		c.await(t, inSystem+"events | grep 'NoRoom.*node1 lacks 205m cpu'")
		c.run(t, "kubectl delete pod filler; "+agentsRolled)
	})
	step("change a setting", func() {
		c.fill(t, "filler", "cpu", "300m")
		c.run(t, helmUpgrade+"--set settings.max-ports=500")
		c.statusSays(t, "node node1 lacks 205m cpu for it; the old agent still runs")
		c.run(t, inSystem+"delete"+agentPods+"--field-selector spec.nodeName=node1; "+agentsRolled+"; kubectl get pod filler")
	})
	step("delete the agent", func() {
		c.agentReturns(t)
		c.run(t, "kubectl get pod filler")
	})
	step("a pod with a priority arrives after the agent's deletion", func() {
		// While the deleted agent and its nominated successor both count, this pod would preempt another one.
		c.run(t, "kubectl create priorityclass urgent --value=1000")
		old := strings.TrimSpace(c.run(t, inSystem+"get"+agentPods+"-o name"))
		deleted := time.Now()
		c.run(t, inSystem+"delete "+old+" --timeout=24s") // an agent that waits for its successor takes more than 25 s
		t.Logf("the old agent's pod was gone %v after its deletion", time.Since(deleted).Round(100*time.Millisecond))
		c.run(t, `kubectl create -f - <<<'{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "urgent"},
			"spec": {"priorityClassName": "urgent", "terminationGracePeriodSeconds": 1, "containers": [{"name": "c",
			"image": "busybox:1.35", "command": ["sleep", "3600"], "resources": {"requests": {"cpu": "10m"}}}]}}'
			kubectl wait --for=condition=Ready pod/urgent --timeout=2m`)
		c.await(t, agentIsReady)
		c.run(t, `test -z "$(kubectl get pod filler -o jsonpath='{.metadata.deletionTimestamp}')"
			kubectl get pod filler; kubectl delete pod urgent`)
	})
	step("remove the agent's pod by force while a pod waits for room", func() {
		c.addBacklog(t, "newcomer")
		c.run(t, inSystem+"delete"+agentPods+"--force")
		c.await(t, agentIsReady)
		c.run(t, "kubectl get pod filler; kubectl delete pod newcomer --ignore-not-found")
	})
	step("roll the Deployments out without any free memory", func() {
		c.fill(t, "memory", "memory", "0")
		c.run(t, inSystem+"rollout restart deployments; "+inSystem+"rollout status deployments --timeout=5m; kubectl get pods filler memory")
		c.run(t, "kubectl delete pod memory")
	})
	step("no controller", func() {
		c.run(t, inSystem+"scale deployment/picot-controller --replicas=0; "+inSystem+"wait --for=delete"+controllerPods+"--timeout=2m")
		c.run(t, inSystem+"delete"+agentPods)
		c.statusSays(t, "waits for the controller.* scale deployment/picot-controller")
		c.run(t, "kubectl delete pod filler")
		c.fill(t, "filler", "cpu", "300m")
		c.run(t, inSystem+"scale deployment/picot-controller --replicas=2")
		c.statusSays(t, "no workload there needs an agent yet")
	})
	step("a pod asks for a Network", func() {
		c.run(t, plainNetwork+requestingPod("member", "cpu", "0", "red")+`kubectl wait --for=condition=Ready pod/member --timeout=3m
			kubectl exec member -- ip link show net1`)
	})
}

// Pods that wait for room take none from picot, and each remedy that status prints works in spite of them.
func TestRemediesWorkWithABacklog(t *testing.T) {
	t.Setenv("PICOT_CLUSTER_NODES", "1")
	c := startOn(t, "dual-stack")
	c.run(t, helmInstall+" --wait")
	c.run(t, plainNetwork+requestingPod("member", "cpu", "100m", "red")+"kubectl wait --for=condition=Ready pod/member --timeout=3m")
	c.fill(t, "filler", "cpu", "300m")
	c.addBacklog(t, "waiting")
	// The scheduler would rather preempt an older pod than violate this budget.
	c.run(t, "kubectl label pod waiting app=waiting; kubectl create pdb waiting --selector app=waiting --min-available 1")
	step := c.stepsThatSpare(t, "member", "filler")
	// follow runs a command that status prints.
	follow := func(pattern string) {
		t.Helper()
		c.run(t, "until command=$("+statusText+` | grep -o "`+pattern+`"); do [ $SECONDS -lt 240 ]; sleep 1; done; eval "$command"`)
	}

	step("delete the agent", func() {
		c.agentReturns(t)
		c.run(t, `test -z "$(kubectl get pod waiting -o jsonpath='{.spec.nodeName}')"`)
	})
	step("upgrade to an image that does not exist", func() {
		old := c.run(t, inSystem+"get"+agentPods+"-o name")
		c.run(t, helmUpgrade+"--set image.tag=typo --set image.pullPolicy=Never")
		c.statusSays(t, "image picot:typo runs nowhere.*helm rollback")
		c.run(t, "! "+statusText+" | grep -E 'delete pod|surge'")
		c.run(t, "helm rollback picot -n picot-system --wait; "+agentsRolled+"; "+inSystem+"get "+old)
	})
	step("lose the old agent in a rollout that raises the requests", func() {
		c.run(t, helmUpgrade+"--set resources.requests.cpu=850m")
		c.statusSays(t, "lacks 555m cpu")
		// Kubernetes does this when a kubelet restarts.
		c.run(t, inSystem+"delete"+agentPods+"--field-selector spec.nodeName=node1; "+agentsRolled)
		c.statusSays(t, "keeps the requests of the agent before it")
	})
	step = c.stepsThatSpare(t, "member")
	step("move other pods off the node", func() {
		follow("kubectl -n picot-system rollout restart daemonset/picot-agent")
		follow("kubectl cordon node1")
		c.run(t, "kubectl delete pod filler; "+agentsRolled+"; kubectl uncordon node1; kubectl wait --for=condition=Ready pod/waiting --timeout=2m")
	})
	step("lower the requests", func() {
		c.run(t, "kubectl delete pod waiting")
		c.fill(t, "filler", "cpu", "300m")
		c.addBacklog(t, "waiting")
		c.run(t, inSystem+"rollout restart daemonset/picot-agent")
		c.statusSays(t, "lower the requests in the chart.s value resources")
		c.run(t, helmUpgrade+"--set resources.requests.cpu=200m; "+agentsRolled+"; kubectl wait --for=condition=Ready pod/waiting --timeout=2m")
	})
	step = c.stepsThatSpare(t, "member", "filler", "waiting")
	step("no node takes the controller", func() {
		c.run(t, "kubectl cordon node1; "+inSystem+"delete"+controllerPods+"; "+inSystem+"delete"+agentPods)
		c.statusSays(t, "uncordon a node")
		follow("kubectl -n picot-system patch pod .*]'")
		c.await(t, agentIsReady)
	})
}

// stepsThatSpare returns a function that runs a step of a test, and then checks that these pods still run.
func (c *cluster) stepsThatSpare(t *testing.T, pods ...string) func(name string, do func()) {
	return func(name string, do func()) {
		t.Log(name)
		do()
		for _, pod := range pods {
			c.run(t, `test "$(kubectl get pod `+pod+` -o jsonpath='{.status.phase}{.metadata.deletionTimestamp}')" = Running`)
		}
	}
}

// statusSays waits until a line of kubectl picot status matches a pattern.
func (c *cluster) statusSays(t *testing.T, pattern string) {
	t.Helper()
	c.await(t, statusText+" | grep '"+pattern+"'")
}

// agentReturns deletes the only agent's pod, and waits for its successor.
func (c *cluster) agentReturns(t *testing.T) {
	t.Helper()
	c.run(t, inSystem+"delete"+agentPods)
	c.await(t, agentIsReady)
}

// addBacklog creates a pod that fits on a filled node only in the agent's room.
func (c *cluster) addBacklog(t *testing.T, name string) {
	t.Helper()
	c.run(t, requestingPod(name, "cpu", "600m", "")+"kubectl wait --for=condition=PodScheduled=false pod/"+name+" --timeout=1m")
}

// plainNetwork is a script that creates the Network red for all namespaces.
const plainNetwork = `kubectl apply -f - <<<'{"apiVersion": "picot.dev/v1alpha1", "kind": "Network", "metadata": {"name": "red"},
	"spec": {"namespaceSelector": {}, "prefixes": ["10.34.0.0/24"]}}'
`

// requestingPod returns a script that creates an idle pod without an owner. networks may be empty.
func requestingPod(name, what, amount, networks string) string {
	return fmt.Sprintf(`kubectl create -f - <<<'{"apiVersion": "v1", "kind": "Pod",
		"metadata": {"name": %q, "annotations": {"picot.dev/networks": %q}}, "spec": {"terminationGracePeriodSeconds": 1,
		"containers": [{"name": "c", "image": "busybox:1.35", "command": ["sleep", "3600"], "resources": {"requests": {%q: %q}}}]}}'
`, name, networks, what, amount)
}

// fill starts a pod that leaves only this amount of a resource free in a cluster of one node.
func (c *cluster) fill(t *testing.T, name string, what corev1.ResourceName, left string) {
	t.Helper()
	c.await(t, "! kubectl get pods -A | grep Terminating")
	var nodes corev1.NodeList
	var pods corev1.PodList
	c.get(t, "nodes", &nodes)
	c.get(t, "pods -A --field-selector spec.nodeName=node1,status.phase!=Succeeded,status.phase!=Failed", &pods)
	free := nodes.Items[0].Status.Allocatable[what]
	free.Sub(resource.MustParse(left))
	for _, p := range pods.Items {
		free.Sub(podresource.PodRequests(&p, podresource.PodResourcesOptions{})[what])
	}
	if strings.HasPrefix(free.String(), "-") {
		t.Fatalf("the node has less than %s %s free", left, what)
	}
	c.run(t, requestingPod(name, string(what), free.String(), "")+"kubectl wait --for=condition=Ready pod/"+name+" --timeout=2m")
}
