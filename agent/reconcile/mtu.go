// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"fmt"

	"picot.dev/picot/internal/model"
)

// behindBridge reports whether the endpoint e has an MTU of its own, and its pod has put the other end of the port's
// veth into a bridge, as KubeVirt does. It asks the kernel only after a link event or a refresh. KubeVirt causes a
// link event, because it sets the veth down and up.
func (p *ports) behindBridge(a *port, e model.Endpoint) bool {
	if e.MTU == 0 {
		return false
	}
	if a.peerKnown && !a.needsCheck {
		return a.entry.ClampMSS
	}
	// After an error the port works without the limit until the next refresh.
	d, _ := p.kernel.Query(a.link.Index)
	a.peerKnown = true
	return d.PeerHasMaster
}

// oversizedPorts returns a message if the MTU of any port is too large for the narrowest UDP path in use. That
// happens to pods that started before their Network's MTU was lowered, and when a path becomes narrower.
func oversizedPorts(ports map[string]*port, f *remoteNodes) []string {
	var example *port
	count := 0
	for _, p := range ports {
		if f.udpNode == "" || p.mtu <= f.udpPacket || p.key.IsExternal() {
			continue
		}
		if count++; example == nil || p.link.Name < example.link.Name {
			example = p
		}
	}
	if count == 0 {
		return nil
	}
	others := ""
	if count > 1 {
		others = fmt.Sprintf(" (one of %d such endpoints)", count)
	}
	return []string{fmt.Sprintf("NetworkEndpoint %s has too large an MTU%s: it has %d, but UDP to node %s carries packets of at most %d bytes, "+
		"so longer ones get an ICMP error: give the Network an mtu of at most %[5]d and recreate the pods, or raise the MTU of the underlay",
		example.key, others, example.mtu, f.udpNode, f.udpPacket)}
}
