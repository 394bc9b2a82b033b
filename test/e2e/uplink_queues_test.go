// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"testing"

	"picot.dev/picot/test/lab"
)

// An uplink may receive on more queues than it sends on, as virtio-net does under XDP. No flow
// goes to a queue that does not send.
func TestUplinkWithFewerTransmitQueues(t *testing.T) {
	t.Parallel()
	s := buildSite(t, lab.NodeOptions{Queues: 8, Workers: 2})
	_, err := s.n1.Run(s.ctx, "ethtool", "-L", lab.UplinkDevice, "tx", "1")
	s.must(err)
	s.startAll()
	s.reachAll()
	s.books()
}
