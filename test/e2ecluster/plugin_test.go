// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

// These are the beginnings of commands.
const (
	connectivityTest = "kubectl picot connectivity test --timeout 30s "
	onControl        = "test/lab/cluster/cluster exec control "
	onNode1          = "test/lab/cluster/cluster exec node1 "
	onNode2          = "test/lab/cluster/cluster exec node2 "
	setUnderlayMTU   = onControl + "ip link set node2 mtu "
)

// These scripts cause and repair faults between node1 and node2.
const (
	blockUDP = onControl + "sysctl net.bridge.bridge-nf-call-iptables=1; " + onControl + "iptables -A FORWARD -p udp --dport 4754 -j DROP"
	passUDP  = onControl + "iptables -F FORWARD; " + onControl + "sysctl net.bridge.bridge-nf-call-iptables=0"
	// A narrow link would also cut node2 off from the API server, so only the route between the nodes is narrow.
	narrowPath = onNode1 + "ip route add 172.30.0.12 dev eth0 mtu lock 1200"
	widenPath  = onNode1 + "ip route del 172.30.0.12"
)

// The connectivity test of "kubectl picot" succeeds on a healthy cluster, prints the likely cause of each injected
// fault, and leaves nothing behind.
func TestConnectivityTestNamesTheCause(t *testing.T) {
	c := start(t)
	c.install(t)
	// Delete the pods of other tests. Otherwise these pods would determine the size of the agents' path MTU probes.
	c.scale(t, 0, 0)
	c.run(t, "kubectl picot status --wait 1m")
	const objects = "kubectl get namespaces,networks -o name"
	before := c.run(t, objects)
	c.passesConnectivityTest(t)
	t.Log(c.run(t, connectivityTest+"--nodes node2 --junit "+c.files+"/junit.xml; grep testcase "+c.files+"/junit.xml | head -n 3"))

	const narrow = narrowPath + `
		timeout 240 bash -c 'until (kubectl picot status || true) | grep UnderlayTooNarrow; do sleep 1; done'`
	c.connectivityTestNames(t, []injectedFault{
		{"MTU below 1280", narrow, "", widenPath, "does not carry packets of 1280 bytes"},
		{"dropped by iptables", blockUDP, "", passUDP, "does not answer at UDP 172.30.0.1"},
		{"5 % lost in the underlay", blockUDP + " -m statistic --mode random --probability 0.05", "", passUDP, "the underlay loses"},
		{"pod's device down", onNode2 + `bash -c 'touch /run/down; timeout 300 bash -c "while [ -e /run/down ]; do
			for pod in \$(pgrep -f ^/picot.reach); do nsenter -n -t \$pod ip link set net1 down; done; sleep 0.05; done" >/dev/null 2>&1 &'`, "", onNode2 + "rm /run/down", "port_down"},
		{"duplicate address", `kubectl apply -f test/e2ecluster/testdata/duplicate.yaml
			timeout 60 bash -c 'until kubectl get nep -o yaml | grep -B1 "type: Conflict" | grep True; do sleep 1; done'`,
			"--network twice", "kubectl delete -f test/e2ecluster/testdata/duplicate.yaml", "has a duplicate address"},
		{"agent stopped", onNode2 + "pkill -STOP -f '^/picot agent'", "", onNode2 + "pkill -CONT -f '^/picot agent'", "cause: agent on node2"},
		{"segment denied", `kubectl apply -f - <<<'{"apiVersion": "picot.dev/v1alpha1", "kind": "Network", "metadata": {"name": "closed", "annotations": {"picot.dev/allow-disruption": "true"}}, "spec": {"namespaceSelector": {}, "id": 7, "prefixes": ["10.7.0.0/24"], "isolation": {"allow": []}}}'`,
			"--network closed", "kubectl delete network closed", "segment_denied"},
	})
	t.Run("API server away", func(t *testing.T) {
		const rule = " INPUT -p tcp --dport 443 -j REJECT --reject-with tcp-reset; "
		c.run(t, onControl+"iptables -A"+rule)
		out := c.try("timeout 100 " + connectivityTest + " && echo succeeded")
		c.run(t, onControl+"iptables -D"+rule+"kubectl picot status --wait 2m")
		t.Log(out)
		if !strings.Contains(out, "the API server") || strings.Contains(out, "succeeded") {
			t.Error("want a failure that names the API server")
		}
	})
	c.passesConnectivityTest(t)
	c.try("timeout -s INT 3 " + connectivityTest)
	if after := c.run(t, objects); after != before {
		t.Errorf("after the test and after Ctrl-C, %v", difference(before, after))
	}
}

