// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"errors"
	"fmt"
	"net/netip"

	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/netns"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xdp"
)

// All AF_XDP forwarders in the benchmarks use the same ring and batch sizes as the real agent.
const (
	ringFill       = 2048
	ringRX         = 2048
	ringTX         = 512
	ringCompletion = 512

	txBudget  = 256
	batchSize = 64  // the number of frames that a worker processes as one batch
	burstSize = 256 // the number of frames that the second bare forwarder sends with one system call
	chunks    = 2048
	// fillDepth is the number of chunks in a bare forwarder's fill ring. They hold more than a burst, and fit into
	// the CPU's cache.
	fillDepth = 336
)

// socketOptions returns the AF_XDP socket options that the agent uses for workload ports.
func socketOptions(ifindex int) xsk.Options {
	return xsk.Options{
		IfIndex: ifindex, Fill: ringFill, RX: ringRX, TX: ringTX, Completion: ringCompletion,
		TXBudget: txBudget, MultiBuffer: true, NeedWakeup: true, ZeroCopy: xsk.ZeroCopyPrefer,
	}
}

const (
	benchNetwork table.NetworkID = 100
	benchSegment table.Segment   = 7
)

// node is picot's data path without an agent. The benchmark builds the forwarding tables itself.
type node struct {
	passive
	*fastpath.Engine
	*table.Builder
	pins     string
	programs []*xdp.Program
	out      int // the index of the port through which the test frames leave
}

// newNode starts an engine with one worker on forwardCPU. Its tables have one network.
func newNode(pins string, maxPorts int) (*node, error) {
	c := fastpath.DefaultConfig()
	c.CPUs = []int{forwardCPU}
	c.MaxPorts = maxPorts
	c.Uplinks = 0
	e, err := fastpath.New(c)
	if err != nil {
		return nil, err
	}
	n := &node{Engine: e, pins: pins}
	n.Builder, err = newTables()
	if err == nil {
		err = e.Start()
	}
	if err != nil {
		return nil, errors.Join(err, e.Stop())
	}
	return n, nil
}

// newTables returns forwarding tables with one network.
func newTables() (*table.Builder, error) {
	self, err := srv6.LocatorFrom(netip.MustParsePrefix("2001:db8:0:1::/64"))
	if err != nil {
		return nil, err
	}
	b := table.NewBuilder()
	b.SetSelf(self, srv6.DefaultFunction, packet.HashKey{0x0123456789abcdef, 0xfedcba9876543210})
	prefixes := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/16")}
	return b, b.SetNetwork(model.Network{ID: uint32(benchNetwork), Name: "bench", Prefixes: prefixes})
}

// plug attaches a device as a workload port, in the same way as the agent.
func (n *node) plug(s *netns.Namespace, device string, p table.Port) (table.PortID, error) {
	at, err := n.Place()
	if err != nil {
		return 0, err
	}
	p.ID, err = n.NewPortID()
	if err != nil {
		return 0, err
	}
	p.Name = device
	p.Network = benchNetwork
	p.Segment = benchSegment
	p.MTU = 1500
	p.Worker = at.Worker
	if err := n.SetPort(p); err != nil {
		return 0, err
	}
	err = n.attach(s, xdp.AttachOptions{Kind: xdp.Workload, Name: device}, n.Memory().Shard(at.Shard), func(sock *xsk.Socket) error {
		return n.AddPort(p.ID.Index(), 0, at, sock)
	})
	if err != nil {
		return 0, fmt.Errorf("port %s: %w", device, err)
	}
	return p.ID, nil
}

// attach gives the device o.Name an XDP program and a socket on a region of the frame memory. add passes the
// socket to the engine.
func (n *node) attach(s *netns.Namespace, o xdp.AttachOptions, region xsk.Region, add func(*xsk.Socket) error) error {
	return s.Do(func() (err error) {
		o.IfIndex, err = s.Index(o.Name)
		if err != nil {
			return err
		}
		o.Queues, o.PinDir = 1, n.pins
		prog, err := xdp.Attach(o)
		if err != nil {
			return err
		}
		n.programs = append(n.programs, prog)
		sock, err := xsk.Open(n.Memory(), region, socketOptions(o.IfIndex))
		if err != nil {
			return err
		}
		fd := sock.FD()
		if err := add(sock); err != nil {
			return errors.Join(err, sock.Close())
		}
		return prog.SetSocket(0, fd)
	})
}

// entries adds a copy of the FDB entry e for the MAC address of each destination host.
func (n *node) entries(e table.FDBEntry) error {
	e.Segment = benchSegment
	e.Static = true
	for i := range targets {
		e.MAC = target(i)
		if err := n.SetFDB(benchNetwork, e); err != nil {
			return err
		}
	}
	return nil
}

func (n *node) publish() { n.Publish(n.Snapshot()) }

// Sent implements forwarder.
func (n *node) Sent() (uint64, bool) {
	c := n.Counters(n.out)
	return c.TX - c.TXBusy, true
}

// Close implements forwarder.
func (n *node) Close() error {
	var err error
	for _, p := range n.programs {
		err = errors.Join(err, p.Detach())
	}
	return errors.Join(err, n.Engine.Stop())
}

// sourcePort returns the port behind which the frame source sits, with port security for MAC and IP
// addresses.
func sourcePort() table.Port {
	return table.Port{MAC: sourceMAC, Addresses: []netip.Addr{sourceIP}, Security: model.SecurityMACAndIP}
}

// picotLocal returns a function that creates a picot node, which forwards between two local ports. The
// sockets of both ports share one region (shard) of the frame memory.
func picotLocal(pins string) func(wires) (forwarder, error) { return picotSized(pins, 16) }

// picotSized returns a constructor for a picot node that forwards between two ports, and has frame memory for
// maxPorts ports. If that memory is divided into several shards, the two ports use different ones.
func picotSized(pins string, maxPorts int) func(wires) (forwarder, error) {
	return func(w wires) (forwarder, error) {
		n, err := newNode(pins, maxPorts)
		if err != nil {
			return nil, err
		}
		if err := n.connect(w); err != nil {
			return nil, errors.Join(err, n.Close())
		}
		return n, nil
	}
}

// connect attaches the devices w.in and w.out as workload ports, and adds FDB entries that place all
// destination hosts behind w.out.
func (n *node) connect(w wires) error {
	if _, err := n.plug(w.host, w.in, sourcePort()); err != nil {
		return err
	}
	out, err := n.plug(w.host, w.out, table.Port{MAC: target(0), Addresses: []netip.Addr{targetIP}})
	if err != nil {
		return err
	}
	n.out = out.Index()
	if err := n.entries(table.FDBEntry{Port: out}); err != nil {
		return err
	}
	n.publish()
	return nil
}
