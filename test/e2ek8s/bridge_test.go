// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"bytes"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// picot ends the forwarding loop that a guest creates by bridging two of its ports. A frame from a static host passes
// through the guest only once. A frame from a learned host passes a limited number of times. Then the agent drops the
// frame, and counts the drop with its reason.
func TestGuestBridgesTwoPorts(t *testing.T) {
	t.Parallel()
	l := newLearnLab(t, patient...)
	l.WantConnected(l.N1, l.N2)
	w3 := l.addOpenPod("vm3")
	m := hostN(90)
	l.w1.send(m.GARP(t))
	l.w1.send(m.NA(t, 0x20))
	wantHolder(l.Cluster, m, "node1", m.V4, m.V6)
	c, static := newWire(l.Cluster, l.c), hostOf(t, l.c)
	// Each frame needs its own learned host, because the loop moves the sender's binding to the guest's port.
	learned := []kubelab.Host{hostN(91), hostN(92), hostN(93), hostN(94)}
	for _, s := range learned {
		l.w2.send(s.GARP(t))
		l.w2.send(s.NA(t, 0x20))
		wantHolder(l.Cluster, s, "node2", s.V4, s.V6)
	}
	for _, s := range []struct {
		name   string
		wire   *wire
		from   []kubelab.Host
		most   int64 // how often the frame may pass through the guest
		reason string
		delay  time.Duration // how long the guest holds the frame on each pass
	}{
		{"static", c, []kubelab.Host{static, static}, 1, "static_mac_conflict", 0},
		{"learned", l.w2, learned[:2], 1000, "mac_flapping", 0},
		// This loop stays below the port's rate limit, and the sender's binding has time to move to the guest's port.
		{"learned, slowly bridged", l.w2, learned[2:], 1000, "mac_flapping", 5 * time.Millisecond},
	} {
		for i, from := range s.from {
			frame := from.Packets(t, m)[i]
			var turns atomic.Int64
			l.w1.onFrame(func(b []byte) {
				if bytes.Equal(b[:6], m.MAC) && bytes.Equal(b[6:12], from.MAC) {
					turns.Add(1)
					time.Sleep(s.delay)
					_, _ = unix.Write(w3.fd, b)
				}
			})
			before := l.dropped(l.N1, "vm3", s.reason)
			s.wire.send(frame)
			l.Eventually(fmt.Sprintf("frame %d from a %s host to be dropped", i, s.name), func() error {
				if n := l.dropped(l.N1, "vm3", s.reason) - before; n == 0 {
					return fmt.Errorf("%d passes so far, nothing dropped as %s", turns.Load(), s.reason)
				}
				return nil
			})
			if n := turns.Load(); n == 0 || n > s.most {
				t.Errorf("frame %d from a %s host passed through the guest %d times, want 1 to %d", i, s.name, n, s.most)
			} else {
				t.Logf("frame %d from a %s host: %d passes", i, s.name, n)
			}
			l.w1.onFrame(func([]byte) {})
		}
	}
}

// dropped returns how many frames a node has dropped at a pod's port for the given reason.
func (l *learnLab) dropped(n *lab.Node, pod, reason string) uint64 {
	l.T.Helper()
	s, err := n.Status(testkit.Context(l.T))
	testkit.Must(l.T, err)
	for _, p := range s.Ports {
		if p.Endpoint == "default/"+pod {
			return p.Drops[reason]
		}
	}
	l.T.Fatalf("%s has no port of %s", n.Name, pod)
	return 0
}
