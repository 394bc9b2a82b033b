// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"picot.dev/picot/internal/control/status"
)

// Sample holds the counters of a node's agent and of the kernel's devices at one moment. The zero value
// stands for a node whose agent and devices have just been created.
type Sample struct {
	Status  status.Status
	Devices map[string]Device
}

// Device holds the kernel's counters of a port's or uplink's device.
type Device struct {
	Index int
	// These are the numbers of packets that the device received, transmitted and failed to transmit, as
	// `ip -s link` shows them.
	RXPackets, TXPackets, TXDropped uint64
	// These are counters of the veth driver, as ethtool -S shows them, summed over all queues (veth_xdp_rcv
	// in drivers/net/veth.c). XDPPackets counts the frames that the driver processed. XDPRedirect counts
	// those that it passed to an AF_XDP socket. RXDrops counts those that it lost before the XDP program ran,
	// or that the socket refused.
	XDPPackets, XDPRedirect, RXDrops uint64
	Veth                             bool
}

// Sample reads the agent's counters, and then the kernel's counters of the same devices.
func (n *Node) Sample(ctx context.Context) (Sample, error) {
	s, err := n.Status(ctx)
	if err != nil {
		return Sample{}, err
	}
	var names []string
	for _, r := range rows(s) {
		names = append(names, r.device)
	}
	devices, err := n.Devices(ctx, names...)
	return Sample{Status: s, Devices: devices}, err
}

// Devices reads the kernel's counters of the named devices, and skips devices that do not exist. It works
// without a running agent.
func (n *Node) Devices(ctx context.Context, names ...string) (map[string]Device, error) {
	links, err := n.Command(ctx, "ip", "-d", "-s", "-j", "link").Output()
	if err != nil {
		return nil, fmt.Errorf("node %s: ip link: %w", n.Name, err)
	}
	var parsed []struct {
		Index int    `json:"ifindex"`
		Name  string `json:"ifname"`
		Info  struct {
			Kind string `json:"info_kind"`
		} `json:"linkinfo"`
		Stats struct {
			RX, TX struct{ Packets, Dropped uint64 }
		} `json:"stats64"`
	}
	if err := json.Unmarshal(links, &parsed); err != nil {
		return nil, fmt.Errorf("node %s: ip link: %w", n.Name, err)
	}
	all := map[string]Device{}
	for _, l := range parsed {
		if !slices.Contains(names, l.Name) {
			continue
		}
		d := Device{Index: l.Index, RXPackets: l.Stats.RX.Packets, TXPackets: l.Stats.TX.Packets, TXDropped: l.Stats.TX.Dropped}
		all[l.Name] = d
		if l.Info.Kind == "tun" {
			continue // a tap has no counters for ethtool
		}
		out, err := n.Command(ctx, "ethtool", "-S", l.Name).Output()
		if err != nil {
			return nil, fmt.Errorf("node %s: ethtool -S %s: %w", n.Name, l.Name, err)
		}
		d.ethtool(string(out))
		all[l.Name] = d
	}
	return all, nil
}

func (d *Device) ethtool(out string) {
	for s := bufio.NewScanner(strings.NewReader(out)); s.Scan(); {
		name, value, ok := strings.Cut(strings.TrimSpace(s.Text()), ": ")
		n, err := strconv.ParseUint(value, 10, 64)
		if !ok || err != nil || !strings.HasPrefix(name, "rx_queue_") {
			continue
		}
		switch {
		case strings.HasSuffix(name, "_xdp_packets"):
			d.XDPPackets += n
			d.Veth = true
		case strings.HasSuffix(name, "_xdp_redirect"):
			d.XDPRedirect += n
		case strings.HasSuffix(name, "_drops") && !strings.HasSuffix(name, "_xdp_drops"):
			d.RXDrops += n
		}
	}
}

// row holds the agent's counters of one workload port or uplink.
type row struct {
	device string
	uplink bool
	port   int
	// packets is the number of packets that the sockets of a port with whole packets have received, and nil for others.
	packets *uint64
	status.Traffic
}

