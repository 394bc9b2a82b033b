// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"picot.dev/picot/agent/device"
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