// passesConnectivityTest checks that the connectivity test finds no fault in a cluster of two nodes.
func (c *cluster) passesConnectivityTest(t *testing.T) {
	t.Helper()
	if out := c.run(t, "kubectl picot connectivity test"); !strings.Contains(out, "26 checks, 0 failed") {
		t.Errorf("the connectivity test did not pass on a healthy cluster:\n%s", out)
	}
}

// injectedFault has the scripts that cause and repair a fault, further arguments of the connectivity test, and a part
// of the cause that this test must print.
type injectedFault struct{ name, broken, args, repaired, say string }

// connectivityTestNames injects each fault in turn, and checks that the connectivity test fails with its cause.
func (c *cluster) connectivityTestNames(t *testing.T, faults []injectedFault) {
	for _, x := range faults {
		t.Run(x.name, func(t *testing.T) {
			c.run(t, x.broken)
			out := c.try(connectivityTest + x.args + " && echo succeeded")
			t.Log(out)
			if !strings.Contains(testkit.Unwrap(out), x.say) || strings.Contains(out, "succeeded") || strings.Contains(out, "cause: see above") {
				t.Errorf("want a failure with %q, and a cause for each", x.say)
			}
			c.run(t, x.repaired+"; kubectl picot status --wait 2m")
		})
	}
}

// Each command of "kubectl picot" works, even with an agent of the previous version. While one node is down, the plugin
// prints the answers of the other nodes. Without an API server or without rights, the plugin prints a one-line error.
func TestPluginCommands(t *testing.T) {
	c := start(t)
	c.install(t)
	c.scale(t, 2, 0)
	on := map[string]string{}
	for pod, endpoints := range c.peers(t) {
		on[endpoints[0].Spec.NodeName] = pod
	}
	commands := []struct{ args, good, nodeDown string }{
		{"status", `node2 +true`, `node1 +\w+.*node2 +unknown`},
		{"show ports", on["node1"] + ".*" + on["node2"], on["node1"] + ".*node2"},
		{"show ports -o json", `^\{.*"node": "node1",\s+"result".*"node": "node2",\s+"result"`, `"node": "node2",\s+"error"`},
		{"doctor", `node1: 0 (problems|fail).*node2: 0 problems`, `node1.*kernel.*node2`},
		{"trace -n peers --network west " + on["node1"] + " " + on["node2"], `^result: +picot would.*node1: remote.*node2: local`, `result: .*path: +node1`},
		{"pcap -n peers --network west " + on["node1"] + " --duration 1s", `frames received by node node1`, `frames received by node node1`},
		{"trace -v -n peers --network west " + on["node1"] + " " + string(c.peers(t)[on["node2"]][1].Spec.Addresses[0]), `VERDICT +remote`, `VERDICT`},
		{"sysdump -f d.tgz && tar tf d.tgz | sort && rm d.tgz", `node1/agent.log.*node2/status.json.*networks.yaml`, `errors.txt.*node1/status.json`},
		{"connectivity test --nodes node1", ` 0 failed`, ` 0 failed`},
	}
	want := func(args, pattern string) {
		t.Helper()
		if out := c.try("cd " + c.files + "; kubectl picot " + args); !regexp.MustCompile("(?s)" + pattern).MatchString(testkit.Unwrap(out)) {
			t.Errorf("%s: no %q in\n%s", args, pattern, out)
		}
	}
	for _, x := range commands {
		want(x.args+" && echo succeeded", x.good+".*succeeded")
		want("--server https://127.0.0.1:1 "+x.args, `^[^\n]*connection refused[^\n]*\n$`)
		want("--as visitor "+x.args, `^[^\n]*forbidden[^\n]*\n$`)
	}
	want("trace -n peers --network west "+on["node1"]+" 10.102.0.0", `^result: +node node1 drops it as unanswered`)
	want("pcap -n peers --network west "+on["node1"]+` >interrupted.pcapng &
		timeout 120 sh -c 'until test -s interrupted.pcapng; do sleep 0.2; done'
		kill -INT $!
		wait $! && echo succeeded`, "succeeded")
	c.downgrade(t, "node1")
	want("status", `node1 +true +picot:previous.*node2 +true +picot:dev`)
	for _, x := range commands {
		want(x.args, x.good)
	}
	c.run(t, "kubectl apply -f deploy/data.yaml -f deploy/install.yaml; kubectl -n picot-system rollout status daemonset/picot-agent --timeout=5m")
	c.checkPeers(t, 2)
	c.run(t, `kubectl -n picot-system logs -l app.kubernetes.io/name=picot-agent -c agent --tail=-1 --prefix |
		grep "$(kubectl -n picot-system get pods -l app.kubernetes.io/name=picot-agent --field-selector spec.nodeName=node1 --sort-by .metadata.creationTimestamp -o name | tail -n 1).*took over"`)
	c.run(t, "test/lab/cluster/cluster off node2")
	c.await(t, "(kubectl picot status || true) | grep 'node2 *unknown'") // until then its last report counts
	for _, x := range commands {
		want(x.args, x.nodeDown)
	}
	c.run(t, "test/lab/cluster/cluster on node2; kubectl picot status --wait 3m")
}

