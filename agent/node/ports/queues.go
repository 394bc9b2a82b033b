// SPDX-License-Identifier: Apache-2.0

package ports

import (
	"errors"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/xsk/xdp"
)

// This file opens the further sockets of a port, so that several workers read it.

// openQueue opens the socket for one queue of a port with native XDP.
func (m *Manager) openQueue(a *port, queue int, at fastpath.Place) error {
	fd, err := m.sockets.OpenPort(a.entry.ID.Index(), queue, a.link.Index, at)
	if err != nil {
		return err
	}
	return a.program.SetSocket(queue, fd)
}

// openFurtherQueues opens the missing sockets of a port with native XDP, until it has n or the device uses no more queues.
func (m *Manager) openFurtherQueues(a *port, n int) error {
	index := a.entry.ID.Index()
	for queue := len(m.sockets.PortSockets(index)); queue < n; queue++ {
		at, err := m.sockets.PlaceQueue(index)
		if err == nil {
			err = m.openQueue(a, queue, at)
		}
		if errors.Is(err, device.ErrNoQueue) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// followQueues opens sockets for the queues that a port's device has gained. A device cannot lose a queue that has an
// AF_XDP socket (ethnl_set_channels in net/ethtool/channels.c).
func (m *Manager) followQueues(a *port) error {
	if a.program.Mode() != xdp.Native {
		return nil
	}
	d, err := m.kernel.Query(a.link.Index)
	if err != nil || d.Channels <= len(m.sockets.PortSockets(a.entry.ID.Index())) {
		return err
	}
	if a.link.Type == "veth" && d.Up {
		// On Linux 6 a veth gives its XDP program to new queues only when it comes up (veth_enable_xdp in drivers/net/veth.c).
		if err := m.kernel.Down(a.link.Index); err != nil {
			return err
		}
		a.needsUp = true
	}
	return m.openFurtherQueues(a, d.Channels)
}

// freeFanout unloads the fanout program and its map once no af_packet port is left.
func (m *Manager) freeFanout() {
	for _, a := range m.attached {
		if a.packet {
			return
		}
	}
	_ = m.fanout.Close() // closing a descriptor cannot fail in a way that matters
}

// fanOut opens the further sockets of an af_packet port whose device is up. The port also works without them.
func (m *Manager) fanOut(a *port) {
	if err := m.sockets.OpenFanout(a.entry.ID.Index(), a.link.Index, m.fanout); err != nil {
		m.log.Warn("the port is read by fewer workers than planned", "device", a.link.Name, "error", err)
	}
}
