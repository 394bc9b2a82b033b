// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"errors"
	"fmt"
	"io"
	"time"

	"picot.dev/picot/agent/device"
	"picot.dev/picot/agent/linkmon"
	"picot.dev/picot/agent/routes"
	"picot.dev/picot/fastpath"
)

// checkExternal returns an error with a remedy unless this node can serve an external port now; see
// [device.External.Check]. It reads the device's addresses and routes from the kernel.
func (p *ports) checkExternal(x device.External) error {
	return x.Check(p.kernel, device.Node{
		Links: p.links, Addresses: p.tables.state.Nodes[p.config.NodeName].Addresses, IsUplink: p.isUplink,
		IsPort: func(name string) bool { return p.isWorkloadPort(name) || p.unadopted[name] },
	})
}

// openExternal opens the socket of an external port that has passed checkExternal, and returns the index of the
// socket's device. To undo it, also after an error, call ClosePort and then RemoveVLANsExcept.
func (p *ports) openExternal(x device.External, port int, at fastpath.Place) (ifindex int, err error) {
	ifindex = p.links[x.Device].Index
	if x.VLAN != 0 {
		if ifindex, err = p.kernel.AddVLAN(ifindex, x.VLAN); err != nil {
			return 0, err
		}
	}
	return ifindex, p.sockets.OpenExternalPort(port, ifindex, at)
}

// spareGuard is the tc program that closes the device of an untagged external port to the node. Every selected node
// has it, because the active node puts the frames of workloads on the link that they all share.
type spareGuard struct {
	program io.Closer // nil if no program is attached
	ifindex int
	warning string // the reason why the device has no program, as it was last logged
}

// maintainDevice checks the device of a port for which this node is selected, and restores picot's state on it.
func (s *externals) maintainDevice(x *externalPort) error {
	err := s.ports.checkExternal(x.link())
	if routes.IsTransient(err) {
		return err
	}
	ifindex := s.ports.links[x.spec.Device].Index
	if x.spec.VLAN == 0 && (err == nil || errors.Is(err, device.ErrNoCarrier)) {
		s.guard(x, ifindex)
	} else {
		s.unguard(x)
	}
	a := s.ports.attached[x.device]
	if a == nil || x.stale || err != nil {
		return err
	}
	if x.spec.VLAN != 0 {
		ifindex, err = s.ports.kernel.AddVLAN(ifindex, int(x.spec.VLAN))
	}
	if err == nil && ifindex != a.link.Index { // the socket's device was deleted, and this is a new one
		a.socketsLost, s.ports.dirty = true, true
	}
	return err
}

// guard attaches the guard to a spare device, or logs why it cannot. The port works without the guard.
func (s *externals) guard(x *externalPort, ifindex int) {
	g := &x.guard
	if g.program != nil && g.ifindex == ifindex {
		return
	}
	s.unguard(x)
	use, err := s.ports.kernel.NodeUse(ifindex, nil)
	if use.SLAAC.IsValid() {
		err = fmt.Errorf("the node may use its address %s from a Router Advertisement: %s", use.SLAAC, device.SLAACRemedy(x.spec.Device))
	}
	if err == nil {
		g.program, err = s.ports.kernel.GuardSpare(ifindex)
	}
	if g.ifindex = ifindex; err == nil {
		g.warning = ""
	} else if err.Error() != g.warning {
		g.warning = err.Error()
		s.log.Warn("workloads and outside hosts can reach this node through the device of an external port", "network", x.network, "device", x.spec.Device, "error", err)
	}
}

func (s *externals) unguard(x *externalPort) {
	if x.guard.program == nil {
		return
	}
	if err := x.guard.program.Close(); err != nil {
		s.log.Error("remove the tc program of an external port failed", "network", x.network, "error", err)
	}
	x.guard.program = nil
}

// onLinks reacts to changes of the ports' devices. When a bond changes its active member, the switch must learn the
// inside MACs on another link. The bond itself announces only the node's addresses.
func (s *externals) onLinks(events []linkmon.Event) {
	for _, x := range s.all {
		own := s.ports.links[x.spec.Device]
		for _, e := range events {
			if e.Link.Name == x.spec.Device || own.Index != 0 && e.Link.Parent == own.Index {
				x.checkAt = time.Time{}
			}
			if (e.Link.Index == own.Index || e.Link.Index == own.Parent) && e.Link.ActiveMember != e.Old.ActiveMember && x.election.Serves() {
				x.announcement = announcement{times: announceTimes}
			}
		}
	}
}
