// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/ovn"
)

// A new gateway waits for the old one. It lets a rollout continue only if it can read its databases and its Nodes.
func TestWaitingGatewayIsReadyOnlyWithItsInputs(t *testing.T) {
	l := ovn.Start(t, ovn.Options{UDNs: 1})
	old, err := tryLock(l.Dir())
	testkit.Must(t, err)
	var running sync.WaitGroup
	t.Cleanup(func() {
		running.Wait()
		testkit.Must(t, old.Close())
	})
	for i, x := range []struct {
		southbound string
		nodes      string
		ready      bool
		cause      string
	}{
		{l.SB(), "", true, ""},
		{l.SB(), "{kind: Node", false, "nodes.yaml"},
		{"unix:/wrong", "", false, "unix:/wrong"},
	} {
		c := testConfig(t, "node1", l.Dir())
		testkit.Must(t, os.WriteFile(filepath.Join(c.Manifests, "nodes.yaml"), []byte(x.nodes), 0o600))
		c.ProbeDir = filepath.Join(l.Dir(), fmt.Sprint(i))
		c.NetworkSegmentation = true
		c.DisableUDNARPNDPFlood = true
		c.OVS.Endpoints = []string{l.OVS()}
		c.NB.Endpoints = []string{l.NB()}
		c.SB.Endpoints = []string{x.southbound}
		running.Go(func() {
			if err := Run(t.Context(), c); err != nil {
				t.Error(err)
			}
		})
		testkit.Eventually(t, "the answer to the probe", func() error {
			h := control.ReadGatewayHealth(t.Context(), c.ProbeDir, c.Node)
			if h == nil || h.Ready != x.ready || !strings.Contains(fmt.Sprint(h.Findings.Strings()), x.cause) {
				return fmt.Errorf("got %+v", h)
			}
			return nil
		})
	}
}
