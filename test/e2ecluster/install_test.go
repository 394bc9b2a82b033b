// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/testnet"
)

// After the first steps of the installation guide, pods on two nodes reach each other. An upgrade that also enables NAT
// then loses none of the pods' packets, and a member of a Network with spec.nat reaches the outside but no node.
// "make test-cluster-short" runs this test.
func TestInstallAndUpgrade(t *testing.T) {
	c := startOn(t, "dual-stack")
	c.addNextTag(t)
	c.withoutHelm(t, "Install", "See that it works")
	pods := c.pods(t)
	c.pingDuring(t, pods, func() {
		c.run(t, `old=$(kubectl -n picot-system get pods -o name)
			kubectl create -f deploy/options/nat-namespace.yaml
			`+c.applyWith("nat.enabled=true,image.tag="+nextTag)+`
			kubectl -n picot-system rollout status daemonset/picot-agent --timeout=5m
			kubectl -n picot-system wait --for=delete $old --timeout=2m`)
	})
	c.resolvesServices(t, pods[0].name)

	c.explainNATFailure(t)
	serveEcho(t, c.namespaceOf(t, "outside"))
	c.run(t, natNetwork("online", "default", withNAT)+natIsReady("online"))
	member := c.startNATMember(t, "member", "default", "online")
	reaches(t, member, outsideAddresses[0])
	// A pod of the primary network, as the routers are, shows that the kubelets accept connections.
	control := c.podNamespace(t, pods[0].name)
	for _, kubelet := range kubelets {
		conn, err := dialFrom(control, "tcp", kubelet)
		testkit.Must(t, err)
		conn.Close()
		testkit.Must(t, rejection(member, kubelet))
	}
}

// pod is one of the guide's pods with its addresses in each network.
type pod struct {
	name, node string
	addresses  map[string][]string // the pod's addresses, by interface
}

func (c *cluster) pods(t *testing.T) (pods []pod) {
	t.Helper()
	list := c.run(t, `kubectl get pods -l app=picot-demo --field-selector status.phase=Running -o jsonpath='{range .items[*]}{.metadata.name} {.spec.nodeName}{"\n"}{end}'`)
	on := map[string]int{}
	for line := range strings.Lines(list) {
		f := strings.Fields(line)
		p := pod{name: f[0], node: f[1], addresses: map[string][]string{}}
		on[p.node]++
		for _, device := range []string{"net1", "net2"} {
			out := c.run(t, fmt.Sprintf("kubectl get networkendpoint %s.%s -o jsonpath='{.spec.addresses[*]}'", p.name, device))
			p.addresses[device] = strings.Fields(out)
			if len(p.addresses[device]) != 2 {
				t.Fatalf("%s of pod %s has the addresses %q, want one of each family", device, p.name, out)
			}
		}
		pods = append(pods, p)
	}
	if len(pods) != 4 || len(on) != len(nodes) {
		t.Fatalf("pods on nodes: %v, want 4 on %d nodes", on, len(nodes))
	}
	return pods
}

// pingAllPairs checks that each pod can ping every other pod, in both networks and address families. It also checks
// that no pod answers through the interface of the wrong network.
func (c *cluster) pingAllPairs(t *testing.T, pods []pod) {
	t.Helper()
	for _, from := range pods {
		script := ""
		for _, to := range pods {
			if to.name == from.name {
				continue
			}
			for device, addresses := range to.addresses {
				for _, a := range addresses {
					script += fmt.Sprintf("ping -c 1 -W 10 -I %s %s >/dev/null || echo no answer from %s %s; ", device, a, to.name, a)
				}
			}
			wrong := to.addresses["net1"][0]
			script += fmt.Sprintf("if ping -c 1 -W 1 -I net2 %s >/dev/null; then echo %s answers in the wrong network; fi; ", wrong, wrong)
		}
		if out := c.run(t, fmt.Sprintf("kubectl exec %s -- sh -c '%s'", from.name, script)); out != "" {
			t.Errorf("from %s on %s:\n%s", from.name, from.node, out)
		}
	}
}

// upgradeToBroken starts a rollout of an agent version that exits at once. It rolls back after one node has tried to
// run that version.
func (c *cluster) upgradeToBroken(t *testing.T) {
	t.Helper()
	c.run(t, `cd test/e2ecluster
		kubectl -n picot-system patch daemonset picot-agent --type=json --patch-file=testdata/broken.json
		timeout 120 sh -c 'until kubectl -n picot-system get pods | grep CrashLoopBackOff; do sleep 1; done'
		kubectl -n picot-system rollout undo daemonset/picot-agent
		kubectl -n picot-system rollout status daemonset/picot-agent --timeout=2m`)
}

// pingReply matches the sequence number in a line of ping's output.
var pingReply = regexp.MustCompile(`seq=(\d+) `)

// pingDuring pings between two pods, on different nodes if there are such, 20 times a second while f runs. It
// fails the test if a request got no reply although a later request got one.
func (c *cluster) pingDuring(t *testing.T, pods []pod, f func()) {
	t.Helper()
	from := pods[0]
	remote := slices.IndexFunc(pods, func(p pod) bool { return p.node != from.node })
	to := pods[max(remote, 1)]
	exec := "kubectl exec " + from.name + " -- sh -c "
	replies := func() [][]string { return pingReply.FindAllStringSubmatch(c.run(t, exec+"'cat /tmp/ping'"), -1) }
	awaitReplies := func() {
		before := len(replies())
		testkit.Eventually(t, "ping to get further replies", func() error {
			if now := len(replies()); now < before+10 {
				return fmt.Errorf("it got %d", now-before)
			}
			return nil
		})
	}
	c.run(t, exec+fmt.Sprintf("': >/tmp/ping; ping -i 0.05 %s >>/tmp/ping 2>&1 </dev/null & echo $! >/tmp/pid'", to.addresses["net1"][0]))
	awaitReplies()
	f()
	awaitReplies()
	c.run(t, exec+"'kill $(cat /tmp/pid)'")
	checkNoPingLost(t, replies())
}

// checkNoPingLost fails the test if the sequence numbers in these matches of pingReply have a gap.
func checkNoPingLost(t *testing.T, replies [][]string) {
	t.Helper()
	answered, sent := map[int]bool{}, 0
	for _, reply := range replies {
		number, err := strconv.Atoi(reply[1])
		testkit.Must(t, err)
		answered[number] = true
		sent = max(sent, number+1)
	}
	t.Logf("%d pings sent, %d answered", sent, len(answered))
	if len(answered) != sent {
		t.Error("pings were lost")
	}
}

// snapshot lists the objects, files, devices and routes on the API server and the nodes, of the kinds that picot
// creates. It omits the devices of the primary CNI plugin, which appear with the first pod.
func (c *cluster) snapshot(t *testing.T) string {
	t.Helper()
	all := c.run(t, `kubectl api-resources -o name | sort
		kubectl get namespaces,clusterroles,clusterrolebindings,priorityclasses,validatingadmissionpolicies,validatingadmissionpolicybindings,flowschemas,prioritylevelconfigurations -o name`)
	for _, node := range nodes {
		all += c.on(t, node, listFiles+`ip rule; ip -6 rule; nft list tables | grep picot || true
			ip -d link show eth0 | grep xdp || true
			for show in "link" "-4 route show table all" "-6 route show table all"; do ip -o $show | grep -v "cni0\|veth" | cut -d" " -f1-5; done`)
	}
	return all
}

// difference lists the lines that only one of two texts has.
func difference(before, after string) error {
	return testnet.Changed(strings.Split(before, "\n"), strings.Split(after, "\n"))
}
