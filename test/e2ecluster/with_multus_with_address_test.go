// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"fmt"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

// The commands of docs/guides/outside-address.md give a Network its own address on the LAN. A server outside sees that
// address, and reaches a member at it. Both still hold after the router's pod has moved to the other node.
func TestOutsideAddressExample(t *testing.T) {
	const address = "172.30.0.241"
	g := readPage(t, "outside-address.md")
	c := start(t)
	if !c.multus {
		c.install(t)
		c.installWithMultus(t)
	}
	c.run(t, `sed -i 's/192\.168\.1\./172.30.0./g' `+c.files+"/examples/outside-address.yaml")
	for i, command := range g.commands["See that it works"] {
		g.commands["See that it works"][i] = strings.ReplaceAll(command, "192.168.1.", "172.30.0.")
	}
	t.Cleanup(func() {
		// Multus reads a pod's definitions when it removes the pod's interfaces.
		c.try(`kubectl uncordon node1 node2
			kubectl -n outside-routers delete deployment/private --cascade=foreground --timeout=3m
			kubectl delete pod/private-web --timeout=3m`)
		c.try("kubectl delete --ignore-not-found -f examples/outside-address.yaml --timeout=3m")
	})
	g.follow(t, c, "Steps")
	g.follow(t, c, "See that it works")

	awaitAnswer := func(script, want string) {
		t.Helper()
		testkit.Eventually(t, script, func() error {
			if out := c.try(script); out != want+"\n" {
				return fmt.Errorf("got %q, want %q", out, want)
			}
			return nil
		})
	}
	check := func() {
		t.Helper()
		awaitAnswer(onOutside+"timeout 10 busybox wget -qO- http://"+address, "private-web")
		// The server answers one client with that client's address.
		awaitAnswer(onOutside+`timeout 20 socat TCP4-LISTEN:8077,reuseaddr 'SYSTEM:echo $SOCAT_PEERADDR' &
			kubectl exec private-web -- sh -c 'for i in $(seq 50); do nc -w 3 198.51.100.2 8077 2>/dev/null && break; sleep 0.1; done'
			wait`, address)
	}
	check()
	c.run(t, `kubectl cordon $(kubectl -n outside-routers get pods -o jsonpath='{.items[0].spec.nodeName}')
		kubectl -n outside-routers rollout restart deployment/private
		kubectl -n outside-routers rollout status deployment/private --timeout=5m`)
	check()
}
