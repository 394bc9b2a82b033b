// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"encoding/binary"
	"fmt"
	"runtime"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// A veth has several receive paths, and its settings decide which path a packet takes. On every path, the packets of
// one flow must keep their order, even when long (GSO) packets alternate with single frames.
func TestAFlowKeepsItsOrderWithAnySettingOfTheReceiver(t *testing.T) {
	testAFlowKeepsItsOrderWithAnySettingOfTheReceiver(t, defaults)
}

func testAFlowKeepsItsOrderWithAnySettingOfTheReceiver(t *testing.T, options lab.Options) {
	t.Parallel()
	const (
		gro      = "ethtool -K eth0 gro on; "
		forward  = gro + "ethtool -K eth0 rx-udp-gro-forwarding on; "
		threaded = "echo 1 > threaded; "
	)
	// Each receiver gets traffic before its settings change. So the test fails if picot reads the settings only once.
	receivers := []struct {
		name, pod, node string
	}{
		{name: "defaults"},
		{name: "threaded NAPI", pod: gro + threaded},
		{name: "UDP GRO and threaded NAPI", pod: forward + threaded},
		{name: "GRO lists and threaded NAPI", pod: gro + "ethtool -K eth0 rx-gro-list on; " + threaded},
		{name: "UDP GRO with a flush timeout", pod: forward + "echo 2000000 > gro_flush_timeout"},
		{name: "RPS", pod: "echo 1 > queues/rx-0/rps_cpus"},
		{name: "threaded NAPI and no TSO on the node", pod: gro + threaded, node: "ethtool -K %s tso off"},
		{name: "a qdisc on the node", node: "tc qdisc add dev %s root tbf rate 100mbit burst 16kb limit 4mb"},
	}
	c := newCluster(t, options, lab.Routed)
	n := c.node(lab.NodeOptions{Workers: 1})
	senders := []*lab.Pod{c.pod(n, 1), virtualize(c, c.pod(n, 2), 0).Pod} // the port of the second sender uses the driver af_packet
	for i := range receivers {
		c.pod(n, 3+i)
	}
	c.start(2 + len(receivers))
	for i, r := range receivers {
		to := c.Pods()[2+i]
		at := startCapture(t, to.Netns(), lab.PodDevice)
		before := c.reorderedBursts(senders[1], to, at, packet.ProtoTCP, false, 1)
		ports := c.status(n).Ports
		if ports[slices.IndexFunc(ports, func(p status.Port) bool { return p.Device == to.Device })].TXMerged == 0 || before > 0 {
			t.Errorf("%s: at first no packet stayed whole, or %d bursts were reordered", r.name, before)
		}
		c.on(to, "unshare --mount sh -ec 'mount -t sysfs sysfs /sys; cd /sys/class/net/eth0; "+r.pod+"'")
		if r.node != "" {
			c.on(n, fmt.Sprintf(r.node, to.Device))
		}
		for _, from := range senders {
			for _, protocol := range []byte{packet.ProtoTCP, packet.ProtoUDP} {
				for _, v6 := range []bool{false, true} {
					const bursts = 10
					if got := c.reorderedBursts(from, to, at, protocol, v6, bursts); got > 0 {
						t.Errorf("%s: %d of %d bursts from %s were reordered (protocol %d, IPv6 %t)", r.name, got, bursts, from.Name, protocol, v6)
					}
				}
			}
		}
	}
}

// QUIC sends such flows. Of three receivers, at least two belong to another worker than the sender.
func TestWholeUDPPacketsStayWholeAndInOrderWithSeveralWorkers(t *testing.T) {
	t.Parallel()
	c := newCluster(t, defaults, lab.Routed)
	n := c.node(lab.NodeOptions{Workers: 3})
	from := c.pod(n, 1)
	receivers := []*lab.Pod{c.pod(n, 2), c.pod(n, 3), c.pod(n, 4)}
	c.start(1 + len(receivers))
	for _, to := range receivers {
		at := startCapture(t, to.Netns(), lab.PodDevice)
		for _, v6 := range []bool{false, true} {
			const bursts = 20
			if got := c.reorderedBursts(from, to, at, packet.ProtoUDP, v6, bursts); got > 0 {
				t.Errorf("%d of %d bursts to %s were reordered (IPv6 %t)", got, bursts, to.Name, v6)
			}
		}
		if len(at.all(func(f captured) bool { return len(f.data) > 8000 })) == 0 {
			t.Errorf("no packet reached %s whole", to.Name)
		}
	}
}

// reorderedBursts sends bursts of one flow, in which packets of many segments alternate with short frames. It
// returns the number of bursts that the capture "at" saw out of order.
func (c *cluster) reorderedBursts(from, to *lab.Pod, at *capture, protocol byte, v6 bool, bursts int) (reordered int) {
	const packets, size = 6, 1000
	fd := packetSocket(c.t, from.Netns(), lab.PodDevice)
	defer unix.Close(fd)
	c.must(unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_VNET_HDR, 1))
	// Each payload byte holds the number of its packet, so the last byte of a frame shows the frame's place in the
	// burst.
	var burst [][]byte
	var headers, total int
	for i := range packets {
		o := offloaded{protocol: protocol, payload: 8 * size, size: size}
		if i%2 == 1 {
			o.payload, o.size = 100, 0
		}
		h, frame := o.build(c.t, from, to, v6)
		headers = len(frame) - o.payload
		for j := range frame[headers:] {
			frame[headers+j] = byte(i)
		}
		if protocol == packet.ProtoTCP {
			// Leave a gap in the sequence numbers, so that a short frame is not merged with the segments before it.
			binary.BigEndian.PutUint32(frame[h.ChecksumStart+4:], uint32(total+i))
		}
		burst, total = append(burst, h.before(frame)), total+o.payload
	}
	source := macBytes(c.t, from.MAC)
	ofFlow := func(f captured) bool { return len(f.data) >= headers+100 && slices.Equal(f.data[6:12], source) }
	for range bursts {
		seen := len(at.all(ofFlow))
		c.must(writeOnOneCPU(fd, burst))
		var order []byte
		testkit.Until(c.t, "a burst arrives at "+to.Name, func() bool {
			got := 0
			order = nil
			for _, f := range at.all(ofFlow)[seen:] {
				got = got + len(f.data) - headers
				order = append(order, f.data[len(f.data)-1])
			}
			return got >= total
		})
		if !slices.IsSorted(order) {
			reordered++
		}
	}
	return reordered
}

// writeOnOneCPU writes all packets from the same CPU.
func writeOnOneCPU(fd int, packets [][]byte) error {
	return onOneCPU(func() (err error) {
		for i := 0; err == nil && i < len(packets); i++ {
			_, err = unix.Write(fd, packets[i])
		}
		return err
	})
}

// onOneCPU runs send on the first CPU that the test may use. The kernel has a receive queue for each CPU, so a sender
// that moves to another CPU can reorder its own packets.
func onOneCPU(send func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread ends with the goroutine
		var allowed, one unix.CPUSet
		err := unix.SchedGetaffinity(0, &allowed)
		for cpu := 0; err == nil && one.Count() == 0; cpu++ {
			if allowed.IsSet(cpu) {
				one.Set(cpu)
				err = unix.SchedSetaffinity(0, &one)
			}
		}
		if err == nil {
			err = send()
		}
		done <- err
	}()
	return <-done
}
