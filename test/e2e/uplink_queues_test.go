// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"testing"

	"picot.dev/picot/test/lab"
)

// An uplink may have more receive queues than transmit queues, as virtio-net has with XDP. The agent must send only on
// the queues that can transmit.
func TestUplinkWithFewerTransmitQueues(t *testing.T) {
	t.Parallel()
	s := buildSite(t, lab.NodeOptions{Queues: 8, Workers: 2})
	_, err := s.n1.Run(s.ctx, "ethtool", "-L", lab.UplinkDevice, "tx", "1")
	s.must(err)
	s.startAll()
	s.reachAll()
	s.books()
}
