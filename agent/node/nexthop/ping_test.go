// SPDX-License-Identifier: Apache-2.0

package nexthop

import (
	"testing"
)

func TestEachNodeIsPingedSeparately(t *testing.T) {
	n := newHopSite(t).nodes[0]
	if n.pingNode(hopName(1)) == n.pingNode(hopName(2)) {
		t.Error("two nodes share the result of a ping")
	}
}
