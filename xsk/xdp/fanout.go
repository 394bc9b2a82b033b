// SPDX-License-Identifier: Apache-2.0

package xdp

import (
	"fmt"

	"github.com/cilium/ebpf"
)

// NewFanout loads the program that divides the flows of one port among its packet sockets (bpf/fanout.c). The sockets
// keep it loaded, so it needs no pin. The caller must close it.
//
// The program chooses the socket by addresses and ports. The kernel's PACKET_FANOUT_HASH ignores the ports of a
// fragment, so a flow's short datagrams would overtake its long ones. It would also lose or duplicate frames while a
// socket joins. ARP, ICMPv6, frames to groups and frames with two VLAN tags all use the first socket. They keep their
// order among each other, but not with other flows. Before Linux 6.14 the group can form only just after the device has
// come up, so frames of that instant can pass each other.
func NewFanout() (*ebpf.Program, error) {
	var programs fanoutPrograms
	if err := loadFanoutObjects(&programs, nil); err != nil {
		return nil, fmt.Errorf("load the fanout program: %w", err)
	}
	return programs.PicotFanout, nil
}