// packetsOf returns the number of packets that a port's sockets have received.
func packetsOf(p status.Port) (packets uint64) {
	for _, k := range p.Sockets {
		packets += k.Received
	}
	return packets
}

func rows(s status.Status) []row {
	var all []row
	for _, p := range s.Ports {
		// Skip the ports that the agent has not attached, which have neither a socket nor XDP counters.
		if (p.Driver == status.DriverPacket || p.WholeOverXDP()) && len(p.Sockets) > 0 {
			packets := packetsOf(p)
			all = append(all, row{device: p.Device, port: p.Port, packets: &packets, Traffic: p.Traffic})
		} else if p.XDP != nil {
			all = append(all, row{device: p.Device, port: p.Port, Traffic: p.Traffic})
		}
	}
	for _, u := range s.Uplinks {
		if u.XDP != nil {
			all = append(all, row{device: u.Device, uplink: true, Traffic: u.Traffic})
		}
	}
	return all
}

// Account checks that no frame was lost uncounted between two samples of an idle node. These equations must
// hold for each port and uplink:
//
//	device: frames polled      = XDP program: redirected + dropped + passed + errors (+ lost before it)
//	device: frames redirected  = agent: received
//	XDP program: redirected    = agent: received + socket: dropped + ring full
//	agent: received            = local + remote + answered + consumed + dropped; dropped = sum of the reasons
//	agent: sent - busy - merged = device: sent     (only for workload ports, where only picot sends)
//
// The UDP transport has no device and no XDP program, so only the fourth equation applies to it. A port
// with whole packets has the fourth equation and the following ones. There a packet may stand for many frames, and
// the kernel may cut a packet that picot has sent:
//
//	device: received = socket: received + dropped + ring full (+ XDP program: dropped + errors)
//	socket: received <= agent: received
//	agent: sent - merged <= device: sent + dropped; device: sent <= agent: sent
//
// The peer of an af_packet port must be silent while the port opens. A packet socket misses the packets that arrive
// while its device comes up, or while it starts a fanout group (packet_notifier and fanout_add in
// net/packet/af_packet.c). Only the device counts those packets.
//
// Account also checks that the agent has as many frame buffers as before, and that none is in flight. A port
// or device that is missing in the first sample counts from zero. The caller must take a new first sample
// after the agent restarted or attached a port again on the same device. The error names every equation that
// does not hold.
func Account(before, after Sample) error {
	var errs []error
	old := map[string]row{}
	for _, r := range rows(before.Status) {
		old[r.device] = r
	}
	for _, now := range rows(after.Status) {
		was, device := old[now.device], before.Devices[now.device]
		if was.port != now.port || device.Index != after.Devices[now.device].Index {
			was, device = row{}, Device{}
		}
		if was.XDP == nil {
			was.XDP = &status.XDP{}
		}
		for _, e := range mismatches(was, now, device, after.Devices[now.device]) {
			errs = append(errs, fmt.Errorf("%s %s: %w", after.Status.Node, now.device, e))
		}
	}
	if udp := after.Status.UDP; udp != nil {
		for _, e := range mismatches(row{}, row{uplink: true, Traffic: udp.Traffic}, Device{}, Device{}) {
			errs = append(errs, fmt.Errorf("%s %s: %w", after.Status.Node, udp.Device, e))
		}
	}
	f := after.Status.Frames
	if f.Batch+f.TX+f.Handoff != 0 {
		errs = append(errs, fmt.Errorf("%s: frames under way: %d in a batch, %d in tx, %d in a handoff", after.Status.Node, f.Batch, f.TX, f.Handoff))
	}
	if t := before.Status.Frames.Total; t != 0 && t != f.Total {
		errs = append(errs, fmt.Errorf("%s: %d frames, there were %d", after.Status.Node, f.Total, t))
	}
	return errors.Join(errs...)
}

