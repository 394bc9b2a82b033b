// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"picot.dev/picot/bench/gen"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/netns"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/xsk/xsktest"
)

// numbered is a stream of UDP frames with sequence numbers from one pod to another.
type numbered struct {
	name   string
	source *gen.Ring
	sink   *gen.Sink
}

func (s *site) numbered(by family, from, to *lab.Pod) *numbered {
	s.t.Helper()
	xsktest.RequireSafeKernel(s.t)
	address := func(p *lab.Pod) (m packet.MAC, a netip.AddrPort) {
		copy(m[:], macBytes(s.t, p.MAC))
		return m, netip.AddrPortFrom(by.of(p), 9)
	}
	u := gen.UDP{Size: 100}
	u.SrcMAC, u.Src = address(from)
	u.DstMAC, u.Dst = address(to)
	o, err := u.Options()
	s.must(err)
	n := &numbered{name: by.name + " from " + from.Name + " to " + to.Name}
	index := func() int {
		l, err := net.InterfaceByName(lab.PodDevice)
		if err != nil {
			return 0 // an invalid index, so the caller fails
		}
		return l.Index
	}
	testkit.Must(s.t, netns.DoAt(from.Netns(), func() (err error) {
		n.source, err = gen.NewRing(index(), o)
		return err
	}))
	s.t.Cleanup(func() { s.must(n.source.Close()) })
	testkit.Must(s.t, netns.DoAt(to.Netns(), func() (err error) {
		n.sink, err = gen.NewSink(index(), gen.SinkOptions{Stamp: o.Stamp, Flows: 1})
		return err
	}))
	s.t.Cleanup(func() { s.must(n.sink.Close()) })
	return n
}

// sendNumbered sends about 300 frames per second until ctx ends, and returns the number of sent frames. It pauses while
// many frames are in flight. Otherwise a worker's rings could overflow on a busy machine, while the worker waits for a
// CPU.
func sendNumbered(ctx context.Context, n *numbered) (sent uint64, err error) {
	const (
		rate   = 300
		atOnce = 16
		window = 32
	)
	for ctx.Err() == nil {
		flows, err := n.sink.Flows()
		if err != nil {
			return sent, err
		}
		if sent > flows[0].Frames+window {
			time.Sleep(time.Millisecond)
			continue
		}
		r, err := n.source.Run(ctx, gen.Load{Count: atOnce, Rate: rate})
		sent += r.Frames
		if err != nil {
			return sent, err
		}
	}
	return sent, nil
}

// sender returns the function that sends one stream. If PICOT_UPGRADE_RATE is set, all streams together send that many
// frames per second, which needs an idle machine.
func sender(t *testing.T, streams int) func(context.Context, *numbered) (uint64, error) {
	text := os.Getenv("PICOT_UPGRADE_RATE")
	if text == "" {
		return sendNumbered
	}
	rate, err := strconv.ParseFloat(text, 64)
	testkit.Must(t, err)
	return func(ctx context.Context, n *numbered) (uint64, error) {
		r, err := n.source.Run(ctx, gen.Load{Rate: rate / float64(streams)})
		return r.Frames, err
	}
}

// Ten upgrades in a row lose, duplicate and reorder no frame, and the devices keep the same XDP programs. Numbered IPv4
// and IPv6 frames flow within a node that has two workers, and in both directions between the nodes.
func TestUpgradesUnderNumberedFrames(t *testing.T) {
	testUpgradesUnderNumberedFrames(t, defaults)
}

func testUpgradesUnderNumberedFrames(t *testing.T, options lab.Options) {
	t.Parallel()
	s := newSite(t, options, lab.NodeOptions{Workers: 2})
	p4 := s.addPod(s.n1, 4)
	p5 := s.addPod(s.n1, 5)
	p6 := s.addPod(s.n2, 6)
	p7 := s.addPod(s.n1, 7)
	s.ready()
	s.reachAll()
	// Each pod sends one stream and receives one stream.
	v4, v6 := families[0], families[1]
	streams := []*numbered{
		s.numbered(v4, s.a1, s.a2), s.numbered(v4, p4, p5), s.numbered(v4, p5, s.b1), s.numbered(v4, p6, s.a1),
		s.numbered(v6, s.a2, p4), s.numbered(v6, p7, p6), s.numbered(v6, s.b1, p7),
	}
	pinnedPods := 5
	if s.portOfPod(s.a1).Driver == status.DriverPacket {
		pinnedPods = 0
	}
	if pins := s.pins(s.n1); len(pins) != pinnedPods+s.pinnedUplinks() {
		t.Fatalf("the pins are %v, want those of %d pods and of a native uplink", ids(pins), pinnedPods)
	}
	s.upgradeUnder(streams, func(*lab.Node) {})
}

