// SPDX-License-Identifier: Apache-2.0

package xdp

import "fmt"

// Fanout holds the program that divides the flows of a port among its packet sockets (bpf/fanout.c). All ports share
// it, because loading it takes milliseconds. The sockets keep it loaded, so it needs no pin.
//
// The program chooses the socket by addresses and ports. The kernel's PACKET_FANOUT_HASH ignores the ports of a
// fragment, so a flow's short datagrams would overtake its long ones. It would also lose or duplicate frames while a
// socket joins. ARP, ICMPv6, frames to groups and frames with two VLAN tags all use the first socket. They keep their
// order among each other, but not with other flows. Before Linux 6.14 the group can form only just after the device has
// come up, so frames of that instant can pass each other.
type Fanout struct {
	maxPorts int
	objects  *fanoutObjects // nil until the first port needs the program
	ports    map[int]int    // the ports that have entries in the program's map, by the index of their device
}

// NewFanout returns a Fanout for the ports 1 to maxPorts. Only one goroutine may use it, and the caller must close it.
func NewFanout(maxPorts int) *Fanout { return &Fanout{maxPorts: maxPorts, ports: map[int]int{}} }

// ProgramFor prepares the program for a port on the device ifindex, and returns its descriptor, which f still owns.
// The port replaces any earlier one with the same number.
func (f *Fanout) ProgramFor(port, ifindex int) (int, error) {
	if err := f.load(); err != nil {
		return -1, fmt.Errorf("load the fanout program: %w", err)
	}
	for device, owner := range f.ports {
		if owner != port {
			continue
		}
		if err := f.objects.PicotFragments.Delete(uint32(device)); err != nil {
			return -1, fmt.Errorf("remove interface index %d from the fanout program: %w", device, err)
		}
		delete(f.ports, device)
	}
	if err := f.objects.PicotFragments.Put(uint32(ifindex), fanoutRecentPackets{}); err != nil {
		return -1, fmt.Errorf("add interface index %d to the fanout program: %w", ifindex, err)
	}
	f.ports[ifindex] = port
	return f.objects.PicotFanout.FD(), nil
}

func (f *Fanout) load() error {
	if f.objects != nil {
		return nil
	}
	spec, err := loadFanout()
	if err != nil {
		return err
	}
	spec.Maps[fanoutMapPicotFragments].MaxEntries = uint32(f.maxPorts)
	var objects fanoutObjects
	if err := spec.LoadAndAssign(&objects, nil); err != nil {
		return err
	}
	f.objects = &objects
	return nil
}

// Close closes the descriptors of f. The sockets that use the program keep working, and ProgramFor loads it again.
func (f *Fanout) Close() error {
	if f.objects == nil {
		return nil
	}
	err := f.objects.Close()
	f.objects = nil
	clear(f.ports)
	return err
}
