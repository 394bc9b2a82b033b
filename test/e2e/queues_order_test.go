// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"runtime"
	"testing"

	"picot.dev/picot/bench/gen"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/test/lab"
)

// load holds the frame counts of one queue.
type load struct{ received, sent uint64 }

func queuesOf(sockets []status.Socket) map[int]load {
	all := map[int]load{}
	for _, s := range sockets {
		all[s.Queue] = load{s.Received, s.Sent}
	}
	return all
}

// direct connects the uplinks of the first two nodes with one veth pair instead of the lab's bridge. Frames then pass
// directly from one agent's socket to the other agent's socket, so no network stack can reorder the frames.
func (c *cluster) direct(queues int) {
	c.t.Helper()
	a, b := c.Nodes()[0], c.Nodes()[1]
	side := fmt.Sprintf("numtxqueues %d numrxqueues %d", queues, queues)
	ip := func(n *lab.Node, args string) {
		c.t.Helper()
		_, err := n.Run(c.ctx, "sh", "-c", "ip "+args)
		c.must(err)
	}
	for _, n := range []*lab.Node{a, b} {
		ip(n, "link delete "+lab.UplinkDevice)
	}
	ip(a, fmt.Sprintf("link add %s %s type veth peer name %s netns %s %s", lab.UplinkDevice, side, lab.UplinkDevice, c.Tag()+"-"+b.Name, side))
	for _, n := range []*lab.Node{a, b} {
		ip(n, fmt.Sprintf("addr add %s/64 dev %s nodad", n.Address, lab.UplinkDevice))
		ip(n, "link set "+lab.UplinkDevice+" up")
	}
}

// A million frames of 192 flows cross two nodes, which have three workers but only two queues each. No flow is reordered or
// duplicated, and every lost frame is counted. Each queue must carry a share of the frames, and so must the handoff between
// the sender's workers.
func TestNoReorderOverQueuesWorkersAndHandoff(t *testing.T) {
	t.Parallel()
	const (
		queues, flows = 2, 64
		perPair       = 340_000
		rate          = 34_000 // frames per second for each pair of pods; low enough for a busy machine
	)
	c := newCluster(t, overNative, lab.Shared)
	for range 2 {
		n := c.node(lab.NodeOptions{Queues: queues, Workers: 3})
		for range 3 {
			c.pod(n, len(c.Pods())+1)
		}
	}
	c.direct(queues)
	c.start(3)
	pods := c.Pods()
	pairs := [][2]*lab.Pod{{pods[0], pods[3]}, {pods[1], pods[4]}, {pods[2], pods[5]}}
	var sinks []*gen.Sink
	var sources []gen.Source
	for _, p := range pairs {
		sink, source := c.flow(p[0], p[1], flows)
		sinks, sources = append(sinks, sink), append(sources, source)
	}
	var before [2]lab.Sample
	for i, n := range c.Nodes() {
		s, err := n.Account(c.ctx, lab.Sample{})
		c.must(err)
		before[i] = s
	}

	type run struct {
		gen.Result
		err error
	}
	ended := make(chan run, len(sources))
	for i, s := range sources {
		go func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			var all run
			// A busy machine loses frames. So the source keeps sending until enough frames have arrived to reveal any
			// reordering.
			for arrived := uint64(0); all.err == nil && (all.Frames < perPair || arrived < 1000*flows); {
				r, err := s.Run(c.ctx, gen.Load{Count: perPair / 10, Rate: rate})
				counts, countErr := sinks[i].Counts()
				all.Frames += r.Frames
				all.err = errors.Join(err, countErr, c.ctx.Err())
				arrived = counts.Frames
			}
			ended <- all
		}()
	}
	sent := uint64(0)
	for range sources {
		r := <-ended
		c.must(r.err)
		sent += r.Frames
	}
	var after [2]lab.Sample
	for i, n := range c.Nodes() {
		s, err := n.Account(c.ctx, before[i])
		if err != nil {
			t.Errorf("accounting: %v", err)
		}
		after[i] = s
	}

	came := uint64(0)
	for i, s := range sinks {
		flowsSeen, err := s.Flows()
		c.must(err)
		sum := gen.Summarize(flowsSeen)
		counts, err := s.Counts()
		c.must(err)
		came += counts.Frames
		t.Logf("%s -> %s: %d frames arrived, %+v", pairs[i][0].Name, pairs[i][1].Name, counts.Frames, sum)
		if sum.Flows != flows || sum.Late != 0 || sum.Duplicate != 0 || sum.Stale != 0 {
			t.Errorf("%s -> %s: %d flows arrived, with %d late, %d duplicate and %d very late frames; want all flows in order", pairs[i][0].Name, pairs[i][1].Name,
				sum.Flows, sum.Late, sum.Duplicate, sum.Stale)
		}
	}
	if came > sent {
		t.Errorf("%d frames arrived, but only %d were sent", came, sent)
	}
	if counted := c.lost(before, after); sent-came > counted {
		t.Errorf("%d frames sent, %d arrived, but only %d losses are counted", sent, came, counted)
	}
	shares(t, "sender", came, before[0].Status, after[0].Status, func(s status.Socket) uint64 { return s.Sent })
	shares(t, "receiver", came, before[1].Status, after[1].Status, func(s status.Socket) uint64 { return s.Received })
	if handed := handoffs(after[0].Status) - handoffs(before[0].Status); handed <= came/10 {
		t.Errorf("the sender handed off %d of %d frames to another worker, want more than a tenth", handed, came)
	}
}

