// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"
	"time"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// A pod sends many flows from many MACs, which four workers read. A slow machine only raises the upper bounds.
func TestLimitsHoldForAPortWithSeveralSockets(t *testing.T) {
	t.Parallel()
	const (
		workers      = 4
		frames       = 600
		frameLen     = 1000 // 1,024 bytes on a link
		burstFrames  = 128
		frameRate    = 1e6 / 8 / 1024
		observations = 20 // the rate and the burst
	)
	c := kubelab.NewWith(t, apitest.Options{}, fmt.Sprint("--workers=", workers))
	spec := fmt.Sprintf("portSecurity: None\nportDriver: AFPacket\nbandwidth: {egress: 1M}\nlearning: {limits: {observationsPerSecond: %d}}", observations)
	testkit.Must(t, c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, spec))
	from := c.NewPod(c.N1, "a", func(o *lab.PodOptions) { o.MAC, o.Addresses = "", nil })
	to := c.NewPod(c.N1, "b")
	testkit.Must(t, c.N1.Start(testkit.Context(t)))
	testkit.Must(t, c.N1.WaitReady(testkit.Context(t), 2))
	c.WantReady(to)
	wire := newWire(c, from)
	frame := make([]byte, frameLen)
	copy(frame, hostN(20).UDP(t, to.MAC, to.IP4()))
	before, err := c.N1.WaitStatus(testkit.Context(t), hasLearning)
	testkit.Must(t, err)

	began := time.Now()
	for i := range uint16(frames) {
		binary.BigEndian.PutUint16(frame[9:], 1+i)     // a part of the source MAC
		binary.BigEndian.PutUint16(frame[34:], 2000+i) // the source port
		wire.send(frame)
	}
	var port status.Port
	after, err := c.N1.WaitStatus(testkit.Context(t), func(s status.Status) error {
		port = s.Ports[slices.IndexFunc(s.Ports, func(p status.Port) bool { return p.Device == from.Device })]
		if n := port.Local + port.Dropped + port.Socket.RingFull; n < frames {
			return fmt.Errorf("%d of %d frames have a verdict", n, frames)
		}
		return hasLearning(s)
	})
	testkit.Must(t, err)
	seconds := time.Since(began).Seconds()

	readers := map[int]bool{}
	for _, s := range port.Sockets {
		if s.Received > 0 {
			readers[s.Worker] = true
		}
	}
	if len(readers) != workers {
		t.Errorf("%d workers have read the port, want %d", len(readers), workers)
	}
	reported := after.Learning.Reported - before.Learning.Reported
	t.Logf("%d frames and %d observations passed in %.3f s", port.Local, reported, seconds)
	if limit := burstFrames + frameRate*seconds; port.Local == 0 || float64(port.Local) > limit {
		t.Errorf("%d frames passed, want 1 to %.0f", port.Local, limit)
	}
	if limit := observations*(1+seconds) + workers; after.Learning.Reported < observations || float64(reported) > limit {
		t.Errorf("%d observations, want %d to %.0f", reported, observations, limit)
	}
}
