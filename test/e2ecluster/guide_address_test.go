// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"fmt"
	"testing"

	"picot.dev/picot/internal/testkit"
)

// checkOutsideAddress runs after docs/guides/router.md#use-a-dedicated-external-ip-address. A server outside must see the Network's address, and
// reach a member at it. Both must still hold after the router's pod has moved to the other node.
func (c *cluster) checkOutsideAddress(t *testing.T) {
	const address = "172.30.0.241"
	t.Cleanup(func() { c.run(t, "kubectl uncordon node1 node2") })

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
