// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/xsk/xsktest"
)

// Random mixtures of batches and single datagrams pass between two nodes, and through a Linux bridge. The receivers read
// the same datagrams in the same order. If the link between the nodes is faulty, picot's receiver lacks only the
// datagrams that the link has damaged, and reads the others in the order in which the link has completed them.
func TestBatchesArriveAsThroughABridge(t *testing.T) {
	t.Parallel()
	xsktest.RequireWholeUDP(t)
	for seed, x := range []struct {
		name    string
		workers int
		guest   bool
	}{
		{"one worker", 1, false},
		{"four workers", 4, false},
		{"a guest and one worker", 1, true},
		{"a guest and four workers", 4, true},
	} {
		t.Run(x.name, func(t *testing.T) {
			t.Parallel()
			o := lab.NodeOptions{Workers: x.workers}
			p := newPair(t, lab.Options{Transport: model.UDP, Families: lab.IPv4}, o, o)
			if x.guest {
				virtualize(p.cluster, p.b, tunAll)
			}
			p.start(1)
			p.compareMixtures(uint64(seed))
		})
	}
}

// The first node is upgraded, and the second is not. With PICOT_PREVIOUS_BUILD, the second node thus runs that build.
func TestBatchesPassBetweenBuilds(t *testing.T) {
	t.Parallel()
	xsktest.RequireWholeUDP(t)
	p := newPair(t, lab.Options{Transport: model.UDP, Families: lab.IPv4})
	p.start(1)
	p.must(p.n1.TakeOver(p.ctx))
	p.bothUse(model.UDP)
	for _, f := range families {
		p.must(lab.Upload(p.a, p.b, f.of(p.b), 4<<20))
		p.must(lab.Upload(p.b, p.a, f.of(p.a), 4<<20))
	}
	for from, to := range map[*lab.Pod]*lab.Pod{p.a: p.b, p.b: p.a} {
		at := startCapture(t, to.Netns(), lab.PodDevice)
		path := capturedPath{cluster: p.cluster, from: from, to: to, at: at, fd: packetSocket(t, from.Netns(), lab.PodDevice)}
		defer unix.Close(path.fd)
		p.must(unix.SetsockoptInt(path.fd, unix.SOL_PACKET, unix.PACKET_VNET_HDR, 1))
		path.wantOnePacket(offloaded{protocol: packet.ProtoUDP, payload: 32 * 1200, size: 1200}, false)
		at.drain(func() { at.record = func(captured) {} }) // the mixtures would fill the memory
	}
	p.compareMixtures(100)
}

// comparedPath is one direction between the pods of a pair, and the same direction through a bridge.
type comparedPath struct {
	to            *lab.Pod
	picot, bridge *mixedSockets
}

// compareMixtures sends mixtures in both directions, first over the underlay and then over a faulty link.
func (p *pair) compareMixtures(seed uint64) {
	defer p.logDropsOnFailure()
	p.pinNeighbors([][2]*lab.Pod{{p.a, p.b}})
	var paths []comparedPath
	for _, ends := range [][2]*lab.Pod{{p.a, p.b}, {p.b, p.a}} {
		from, to := ends[0], ends[1]
		// A veth has a receive queue for each CPU, so it can reorder the packets of a worker that moves. RPS prevents that.
		p.on(p.Underlay(), "unshare --mount sh -ec 'mount -t sysfs sysfs /sys; echo 1 > /sys/class/net/"+from.Node.RouterIf+"/queues/rx-0/rps_cpus'")
		p.ping(from, 1, to.IP4().String())
		paths = append(paths, comparedPath{to, p.mixedSockets(from.Do, to.Do, to), p.bridgedSockets(from, to)})
	}
	// The link has random numbers of its own, because the number of its datagrams depends on the timing.
	writes := rand.New(rand.NewPCG(seed, 0))
	faults := rand.New(rand.NewPCG(seed, 1))
	var link *faultyLink
	compare := func(rounds int, d disturbance) {
		disturbed := false
		for round := range rounds {
			path := paths[round%2]
			m := newMixture(writes, p.MTU())
			check := func(what string, err error) {
				if err != nil {
					p.t.Fatalf("seed %d, %+v, round %d, to %s: %s: %v\n%s", seed, d, round, path.to.Name, what, err, m)
				}
			}
			check("send to the bridge", path.bridge.send(m))
			want, err := path.bridge.read(m.byFlow())
			check("read from the bridge", err)
			check("send to picot", path.picot.send(m))
			if link != nil {
				entered, left := link.carry(path.to.Node, want.count(), d, faults)
				check("on the link", entered.differ(want))
				disturbed = disturbed || left.differ(want) != nil
				want = left
			}
			got, err := path.picot.read(want)
			check("read from picot", err)
			check("read from picot", got.differ(want))
		}
		if disturbed != (d != disturbance{}) {
			p.t.Errorf("%+v: the link has disturbed the flows: %t", d, disturbed)
		}
	}
	compare(testkit.Size(100, 4000), disturbance{})
	link = p.insertFaultyLink()
	// A datagram too many shows in the next round of its flow, so the last rounds are undisturbed.
	for _, d := range []disturbance{{loss: 0.05}, {reordering: 0.1}, {loss: 0.1, reordering: 0.3}, {}} {
		compare(testkit.Size(20, 400), d)
	}
}

