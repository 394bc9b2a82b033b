// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"strconv"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/test/lab"
)

// An agent with --polling forwards frames within its node and to another node. A new agent can take over the sockets,
// although the workers of the old and the new agent poll on the same CPU.
func TestPollingAgentIsUpgradedOnItsCPU(t *testing.T) {
	t.Parallel()
	c := newCluster(t, defaults, lab.Routed)
	var allowed unix.CPUSet
	c.must(unix.SchedGetaffinity(0, &allowed))
	cpu := 0
	for !allowed.IsSet(cpu) {
		cpu++
	}
	polling := c.node(lab.NodeOptions{Workers: 1, Args: []string{"--polling", "--cpus", strconv.Itoa(cpu)}})
	other := c.node(lab.NodeOptions{})
	from := c.pod(polling, 1)
	near := c.pod(polling, 2)
	far := c.pod(other, 3)
	c.pod(other, 4)
	c.start(2)
	pingBoth := func() {
		for _, to := range []*lab.Pod{near, far} {
			c.ping(from, 50, "-i", "0.01", to.Addresses[0].String())
		}
	}
	var during sync.WaitGroup
	defer during.Wait()
	during.Go(pingBoth)
	c.must(polling.TakeOver(c.ctx))
	c.must(polling.WaitReady(c.ctx, 2))
	pingBoth()
	if log := polling.Log(); !pausePattern.MatchString(log) || !strings.Contains(log, "polling=true") {
		t.Errorf("no polling agent took over the sockets:\n%s", log)
	}
}
