// SPDX-License-Identifier: Apache-2.0

package ports

import (
	"errors"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/xsk/xdp"
)

// This file chooses a port's driver, and holds what differs between the two drivers:
//
//	af_xdp     for whole packets: a generic XDP program and an AF_XDP socket, and a packet socket beside it
//	           otherwise: a native XDP program, and an AF_XDP socket for each receive queue
//	af_packet  up to four packet sockets
//
// To change its driver, a port is detached and attached again. Its device is down in between, so the port
// never has the sockets of both drivers.

// NeedsPacket reports whether a port must use af_packet even if its device has native XDP. A tap must, because its
// guest decides by itself which offloads it uses. So must all ports if the kernel rules out AF_XDP, and a NIC whose
// driver would lose frames with AF_XDP. requested is true if the port's Network asks for af_packet.
//
// A veth of the CNI plugin must if the kernel cannot hand over AF_XDP sockets, because one such socket makes every upgrade
// a cold start. Any other veth keeps AF_XDP there, because its workload may use segmentation offloads whose packets
// af_packet loses, such as that of UDP before Linux 6.2. Native XDP turns them off at the peer (veth_xdp_set in
// drivers/net/veth.c). A representor keeps AF_XDP too, because it is chosen for its speed.
func NeedsPacket(k device.Kernel, l linkmon.Link, requested bool) bool {
	if l.Type == "tuntap" || requested || k.CheckXDP() != nil {
		return true
	}
	return (device.IsOwnVeth(l) && !k.CanHandOver()) || device.PortLosesFrames(k, l)
}

func (m *Manager) wantsPacket(e model.Endpoint, l linkmon.Link) bool {
	return m.tables.Felix().RemovesXDP() || m.needsPacket(e, l)
}

// needsPacket is like [NeedsPacket], but is also true if the kernel's AF_XDP would drop the port's longest frames.
// Before Linux 6.6, a frame must fit into one chunk.
func (m *Manager) needsPacket(e model.Endpoint, l linkmon.Link) bool {
	exceedsChunk := m.config.MaxMTU == fastpath.ChunkMTU && e.MTUBehind(l.MTU) > fastpath.ChunkMTU
	return exceedsChunk || NeedsPacket(m.kernel, l, m.tables.State().Networks[e.Network].AFPacket)
}

// hasDriver reports whether chooseDriver has succeeded for the port.
func (a *port) hasDriver() bool { return a.packet || a.program != nil }

// driver returns the name of the port's driver, or "" if the port has none yet.
func (a *port) driver() string {
	switch {
	case a.key.IsExternal(), a.packet:
		return status.DriverPacket
	case a.program == nil:
		return ""
	}
	return status.DriverXDP
}

// hasWrongDriver reports whether the port must change its driver. A device that the node has started to use
// keeps its driver, because the agent must not set that device down.
func (m *Manager) hasWrongDriver(a *port, e model.Endpoint) bool {
	current := m.links.Get(e.Interface) // a.link does not have a new MTU yet
	return a.hasDriver() && !a.usedByHost && !a.noNativeXDP && a.packet != m.wantsPacket(e, current)
}

// maxMTU returns the largest MTU that the port's driver supports on the running kernel.
func (m *Manager) maxMTU(a *port) int {
	if a.driver() == status.DriverPacket {
		return fastpath.MaxMTU
	}
	return m.config.MaxMTU
}

// chooseDriver chooses the port's driver. For af_xdp it attaches the XDP program, or takes over a pinned one.
func (m *Manager) chooseDriver(a *port, e model.Endpoint, l linkmon.Link, queues int) (err error) {
	a.noNativeXDP = false
	a.whyNotWhole = ""
	if !m.wantsPacket(e, l) {
		a.whyNotWhole, err = m.whyNotWhole(l)
		if err != nil {
			return err
		}
		if a.whyNotWhole == "" {
			a.program, err = m.program(l, xdp.Generic, 1)
			return err
		}
		a.program, err = m.program(l, xdp.Native, queues)
		if !errors.Is(err, xdp.ErrNotNative) {
			return err
		}
		a.noNativeXDP = true
		m.log.Info("the port uses the driver af_packet, because its device refuses native XDP", "device", l.Name, "cause", err, "fix", xdp.NativeRemedy(l.Name))
	}
	err = device.RemoveProgram(m.kernel, m.attachOptions(l, xdp.Native, queues))
	a.packet = err == nil
	return err
}

// whyNotWhole returns the reason why a device cannot deliver whole packets over AF_XDP, or "" if it can. The first
// device that can makes the agent try the kernel.
func (m *Manager) whyNotWhole(l linkmon.Link) (string, error) {
	support, err := m.kernel.WholeSupport(l.Index)
	if err != nil || support.Obstacle != "" || support.Running {
		return support.Obstacle, err
	}
	if !m.triedWhole {
		err := m.kernel.TryWhole(m.config.Programs)
		if device.OutOfFiles(err) {
			return "", err
		}
		m.triedWhole = true
		if err != nil {
			m.kernelObstacle = device.KernelObstacle(err)
			m.log.Info("af_xdp ports get single segments instead of whole packets, so TCP is slower", "cause", m.kernelObstacle)
		}
	}
	return m.kernelObstacle, nil
}

// program attaches a workload program to a device, or takes over a pinned program.
func (m *Manager) program(l linkmon.Link, mode xdp.Mode, queues int) (device.Program, error) {
	return device.AttachProgram(m.kernel, m.attachOptions(l, mode, queues))
}

func (m *Manager) attachOptions(l linkmon.Link, mode xdp.Mode, queues int) xdp.AttachOptions {
	return xdp.AttachOptions{
		IfIndex: l.Index, Kind: xdp.Workload, Mode: mode, Queues: queues,
		PinDir: m.config.PinDir, Name: l.Name, Cache: m.config.Programs,
	}
}

func (m *Manager) openSockets(a *port, l linkmon.Link, queues int, at fastpath.Place) error {
	if a.packet {
		if err := m.sockets.OpenPacketPort(a.entry.ID.Index(), l.Index, at); err != nil {
			return err
		}
		// Try before the first frame, so that no flow changes its worker. An older kernel needs the attempt in BringUp.
		_ = m.sockets.OpenFanout(a.entry.ID.Index(), l.Index, m.fanout)
		return nil
	}
	if a.program.Mode() == xdp.Generic {
		fd, err := m.sockets.OpenWholePort(a.entry.ID.Index(), l.Index, at)
		if err != nil {
			return err
		}
		return a.program.SetSocket(0, fd)
	}
	if err := m.openQueue(a, 0, at); err != nil {
		return err
	}
	return m.openFurtherQueues(a, queues)
}