// handoffs returns the number of frames that the workers of a node have handed off to each other.
func handoffs(s status.Status) (frames uint64) {
	for _, w := range s.Workers {
		frames += w.Handoffs
	}
	return frames
}

// flow creates a traffic generator in one pod, and a sink for its frames in another.
func (c *cluster) flow(from, to *lab.Pod, flows int) (sink *gen.Sink, source gen.Source) {
	c.t.Helper()
	src, err := packet.ParseMAC(from.MAC)
	c.must(err)
	dst, err := packet.ParseMAC(to.MAC)
	c.must(err)
	o, err := gen.UDP{
		SrcMAC: src, DstMAC: dst, Size: 100, Flows: flows,
		Src: netip.AddrPortFrom(from.IP6(), 10000), Dst: netip.AddrPortFrom(to.IP6(), 9),
	}.Options()
	c.must(err)
	c.must(to.Do(func() error {
		device, err := net.InterfaceByName(lab.PodDevice)
		if err != nil {
			return err
		}
		sink, err = gen.NewSink(device.Index, gen.SinkOptions{Stamp: o.Stamp, Flows: flows})
		return err
	}))
	c.t.Cleanup(func() { _ = sink.Close() })
	c.must(from.Do(func() error {
		device, err := net.InterfaceByName(lab.PodDevice)
		if err != nil {
			return err
		}
		source, err = gen.New(device.Index, o)
		return err
	}))
	c.t.Cleanup(func() { _ = source.Close() })
	return sink, source
}

// lost adds up every counted loss between two samples of both nodes.
func (c *cluster) lost(before, after [2]lab.Sample) (n uint64) {
	for i := range after {
		sum := func(s lab.Sample) (n uint64) {
			traffic := func(t status.Traffic) {
				n += t.Dropped + t.TXBusy + t.XDP.DroppedEmpty
			}
			for _, p := range s.Status.Ports {
				traffic(p.Traffic)
				if p.WholeOverXDP() { // the device does not count the drops behind generic XDP
					n += p.Socket.RXDropped + p.Socket.RingFull
				}
			}
			for _, u := range s.Status.Uplinks {
				traffic(u.Traffic)
			}
			for _, d := range s.Devices {
				n += d.RXDrops // RXDrops includes drops in the device's receive ring and at the AF_XDP sockets
			}
			return n
		}
		n += sum(after[i]) - sum(before[i])
	}
	return n
}

// shares fails the test unless each uplink queue carried more than a tenth of the frames.
func shares(t *testing.T, side string, frames uint64, before, after status.Status, count func(status.Socket) uint64) {
	t.Helper()
	byWorker := map[int]uint64{}
	old := map[int]uint64{}
	for _, s := range before.Uplinks[0].Sockets {
		old[s.Queue] = count(s)
	}
	for _, s := range after.Uplinks[0].Sockets {
		n := count(s) - old[s.Queue]
		byWorker[s.Worker] += n
		t.Logf("%s: queue %d (worker %d) carried %.1f %%", side, s.Queue, s.Worker, 100*float64(n)/float64(frames))
		if n <= frames/10 {
			t.Errorf("%s: queue %d carried %d of %d frames, want more than a tenth", side, s.Queue, n, frames)
		}
	}
	if len(byWorker) != len(old) {
		t.Errorf("%s: %d workers serve %d queues, want one for each", side, len(byWorker), len(old))
	}
}