// A packet of many segments arrives at the other node's workload as one packet, and single datagrams arrive singly.
func TestBatchesStayWholeBetweenNodes(t *testing.T) {
	t.Parallel()
	xsktest.RequireWholeUDP(t)
	p := newPair(t, lab.Options{Transport: model.UDP})
	guests := []*guest{virtualize(p.cluster, p.addPod(), tunAll), virtualize(p.cluster, p.addPod(), tunAll)}
	p.start(2)
	p.bothUse(model.UDP)
	defer p.logDropsOnFailure()
	protocols := []byte{packet.ProtoTCP, packet.ProtoUDP}
	if p.guestCuts(guests[0], guestCase{name: "UDP segmentation"}) {
		protocols = protocols[:1]
	}
	for _, to := range []*lab.Pod{p.b, guests[1].Pod} {
		at := startCapture(t, to.Netns(), lab.PodDevice)
		for _, from := range []*lab.Pod{p.a, guests[0].Pod} {
			path := capturedPath{cluster: p.cluster, from: from, to: to, at: at, fd: packetSocket(t, from.Netns(), lab.PodDevice)}
			defer unix.Close(path.fd)
			p.must(unix.SetsockoptInt(path.fd, unix.SOL_PACKET, unix.PACKET_VNET_HDR, 1))
			for _, v6 := range []bool{false, true} {
				for _, protocol := range protocols {
					for _, o := range []offloaded{{payload: 32 * 1200, size: 1200}, {payload: 32 * 200, size: 200}, {payload: 1001, size: 1000}} {
						o.protocol = protocol
						path.wantOnePacket(o, v6)
					}
				}
				path.wantSingleDatagrams(v6)
			}
		}
	}
	p.account()
}

// capturedPath is a packet socket of a sender, and a capture at a receiver.
type capturedPath struct {
	*cluster
	from, to *lab.Pod
	fd       int
	at       *capture
}

func (c capturedPath) send(h virtioHeader, frame []byte) {
	c.must(writeOnOneCPU(c.fd, [][]byte{h.before(frame)}))
}

// arrivals calls send, and returns the payloads of the packets for unownedAddresses that then arrive, once they have the
// given length together.
func (c capturedPath) arrivals(v6 bool, headers, payload int, send func()) (packets [][]byte) {
	source := macBytes(c.t, c.from.MAC)
	ofFlow := func(f captured) bool {
		return len(f.data) > headers && bytes.Equal(f.data[6:12], source) && bytes.Contains(f.data[:headers], unownedAddresses[v6].AsSlice())
	}
	before := len(c.at.all(ofFlow))
	send()
	testkit.Until(c.t, "the packets of "+c.from.Name+" arrive", func() bool {
		packets = nil
		for _, f := range c.at.all(ofFlow)[before:] {
			packets = append(packets, f.data[headers:])
		}
		return len(slices.Concat(packets...)) >= payload
	})
	return packets
}

// wantOnePacket sends a packet of several segments, and checks that it arrives whole. A receiver never waits for the rest
// of a packet, and cuts one that would pass earlier frames. So the packet may need a few tries.
func (c capturedPath) wantOnePacket(o offloaded, v6 bool) {
	const tries = 10
	h, frame := o.build(c.t, c.from, c.to, v6)
	what := fmt.Sprintf("%d bytes in segments of %d from %s to %s (protocol %d, IPv6 %t)", o.payload, o.size, c.from.Name, c.to.Name, o.protocol, v6)
	var packets [][]byte
	for range tries {
		packets = c.arrivals(v6, int(h.HeaderLen), o.payload, func() { c.send(h, frame) })
		if !bytes.Equal(slices.Concat(packets...), frame[h.HeaderLen:]) {
			c.t.Fatalf("%s have changed", what)
		}
		if len(packets) == 1 {
			return
		}
	}
	c.t.Errorf("%s never arrived whole in %d tries; the last had %d packets", what, tries, len(packets))
}

// wantSingleDatagrams sends equal datagrams singly, and checks that they arrive singly. The receiver's agent is stopped
// until all have left the other node, so that it reads them together.
func (c capturedPath) wantSingleDatagrams(v6 bool) {
	const count, size = 32, 200
	h, frame := offloaded{protocol: packet.ProtoUDP, payload: size}.build(c.t, c.from, c.to, v6)
	packets := c.arrivals(v6, len(frame)-size, count*size, func() {
		before := c.portOfPod(c.from).Remote
		resume := testkit.Pause(c.t, c.to.Node.PID())
		defer resume()
		for range count {
			c.send(h, frame)
		}
		testkit.Until(c.t, "the datagrams leave", func() bool { return c.portOfPod(c.from).Remote >= before+count })
	})
	if len(packets) != count {
		c.t.Errorf("%d single datagrams from %s reached %s in %d packets (IPv6 %t)", count, c.from.Name, c.to.Name, len(packets), v6)
	}
}
