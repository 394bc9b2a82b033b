// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"strings"
	"testing"
)

// The trace agrees with real packets behind the routers of examples/two-networks.yaml, and behind those of
// testdata/trace-routers.yaml.
func TestTraceThroughRouters(t *testing.T) {
	c := startSideBySide(t)
	const files = "-f examples/two-networks.yaml -f test/e2ecluster/testdata/trace-routers.yaml"
	t.Cleanup(func() { c.try("kubectl delete --wait=false " + files) })
	c.run(t, `kubectl apply -f deploy/options/multi-networkpolicy.yaml
		kubectl wait --for=condition=Established crd/multi-networkpolicies.k8s.cni.cncf.io
		kubectl apply -f examples/two-networks.yaml
		kubectl -n picot-transit wait --for=create serviceaccount/default
		kubectl apply -f test/e2ecluster/testdata/trace-routers.yaml
		kubectl -n picot-transit rollout status deployment east-west --timeout=4m
		kubectl -n picot-transit wait --for=condition=Ready pods --all --timeout=4m`)
	addresses := func(pod string) []string {
		return strings.Fields(c.run(t, "kubectl -n picot-transit get nep "+pod+".net1 -o jsonpath='{.spec.addresses[*]}'"))
	}
	ping := func(from, to string) string {
		return "kubectl -n picot-transit exec " + from + " -- ping -c 1 -W 2 " + to
	}
	trace := func(args, pattern string) { c.awaitOutput(t, "trace -n picot-transit --exit-code "+args, pattern) }

	// The policy lets only TCP port 80 reach the pod west.
	west := addresses("west")[0]
	c.await(t, "(kubectl -n picot-transit exec east -- nc -w 2 "+west+" 80 -e true || true) 2>&1 | grep refused")
	c.run(t, "! "+ping("east", west))
	trace("east "+west, `^result: +node node2 drops it as policy_ingress: .*picot-transit/only-web.*router picot-transit/east-west-\S+ forwarded`)
	trace("east west --dport 80", `^result: +picot would deliver it to pod picot-transit/west in network west, where picot's part ends.*succeeded`)

	for _, last := range addresses("last") {
		c.await(t, ping("first", last))
		trace("first "+last, `^result: +picot would deliver it to pod picot-transit/last .*router picot-transit/one: forwarded.*router picot-transit/two: forwarded.*succeeded`)
	}

	// Only the Network hop1 has this route, so the router has no better one than that of eth0.
	trace("first 192.0.2.1", `^result: +router picot-transit/one drops it: .*nothing from net2 to eth0`)

	for _, outside := range outsideAddresses {
		c.await(t, ping("last", outside))
		trace("last "+outside, `where the trace ends.*router picot-transit/nat: masqueraded as .* to eth0.*succeeded`)
	}

	c.run(t, "! "+ping("first", "fd00:99::1"))
	trace("first fd00:99::1", `^result: +a routing loop leads from pod picot-transit/one in network hop1 through pod picot-transit/back in network hop2`)
}
