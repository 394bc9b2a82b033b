// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"strings"
	"testing"

	"picot.dev/picot/internal/model"
)

// The quick start, an upgrade under traffic and the removal work without a value of the chart, on nodes like those of
// kind and of k3s. Pods without picot start throughout.
func TestQuickStartToRemoval(t *testing.T) {
	for _, like := range []string{"kind", "k3s"} {
		t.Run(like, func(t *testing.T) {
			t.Setenv("PICOT_CLUSTER_LIKE", like)
			c := startOn(t, "ipv4")
			if got := c.on(t, "node1", "stat -fc %T /sys/fs/bpf"); got != "sysfs\n" {
				t.Fatalf("/sys/fs/bpf of node1 is in a %s, want no bpffs", got)
			}
			before := c.cniConfigurations(t)
			programs := c.uplinkPrograms(t)
			defer c.keepStartingPlainPods(t)()

			c.followQuickStart(t)
			if like == "k3s" { // these checks are about the underlay, which both clusters have
				c.carriesTraffic(t, model.UDP, programs)
				c.forgeFromAPod(t)
			}
			c.upgradeWithHelm(t)
			c.removeWithHelm(t)
			if after := c.cniConfigurations(t); after != before {
				t.Errorf("the nodes' CNI configurations have changed: %v", difference(before, after))
			}
		})
	}
}

// followQuickStart installs the chart, and follows docs/guides/quick-start.md to a ping between two nodes and a trace.
func (c *cluster) followQuickStart(t *testing.T) {
	t.Helper()
	script := sectionsOf(t, "quick-start.md", "Build the kubectl plugin", "Start two pods", "See that it works")
	out := c.run(t, helmInstall+" --wait\n"+script)
	t.Log(out)
	for _, want := range []string{"3 packets received", "picot would deliver it to pod default/first-b"} {
		if !strings.Contains(out, want) {
			t.Errorf("the commands did not print %q", want)
		}
	}
	on := strings.Fields(c.run(t, "kubectl get pods first-a first-b -o jsonpath='{.items[*].spec.nodeName}'"))
	if on[0] == on[1] {
		t.Errorf("both pods are on %s", on[0])
	}
}

// upgradeWithHelm replaces the agents while first-a pings a new pod, on another node.
func (c *cluster) upgradeWithHelm(t *testing.T) {
	t.Helper()
	from := pod{name: "first-a", node: c.run(t, "kubectl get pod first-a -o jsonpath={.spec.nodeName}")}
	to := pod{name: "server", node: from.node}
	for _, node := range c.nodeNames() {
		if node != from.node {
			to.node = node
		}
	}
	c.run(t, `kubectl run server --image=busybox:1.35 --annotations=picot.dev/networks=first \
			--overrides='{"spec": {"nodeName": "`+to.node+`", "terminationGracePeriodSeconds": 1}}' -- sleep 86400
		kubectl wait --for=condition=Ready pod/server --timeout=2m`)
	address := c.run(t, "kubectl get networkendpoint server.net1 -o jsonpath='{.spec.addresses[0]}'")
	to.addresses = map[string][]string{"net1": {address}}
	c.await(t, "kubectl exec first-a -- ping -c 1 "+address)

	c.addNextTag(t)
	c.pingDuring(t, []pod{from, to}, func() {
		c.run(t, `old=$(kubectl -n picot-system get pods -o name)
			helm upgrade picot deploy/chart -n picot-system --reset-then-reuse-values --set image.tag=`+nextTag+`
			kubectl -n picot-system rollout status daemonset/picot-agent --timeout=5m
			kubectl -n picot-system wait --for=delete $old --timeout=2m`)
	})
}

// removeWithHelm removes picot as docs/guides/uninstall.md says. It deletes the agents first, to check that the ports of
// running pods stay closed until the cleanup.
func (c *cluster) removeWithHelm(t *testing.T) {
	t.Helper()
	c.run(t, "kubectl -n picot-system delete daemonset picot-agent --cascade=foreground --timeout=3m")
	closed := 0
	for _, node := range c.nodeNames() {
		closed += strings.Count(c.on(t, node, "ip -o link show type veth"), " xdp")
		if mounts := c.on(t, node, `grep " /sys/fs/bpf " /proc/mounts`); strings.Count(mounts, "\n") != 1 {
			t.Errorf("%s: want one bpffs, got\n%s", node, mounts)
		}
	}
	if closed != 3 {
		t.Errorf("without agents, %d ports have a program, want those of first-a, first-b and server", closed)
	}

	c.run(t, helmUninstall)
	c.run(t, "kubectl delete pod first-a first-b server --timeout=2m\n"+sectionsOf(t, "uninstall.md", "Delete the data"))
	c.checkUninstalled(t)
}

// cniConfigurations returns the names and the text of the nodes' CNI configurations.
func (c *cluster) cniConfigurations(t *testing.T) (all string) {
	t.Helper()
	for _, node := range c.nodeNames() {
		all += c.on(t, node, `grep -r "" $(sed -n "s/.*conf_dir = //p" /etc/containerd/config.toml | xargs)`)
	}
	return all
}
