// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"strings"
	"testing"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/testkit"
)

func fresh() Sample {
	return Sample{
		Status: status.Status{
			Node: "node1", Frames: status.Frames{Total: 10, Free: 6, Fill: 4},
			Ports: []status.Port{{Port: 1, Device: "v",
				RX: 10, TX: 5, TXBusy: 1, Local: 2, Remote: 3, Answered: 1, Dropped: 4,
				Drops:  map[string]uint64{"a": 1, "b": 3},
				XDP:    &status.XDP{Redirected: 13, DroppedEmpty: 2},
				Socket: status.SocketStats{RXDropped: 1, RingFull: 2}}},
		},
		Devices: map[string]Device{"v": {Index: 3, Veth: true, TXPackets: 4, XDPPackets: 16, XDPRedirect: 10, RXDrops: 4}},
	}
}

func TestAccountSeesEachBreach(t *testing.T) {
	if err := Account(Sample{}, fresh()); err != nil {
		t.Fatalf("a consistent sample was refused: %v", err)
	}
	if err := Account(fresh(), fresh()); err != nil {
		t.Fatalf("two equal samples were refused: %v", err)
	}
	for want, change := range map[string]func(s *Sample, p *status.Port){
		"local + remote":         func(s *Sample, p *status.Port) { p.Local++ },
		"sum of the reasons":     func(s *Sample, p *status.Port) { p.Drops["a"]++ },
		"bogus":                  func(s *Sample, p *status.Port) { p.Bogus++ },
		"redirected by XDP":      func(s *Sample, p *status.Port) { p.Socket.RingFull++ },
		"redirected by the":      func(s *Sample, p *status.Port) { set(s, func(d *Device) { d.XDPRedirect-- }) },
		"polled by the device":   func(s *Sample, p *status.Port) { p.XDP.DroppedEmpty++ },
		"sent by the device":     func(s *Sample, p *status.Port) { p.TXBusy++ },
		"frames under way":       func(s *Sample, p *status.Port) { s.Status.Frames.Batch++ },
		"11 frames, there were ": func(s *Sample, p *status.Port) { s.Status.Frames.Total++ },
	} {
		s := fresh()
		change(&s, &s.Status.Ports[0])
		if err := Account(fresh(), s); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
	// A recreated device has a new index, and its counters start from zero.
	s := fresh()
	set(&s, func(d *Device) { d.Index++ })
	if err := Account(fresh(), s); err != nil {
		t.Errorf("new device: %v", err)
	}
}

func TestAccountSeesEachBreachOfAPacketPort(t *testing.T) {
	for name, c := range map[string]struct {
		device Device
		want   string
	}{
		"sound":                    {Device{RXPackets: 9, TXPackets: 3}, ""},
		"the kernel cut a packet":  {Device{RXPackets: 9, TXPackets: 5}, ""},
		"lost before the socket":   {Device{RXPackets: 10, TXPackets: 3}, "the device received"},
		"received twice":           {Device{RXPackets: 8, TXPackets: 3}, "the device received"},
		"lost when sent":           {Device{RXPackets: 9, TXPackets: 2}, "the device sent"},
		"sent by other than picot": {Device{RXPackets: 9, TXPackets: 6}, "the device sent"},
	} {
		s := fresh()
		p := &s.Status.Ports[0]
		p.Driver = status.DriverPacket
		p.XDP = nil
		p.TXMerged = 2
		p.Sockets = []status.Socket{{Received: 7}}
		s.Devices["v"] = c.device
		if err := Account(Sample{}, s); (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

func set(s *Sample, f func(*Device)) {
	d := s.Devices["v"]
	f(&d)
	s.Devices["v"] = d
}

func TestAccountOfRealTraffic(t *testing.T) {
	l := newLab(t, Options{Picot: build(t)})
	nodes, pods := twoNodes(t, l, NodeOptions{Queues: 2})
	ctx := testkit.Context(t)
	for _, n := range nodes {
		testkit.Must(t, n.Start(ctx))
	}
	var before [2]Sample
	for i, n := range nodes {
		testkit.Must(t, n.WaitReady(ctx, 1))
		var err error
		before[i], err = n.Account(ctx, Sample{})
		testkit.Must(t, err)
	}
	_, err := pods[0].Run(ctx, "ping", "-q", "-f", "-c1000", pods[1].IP4().String())
	testkit.Must(t, err)
	for i, n := range nodes {
		after, err := n.Account(ctx, before[i])
		testkit.Must(t, err)
		if got := after.Status.Ports[0].RX - before[i].Status.Ports[0].RX; got < 1000 {
			t.Errorf("%s: %d frames received for 1000 pings", n.Name, got)
		}
	}
	// sweep, which cleans up abandoned labs, must not remove this running lab. Afterwards, deleting a pod must still
	// remove the pod's port from the agent.
	testkit.Must(t, sweep(ctx))
	testkit.Must(t, nodes[0].WaitReady(ctx, 1))
	testkit.Must(t, l.DeletePod(ctx, pods[0]))
	_, err = nodes[0].WaitStatus(ctx, func(s status.Status) error {
		if len(s.Ports) == 0 {
			return nil
		}
		return context.DeadlineExceeded
	})
	testkit.Must(t, err)
}
