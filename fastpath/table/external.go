// SPDX-License-Identifier: Apache-2.0

package table

import "picot.dev/picot/internal/model"

// ExternalSegment is the segment of every external port, and so the source segment of its frames in the underlay.
const ExternalSegment Segment = model.ExternalSegment

// Holder locates the external port of a network: on a local Port or, if Port is 0, on a remote Node. The zero
// value means that no node holds the port.
type Holder struct {
	Port PortID
	Node string
}

// SetHolder sets where the external port of a network is, and moves all FDB entries of outside hosts there. The
// network, port or node need not exist yet. Set the zero Holder when the network is deleted. Errors wrap
// [ErrInvalid] or [ErrFull].
func (b *Builder) SetHolder(id NetworkID, h Holder) error {
	n, err := b.network(id)
	if err != nil {
		return err
	}
	defer b.dropNetwork(n)
	c := storedEntry{port: h.Port}
	if h.Port == 0 && h.Node != "" {
		c.node, err = b.node(h.Node)
		if err != nil {
			return err
		}
		c.node.refs++
	}
	if old := n.holder.node; old != nil {
		old.refs--
		b.dropNode(old)
	}
	n.holder = c
	b.compileExternal(n)
	return nil
}

// compileExternal recomputes the target of a network's external port. If that changes, it also recomputes the
// FDB entries of the outside hosts.
func (b *Builder) compileExternal(n *network) {
	t := b.externalTarget(n)
	if t == n.external {
		return
	}
	n.external = t
	b.dirtyNetworks = append(b.dirtyNetworks, n)
	for mac, c := range n.fdb {
		if c.external {
			b.compileFDB(n, mac)
		}
	}
}

func (b *Builder) externalTarget(n *network) Target {
	if !n.spec.External.Enabled() {
		return 0
	}
	kind, index := KindRemote, 0 // the node at index 0 has no next hop
	if p := b.port(n.holder.port); p != nil && p.network == n && p.spec.External {
		kind, index = KindLocal, n.holder.port.Index()
	} else if n.holder.node != nil {
		index = int(n.holder.node.index)
	}
	return newTarget(kind, index, ExternalSegment, false) | targetExternal
}
