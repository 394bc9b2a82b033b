// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
)

// cutActiveRouter cuts the power of the active router's node, and returns that node. The standby router must take over.
// A new standby must start on the third node, although the dead router's pod still holds its addresses.
func (c *cluster) cutActiveRouter(t *testing.T) (dead string) {
	serveEcho(t, c.namespaceOf(t, "outside"))
	c.run(t, "kubectl apply -f "+routerExample+"\n"+inRouters+"rollout status deployment --timeout=4m")
	c.awaitStandby(t)
	pods := strings.Fields(c.run(t, inRouters+"get pods -o jsonpath={..nodeName}"))
	if len(pods) != 2 || pods[0] == pods[1] {
		t.Fatalf("the routers are on the nodes %v", pods)
	}
	third := slices.DeleteFunc([]string{"node1", "node2", "node3"}, func(n string) bool { return slices.Contains(pods, n) })[0]
	c.run(t, memberPod("member", "office", third, 9)+"kubectl wait --for=condition=Ready pod/member --timeout=4m")
	m := c.podMember(t, "member", "office")
	// The server outside the cluster sees the address of the router's node as the source.
	var before string
	openFlow(t, m, outsideAddresses[0], func(source string) bool {
		before = source
		return true
	}).Close()
	dead = "node" + before[len(before)-1:]

	ctx, cancel := context.WithCancel(t.Context())
	var tr routedTraffic
	stop := func() {
		cancel()
		tr.workers.Wait()
	}
	defer stop()
	tr.workers.Go(func() { tr.keepConnecting(ctx, m, outsideAddresses[0]) })
	c.run(t, "test/lab/cluster/cluster off "+dead)
	off := time.Now()
	tr.keepFlow(ctx, t, m, outsideAddresses[0], func(source string) bool { return source != before })
	t.Logf("the standby carried flows after %v", time.Since(off).Round(time.Millisecond))
	testkit.EventuallyWithin(t, 5*time.Minute, "a ready router on "+third, func() error {
		if out := c.try(inRouters + "get pods --field-selector spec.nodeName=" + third); !strings.Contains(out, " 1/1 ") {
			return errors.New(out)
		}
		return nil
	})
	t.Logf("the new standby was ready after %v", time.Since(off).Round(time.Second))
	c.run(t, inRouters+"get pods --field-selector spec.nodeName="+dead+" | grep Terminating")
	stop()
	t.Logf("new connections failed for %v", tr.lastFailure.Sub(tr.firstFailure).Round(time.Millisecond))
	return dead
}