func mismatches(was, now row, wasDevice, device Device) []error {
	var errs []error
	equal := func(left uint64, leftName string, right uint64, rightName string) {
		if left != right {
			errs = append(errs, fmt.Errorf("%s is %d, %s is %d", leftName, left, rightName, right))
		}
	}
	equal(now.RX, "received", now.Local+now.Remote+now.Answered+now.Consumed+now.Dropped, "local + remote + answered + consumed + dropped")
	var reasons uint64
	for _, n := range now.Drops {
		reasons += n
	}
	equal(now.Dropped, "dropped", reasons, "the sum of the reasons")
	var consumed uint64
	for _, n := range now.ConsumedAs {
		consumed += n
	}
	equal(now.Consumed, "consumed", consumed, "the sum of its reasons")
	equal(now.Bogus+now.Socket.TXInvalid+now.Socket.RXInvalid, "bogus or invalid descriptors", 0, "allowed")
	if now.packets != nil {
		return append(errs, packetMismatches(was, now, wasDevice, device)...)
	}
	if now.XDP == nil {
		return errs
	}

	rx := now.RX - was.RX
	redirected := now.XDP.Redirected - was.XDP.Redirected
	refused := now.Socket.RXDropped + now.Socket.RingFull - was.Socket.RXDropped - was.Socket.RingFull
	equal(redirected, "redirected by XDP", rx+refused, "received + refused by the socket")
	if device.Veth {
		byDevice := device.XDPRedirect - wasDevice.XDPRedirect
		equal(byDevice, "redirected by the device", rx, "received")
		program := redirected + now.XDP.DroppedEmpty + now.XDP.Passed + now.XDP.Errors -
			was.XDP.DroppedEmpty - was.XDP.Passed - was.XDP.Errors
		lost := device.RXDrops - wasDevice.RXDrops - refused
		equal(device.XDPPackets-wasDevice.XDPPackets, "polled by the device", program+lost, "what XDP counted + lost before it")
	}
	if !now.uplink {
		equal(device.TXPackets-wasDevice.TXPackets, "sent by the device", now.TX-now.TXBusy-now.TXMerged-was.TX+was.TXBusy+was.TXMerged, "sent - busy - merged")
	}
	return errs
}

// refused returns the number of packets that the kernel dropped between the device and the agent.
func (r row) refused() uint64 {
	n := r.Socket.RingFull
	if r.XDP != nil {
		n += r.Socket.RXDropped + r.XDP.DroppedEmpty + r.XDP.Errors
	}
	return n
}

// packetMismatches compares the counters of a port with whole packets with those of its device.
func packetMismatches(was, now row, wasDevice, device Device) (errs []error) {
	packets := *now.packets
	refused := now.refused() - was.refused()
	if was.packets != nil {
		packets -= *was.packets
	}
	if n := device.RXPackets - wasDevice.RXPackets; n != packets+refused || packets > now.RX-was.RX {
		errs = append(errs, fmt.Errorf("the device received %d packets, the socket took %d and refused %d, and the agent counted %d frames",
			n, packets, refused, now.RX-was.RX))
	}
	sent, merged := now.TX-was.TX, now.TXMerged-was.TXMerged
	if n, dropped := device.TXPackets-wasDevice.TXPackets, device.TXDropped-wasDevice.TXDropped; n+dropped < sent-merged || n > sent {
		errs = append(errs, fmt.Errorf("the device sent %d packets and dropped %d, and the agent sent %d frames and merged %d", n, dropped, sent, merged))
	}
	return errs
}

const accountWithin = 2 * time.Minute

// Account checks that the node has counted every frame since an earlier sample. It takes a new sample,
// compares the two with the function [Account], and returns the new one. It retries a failed check for up to
// two minutes, because frames may be in flight and pods send frames on their own.
func (n *Node) Account(ctx context.Context, before Sample) (Sample, error) {
	deadline := time.Now().Add(accountWithin)
	for {
		after, err := n.Sample(ctx)
		if err == nil {
			err = Account(before, after)
		}
		if err == nil || ctx.Err() != nil || time.Now().After(deadline) {
			return after, err
		}
		select {
		case <-ctx.Done():
		case <-time.After(50 * time.Millisecond):
		}
	}
}