// downgrade replaces a node's agent with that of the previous release.
func (c *cluster) downgrade(t *testing.T, node string) {
	t.Helper()
	c.loadPreviousRelease(t)
	c.run(t, fmt.Sprintf(`kubectl -n picot-system patch daemonset picot-agent -p '{"spec": {"updateStrategy": {"type": "OnDelete", "rollingUpdate": null}}}'
		kubectl -n picot-system set image daemonset/picot-agent '*=picot.dev/picot:previous'
		kubectl -n picot-system delete pods -l app.kubernetes.io/name=picot-agent --field-selector spec.nodeName=%s
		timeout 120 bash -c 'until kubectl picot status | grep "true *picot:previous"; do sleep 1; done'
		kubectl picot status --wait 1m`, node))
}

// The pods of examples/two-pods.yaml start, and the command status explains a typing error. A switch with a small MTU is
// no fault, and the command trace does not call it one.
func TestStatusAndTraceNameMistakes(t *testing.T) {
	c := start(t)
	c.install(t)
	c.scale(t, 2, 0)
	defer c.run(t, setUnderlayMTU+`1554; kubectl delete --now pod/typo; kubectl annotate network first picot.dev/allow-disruption=true
		kubectl delete --now -f examples/two-pods.yaml; kubectl picot status --wait 2m`)
	c.run(t, `kubectl apply -f examples/two-pods.yaml
		kubectl run typo --image=busybox:1.35 --annotations=picot.dev/networks=wset
		kubectl wait --for=condition=Ready -f examples/two-pods.yaml --timeout=2m
		`+setUnderlayMTU+"1300")
	c.awaitOutput(t, "status", `Pod default/typo: it is not attached to "wset"`)
	c.await(t, "timeout 30 kubectl exec first-a -- ping -c 1 -W 1 -s 1472 $(kubectl get nep first-b.net1 -o jsonpath='{.spec.addresses[0]}')")
	c.awaitOutput(t, "trace first-a first-b --size 1400", "picot would deliver it")
}

// The role picot-status allows "kubectl picot status", but not "kubectl picot page". An administrator can open the page
// without any setting.
func TestStatusWithoutExecAndPage(t *testing.T) {
	c := start(t)
	c.install(t)
	c.scale(t, 2, 0)
	defer c.run(t, "kubectl delete clusterrolebinding watcher; kubectl -n peers delete rolebinding tenant")
	c.run(t, `kubectl create clusterrolebinding watcher --clusterrole picot-status --user watcher
		kubectl -n peers create rolebinding tenant --clusterrole view --user tenant`)
	for _, x := range [][2]string{
		{"kubectl picot --as watcher status --wait 2m && echo succeeded", `node1 +true[^\n]*udp \(encrypted\).*node2 +true[^\n]*udp \(encrypted\).*succeeded`},
		{"kubectl picot --as tenant status", `^[^\n]*forbidden[^\n]*\n$`},
		{"timeout 60 kubectl picot --as watcher page node1 --open=false", `forbidden`},
		{"export url=" + c.files + `/page.url; : >$url; kubectl picot page node1 --open=false >$url & trap "kill $!" EXIT
			timeout 60 sh -c 'until [ -s $url ]; do sleep 0.2; done'
			for view in "" status neigh fdb; do busybox wget -Y off -qO- "$(cat $url)$view"; done`,
			`<html.*"node": "node1".*"ip": "10\.102\..*"where": "node2"`},
	} {
		if out := c.try(x[0]); !regexp.MustCompile("(?s)" + x[1]).MatchString(testkit.Unwrap(out)) {
			t.Errorf("%s: no %q in\n%s", x[0], x[1], out)
		}
	}
}