// upgradeUnder upgrades the agents ten times, and checks that the streams lose nothing. After each upgrade, it calls
// the function that is passed as "upgraded".
func (s *site) upgradeUnder(streams []*numbered, upgraded func(*lab.Node)) {
	before := ids(s.pins(s.n1))
	s.upgradeTenTimes(streams, upgraded)
	if after := ids(s.pins(s.n1)); fmt.Sprint(after) != fmt.Sprint(before) {
		s.t.Errorf("link and program IDs after the upgrades: %v, want %v as before", after, before)
	}
	for _, n := range s.Nodes() {
		s.at(n, "no frame remains in a batch or a handoff queue", func(st status.Status) error {
			if st.Frames.Batch != 0 || st.Frames.Handoff != 0 {
				return fmt.Errorf("%+v", st.Frames)
			}
			return nil
		})
	}
	s.logPauses()
}

func (s *site) upgradeTenTimes(streams []*numbered, upgraded func(*lab.Node)) {
	s.t.Helper()
	send := sender(s.t, len(streams))
	sent := make([]uint64, len(streams))
	errs := make([]error, len(streams))
	ctx, stop := context.WithCancel(s.ctx)
	var sending sync.WaitGroup
	defer sending.Wait()
	defer stop()
	for i, n := range streams {
		sending.Go(func() { sent[i], errs[i] = send(ctx, n) })
	}
	for i := range 10 {
		n := s.n1
		if i == 4 {
			n = s.n2
		}
		s.must(n.TakeOver(s.ctx))
		s.ready()
		upgraded(n)
	}
	stop()
	sending.Wait()
	for i, n := range streams {
		s.must(errs[i])
		f := s.arrived(n, sent[i])
		if f.Frames != sent[i] || f.Duplicate+f.Late+f.Stale != 0 || sent[i] == 0 {
			s.t.Errorf("%s: %d frames were sent, and the sink has %+v", n.name, sent[i], f)
		}
		s.t.Logf("%s: %d frames", n.name, sent[i])
	}
}

// arrived waits until a stream's receiver has got the wanted number of frames, and returns the receiver's counters.
func (s *site) arrived(n *numbered, want uint64) (f gen.Flow) {
	s.t.Helper()
	testkit.Eventually(s.t, "all frames arrive: "+n.name, func() error {
		flows, err := n.sink.Flows()
		s.must(err)
		f = flows[0]
		if f.Frames < want {
			return fmt.Errorf("%d of %d frames; the agents' sockets have had no room for %d", f.Frames, want, s.socketLosses())
		}
		return nil
	})
	return f
}

// socketLosses returns the number of frames that the sockets of both nodes have dropped for lack of space. The sockets
// keep that count across upgrades.
func (s *site) socketLosses() (n uint64) {
	s.t.Helper()
	for _, node := range s.Nodes() {
		st := s.status(node)
		for _, p := range st.Ports {
			n += p.Socket.RXDropped + p.Socket.RingFull
		}
		for _, u := range st.Uplinks {
			n += u.Socket.RXDropped + u.Socket.RingFull
		}
		if st.UDP != nil {
			n += st.UDP.Socket.RingFull
		}
	}
	return n
}

// logPauses logs how long forwarding paused in each upgrade. It fails the test unless the agents logged ten pauses.
func (s *site) logPauses() {
	s.t.Helper()
	var all []time.Duration
	for _, n := range s.Nodes() {
		for _, m := range pausePattern.FindAllStringSubmatch(n.Log(), -1) {
			d, err := time.ParseDuration(m[1])
			s.must(err)
			all = append(all, d)
		}
	}
	if len(all) != 10 {
		s.t.Errorf("%d takeovers in the logs, want ten", len(all))
	}
	s.t.Logf("pauses: %v", all)
}
