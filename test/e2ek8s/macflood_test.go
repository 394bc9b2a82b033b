// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"encoding/binary"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/writer"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

const (
	// floodFrames is the number of frames in one burst. The test sends two bursts in which each frame has a random
	// source MAC, and so simulates a million hosts.
	floodFrames = 500_000
	floodMACs   = 256 // the default limit of learned MACs per port
)

// A pod sends frames from a million MACs at full speed. The agent must enforce the port's learning limits, stay within
// its API write rate, use little extra memory, and keep forwarding the frames of other pods.
func TestMACFlood(t *testing.T) {
	t.Parallel()
	// Use the default timers, so that no learned MAC expires during the test.
	l := newLearnLab(t, append(patient, "--learn-short=1s")...)
	d := l.NewPod(l.N1, "d")
	l.WantReady(d)
	l.Reaches(l.c, d)
	rss := kubelab.Memory(l.N1.PID(), "VmRSS")
	stop := l.udpFlood(l.c, d)
	defer stop()
	began, written := time.Now(), len(apiWrites(l.Cluster))
	var single, random []float64 // the frames per second that pod c delivers during each burst
	for range 2 {
		single = append(single, l.wave(floodFrames/5, false))
		random = append(random, l.wave(floodFrames, true))
	}
	stop()

	grown := (kubelab.Memory(l.N1.PID(), "VmRSS") - rss) >> 10
	s, err := l.N1.WaitStatus(testkit.Context(t), hasLearning)
	testkit.Must(t, err)
	made, spent := 0, apiWrites(l.Cluster)[written:]
	span := time.Since(began) // the agent may still write after the flood
	for _, w := range spent {
		if w.Resource == "fdbentries" && w.Verb == "create" && w.Code < 300 {
			made++
		}
	}
	t.Logf("other pods: %.0f frames/s under a flood from one MAC, %.0f from random ones (%.1f %%)",
		slices.Max(single), slices.Max(random), 100*slices.Max(random)/slices.Max(single))
	t.Logf("a million hosts in %v: %d reported, %d times no room, %d held back; %d API writes, %d bindings made; %d KiB more memory",
		span.Round(time.Millisecond), s.Learning.Reported, s.Learning.RingFull, s.Learning.Limited, len(spent), made, grown)
	// The ratio of the two rates is only logged, because it depends on the load of the machine.
	if slices.Min(random) == 0 {
		t.Errorf("a flood from random MACs stops other pods: %v frames/s", random)
	}
	if most := writer.DefaultBurst + int(float64(writer.DefaultRate)*(span.Seconds()+2)); len(spent) > most {
		t.Errorf("%d writes in %v, the budget is %d", len(spent), span, most)
	}
	if made == 0 || s.Learning.Limited == 0 || s.Learning.Refused["mac limit"] == 0 {
		t.Errorf("want learned MACs and both learning limits reached: %d FDBEntries created, %+v", made, s.Learning)
	}
	if grown > 96<<10 {
		t.Errorf("the agent grew by %d KiB", grown)
	}
	_, fdb, _ := l.Lists()
	there := 0
	for _, f := range fdb {
		if f.Status != nil && f.Status.Endpoint != nil && f.Status.Endpoint.Name == "vm1" {
			there++
		}
	}
	if there > floodMACs {
		t.Errorf("the port has %d learned MACs, want at most %d", there, floodMACs)
	}
	wantEvent(l.Cluster, "vm1", "LearningLimit")
	l.Reaches(l.c, d)
}

// wave sends a burst of frames from pod vm1, either with random source MACs or with a single source MAC. It returns how
// many of pod c's frames were delivered per second during the burst.
func (l *learnLab) wave(frames int, random bool) float64 {
	l.T.Helper()
	s := hostN(20)
	frame := s.UDP(l.T, "02:00:00:00:00:ee", netip.MustParseAddr("10.0.0.99"))
	before, began := l.delivered(l.c), time.Now()
	seed := uint64(began.UnixNano()) | 1
	for range frames {
		if random {
			seed ^= seed << 13
			seed ^= seed >> 7
			seed ^= seed << 17
			binary.BigEndian.PutUint32(frame[8:12], uint32(seed))
			// Vary the last byte of the source IP address too. The agent does not verify the IP checksum.
			frame[29] = byte(seed >> 40)
		}
		_, _ = unix.Write(l.w1.fd, frame)
	}
	return float64(l.delivered(l.c)-before) / time.Since(began).Seconds()
}

// delivered returns how many frames of a pod were forwarded to other pods on the same node.
func (l *learnLab) delivered(p *lab.Pod) uint64 {
	l.T.Helper()
	s, err := p.Node.Status(testkit.Context(l.T))
	testkit.Must(l.T, err)
	i := slices.IndexFunc(s.Ports, func(x status.Port) bool { return x.Device == p.Device })
	if i < 0 {
		l.T.Fatalf("%s has no port", p.Name)
	}
	return s.Ports[i].Local
}

// udpFlood sends UDP datagrams from one pod to another until stop is called.
func (l *learnLab) udpFlood(from, to *lab.Pod) (stop func()) {
	l.T.Helper()
	var conn net.Conn
	testkit.Must(l.T, from.Do(func() (err error) {
		conn, err = net.Dial("udp", netip.AddrPortFrom(to.IP4(), 9).String())
		return err
	}))
	end, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		for payload := make([]byte, 64); ; {
			select {
			case <-end:
				return
			default:
				_, _ = conn.Write(payload) // may fail, because the destination port is closed
			}
		}
	}()
	done := false
	stop = func() {
		if !done {
			done = true
			close(end)
			<-ended
			_ = conn.Close()
		}
	}
	return stop
}
