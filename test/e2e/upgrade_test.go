// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"regexp"
	"testing"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// pausePattern extracts from a new agent's log how long forwarding paused during the takeover.
var pausePattern = regexp.MustCompile(`msg="took over".* pause=(\S+)`)

// Repeated takeovers lose no ping, and the sockets' loss counters stay 0. The pings use IPv4 and IPv6, within a node
// and between nodes.
func TestTakeoverLosesNothing(t *testing.T) {
	t.Parallel()
	d := newDuo(t, defaults, "", nil)
	wantNoLoss := startLosslessFloods(t, d.a, d.b, d.c)
	for i := range 5 {
		testkit.Must(t, d.n1.TakeOver(testkit.Context(t)))
		testkit.Must(t, d.n1.WaitReady(testkit.Context(t), 2))
		if i == 0 {
			testkit.Must(t, d.n2.TakeOver(testkit.Context(t)))
		}
	}
	wantNoLoss()
	for _, n := range []*lab.Node{d.n1, d.n2} {
		_, err := n.WaitStatus(testkit.Context(t), func(s status.Status) error {
			for _, p := range s.Ports {
				if l := p.Socket; l.RXDropped+l.RingFull+l.FillEmpty+l.TXInvalid != 0 {
					return fmt.Errorf("port %s lost frames: %+v", p.Device, l)
				}
			}
			if s.Frames.Batch != 0 || s.Frames.Handoff != 0 {
				return fmt.Errorf("frames remain in a batch or a handoff queue: %+v", s.Frames)
			}
			return nil
		})
		testkit.Must(t, err)
	}
	pauses := pausePattern.FindAllStringSubmatch(d.n1.Log(), -1)
	if len(pauses) != 5 {
		t.Errorf("%d takeovers in the log of node1, want 5", len(pauses))
	}
	for _, p := range pauses {
		t.Logf("pause %s", p[1])
	}
}
