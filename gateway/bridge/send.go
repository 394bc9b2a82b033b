// SPDX-License-Identifier: Apache-2.0

package bridge

import (
	"context"
	"encoding/binary"
)

const msgPacketOut = 13

// Send injects Ethernet frames into the bridge, as if they had arrived on the given OpenFlow port. The bridge
// forwards them with the action NORMAL.
func (d *Driver) Send(ctx context.Context, port uint32, frames [][]byte) error {
	const what = "send frames"
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	c, err := d.dial(ctx, of13)
	if err != nil {
		return err
	}
	defer c.Close()
	actions, _ := outputs("NORMAL")
	for _, frame := range frames {
		// This is an ofp_packet_out (OpenFlow 1.3.0 section A.3.7) with OFP_NO_BUFFER.
		b := binary.BigEndian.AppendUint32([]byte{0xff, 0xff, 0xff, 0xff}, port)
		b = binary.BigEndian.AppendUint16(b, uint16(len(actions)))
		b = append(append(append(b, 0, 0, 0, 0, 0, 0), actions...), frame...)
		if err := c.send(msgPacketOut, b); err != nil {
			return d.connError(what, err)
		}
	}
	return d.barrier(c, what)
}
