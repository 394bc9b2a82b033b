// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/diag/doctor"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/lab"
	"picot.dev/picot/internal/lab/testnet"
)

// failures runs picot doctor with the node's agent's flags and returns its findings, without the notes.
func (c *cluster) failures(n *lab.Node) finding.List {
	c.t.Helper()
	args := append([]string{"doctor", "-o", "json"}, n.Args()[1:]...)
	out, err := n.Command(testnet.Within(c.t, time.Minute), picot, args...).Output()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		c.t.Fatal(err)
	}
	var r doctor.Report
	testnet.Must(c.t, json.Unmarshal(out, &r))
	failed := r.Findings.AtLeast(finding.Problem)
	if (err != nil) != (len(failed) > 0) {
		c.t.Errorf("%d fail, and it ended with %v", len(failed), err)
	}
	return failed
}

// With the agent's own token and rights the doctor reads what it needs of a real
// server, before any agent runs: locators, and who else claims one. A server that is
// away it names.
func TestDoctorAsksTheServer(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.addRed()
	c.addPod(c.n1, "a")
	well := func() {
		c.eventually(30*time.Second, "nothing to fail", func() error {
			if bad := c.failures(c.n1); len(bad) > 0 {
				return fmt.Errorf("%v", bad)
			}
			return nil
		})
	}
	well()
	testnet.Must(t, c.WriteManifest("node-third", fmt.Sprintf("apiVersion: picot.dev/v1alpha1\nkind: SRv6Node\nmetadata: {name: third}\nspec: {locator: %q}\n", c.n1.Locator)))
	// Either SRv6Node can lose, because both may have been created in the same second.
	if x := c.failures(c.n1); len(x) != 1 || x[0].Code != finding.ObjectConflict || !strings.Contains(x[0].String(), "third") || !strings.Contains(x[0].Remedy, "its own locator") {
		t.Errorf("two nodes of one locator: %+v", x)
	}
	testnet.Must(t, c.RemoveManifest("node-third"))
	well()
	testnet.Must(t, c.AddNetwork("blue", 101, []string{"10.1.0.0/24"}, "external: {device: eth9}\nportSecurity: mac\ndhcp: {server: network}"))
	if x := c.failures(c.n1); len(x) != 1 || x[0].Code != finding.ExternalPortUnusable || !strings.Contains(x[0].Remedy, "correct spec.external.device") {
		t.Errorf("a missing external device: %+v", x)
	}
	c.way.Cut()
	defer c.way.Restore()
	if x := c.failures(c.n1); len(x) != 1 || x[0].Code != finding.APIUnreachable {
		t.Errorf("a server that is away: %+v", x)
	}
}
