// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"strings"
	"testing"

	"picot.dev/picot/agent/node/manager"
)

// An SRv6Node that is written by hand for a deleted Node would make the nodes trust that machine for ever.
func TestRemedyForADeletedNodeIsToDeleteItsWorkloads(t *testing.T) {
	for inCluster, want := range map[bool]string{
		true:  "if its Node was deleted, delete its Pods and NetworkEndpoints.",
		false: "create it",
	} {
		r, _, d := cluster(t, 1, func(c *manager.Config) { c.Learns = inCluster })
		r.onDesired(d)
		r.remote.unknown = []string{"gone"}
		if got := r.missingNodes(nil); len(got) != 1 || !strings.HasPrefix(got[0].Remedy, want) {
			t.Errorf("in a cluster: %v: got %q, want a remedy that begins with %q", inCluster, got, want)
		}
	}
}
