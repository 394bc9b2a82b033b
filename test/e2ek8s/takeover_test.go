// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"strings"
	"testing"
	"time"

	"picot.dev/picot/test/lab/testnet"
)

// TestTakeoverWritesNothing: new agents take both nodes' places under floods.
// Nothing is lost, nothing is written again, and what changes afterwards is carried
// by the newer ones.
func TestTakeoverWritesNothing(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	pods := c.fourReadyPods()
	c.reaches(pods[0], pods[2])
	floods := c.floods(pods[0], pods[2])
	written := len(c.writes())
	for _, n := range c.Nodes() {
		testnet.Must(t, n.TakeOver(testnet.Within(t, time.Minute)))
		testnet.Must(t, n.WaitReady(testnet.Within(t, time.Minute), 2))
	}
	c.wantImplied(20 * time.Second)
	e := c.addPod(c.n1, "e")
	c.wantReady(e)
	c.reaches(e, pods[3])
	for _, f := range floods {
		f.end(t)
	}
	c.wantWritesSince(written, "two takeovers and one more endpoint", map[string]int{
		"patch networkendpoints": 1, "patch networkendpoints/status": 1, "create fdbentries": 1, "create neighbors": 2,
	})
}

// The old agent cannot release the node's Lease, because its connection to the API server has fallen silent.
func TestNewAgentDoesNotWaitForTheLeaseOfOneThatHasEnded(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.fourReadyPods()
	c.way[1].Silence()
	testnet.Must(t, c.n1.TakeOver(testnet.Within(t, time.Minute)))
	c.wantReady(c.addPod(c.n1, "e"))
	if strings.Contains(c.n1.Log(), "not writing bindings yet") {
		t.Error("the new agent has waited for the Lease")
	}
}
