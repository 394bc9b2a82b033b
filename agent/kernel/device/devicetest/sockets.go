// SPDX-License-Identifier: Apache-2.0

package devicetest

import (
	"fmt"
	"maps"
	"slices"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/udp"
	"picot.dev/picot/xsk/xdp"
)

// sockets holds the simulated sockets of one port or uplink.
type sockets struct {
	device  string
	ifindex int
	fds     map[int]int // the file descriptor of each queue's socket, by queue number

	zeroCopy bool
}

// Place implements device.Sockets.
func (k *Kernel) Place() (fastpath.Place, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return fastpath.Place{}, k.try("place")
}

// PlaceAgain implements device.Sockets.
func (k *Kernel) PlaceAgain() (fastpath.Place, error) { return k.Place() }

// CheckUplinkMemory implements device.Sockets.
func (k *Kernel) CheckUplinkMemory(int, int) error { return nil }

// OpenPort implements device.Sockets.
func (k *Kernel) OpenPort(port, queue, ifindex int, _ fastpath.Place) (int, error) {
	return k.open(k.ports, port, queue, ifindex)
}

// PlaceQueue implements device.Sockets.
func (k *Kernel) PlaceQueue(int) (fastpath.Place, error) { return fastpath.Place{}, nil }

// OpenFanout implements device.Sockets. The simulated data path has one worker, so it adds no socket.
func (k *Kernel) OpenFanout(int, int, *xdp.Fanout) error { return nil }

// OpenPacketPort implements device.Sockets. The operation is named "open DEV/0". It fails if the device already
// has a socket, because two sockets would both receive each frame.
func (k *Kernel) OpenPacketPort(port, ifindex int, _ fastpath.Place) error {
	_, err := k.open(k.ports, port, 0, ifindex)
	return err
}

// OpenUplink implements device.Sockets.
func (k *Kernel) OpenUplink(uplink, queue, ifindex int, zeroCopy bool) (int, error) {
	fd, err := k.open(k.uplinks, uplink, queue, ifindex)
	k.mu.Lock()
	defer k.mu.Unlock()
	if s := k.uplinks[uplink]; s != nil && err == nil && zeroCopy {
		s.zeroCopy = true
	}
	return fd, err
}

func (k *Kernel) open(all map[int]*sockets, number, queue, ifindex int) (int, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	d, err := k.find(ifindex)
	if err != nil {
		return -1, err
	}
	if queue >= d.queues {
		return -1, device.ErrNoQueue
	}
	for n, s := range all {
		if _, busy := s.fds[queue]; busy && (n == number || s.ifindex == ifindex) {
			return -1, fmt.Errorf("open %s/%d: busy", d.name, queue)
		}
	}
	fd := -1
	err = k.mutate(fmt.Sprintf("open %s/%d", d.name, queue), func() {
		if all[number] == nil {
			all[number] = &sockets{device: d.name, ifindex: ifindex, fds: map[int]int{}}
		}
		k.lastID++
		fd = int(k.lastID)
		all[number].fds[queue] = fd
	})
	return fd, err
}

// PortSockets implements device.Sockets.
func (k *Kernel) PortSockets(port int) map[int]int { return k.of(k.ports, port) }

// UplinkSockets implements device.Sockets.
func (k *Kernel) UplinkSockets(uplink int) map[int]int { return k.of(k.uplinks, uplink) }

func (k *Kernel) of(all map[int]*sockets, number int) map[int]int {
	k.mu.Lock()
	defer k.mu.Unlock()
	if s := all[number]; s != nil {
		return maps.Clone(s.fds)
	}
	return map[int]int{}
}

// ClosePort implements device.Sockets.
func (k *Kernel) ClosePort(port int) error { return k.close(k.ports, port) }

// CloseUplink implements device.Sockets.
func (k *Kernel) CloseUplink(uplink int) error { return k.close(k.uplinks, uplink) }

func (k *Kernel) close(all map[int]*sockets, number int) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	s := all[number]
	if s == nil {
		return nil
	}
	return k.mutate("close "+s.device, func() {
		delete(all, number)
		k.empty(s)
	})
}

// empty clears the XSKMAP slots of closed sockets, as the kernel does.
func (k *Kernel) empty(s *sockets) {
	for _, fd := range s.fds {
		for l := range k.links() {
			for q, in := range l.slots {
				if in == fd {
					delete(l.slots, q)
				}
			}
		}
	}
}

// UplinkMTU implements device.Sockets.
func (k *Kernel) UplinkMTU(int) int { return fastpath.MaxMTU }

// UseQueues implements device.Sockets.
func (k *Kernel) UseQueues(int, int) {}

// OpenUDP implements device.Sockets. The operation is named "open udp PORT". If a test makes it fail, it returns
// udp.ErrPortInUse.
func (k *Kernel) OpenUDP(port uint16) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.mutate(fmt.Sprint("open udp ", port), func() { k.udp = append(k.udp, &udp.Sockets{Port: port, IPv6: true}) }) != nil {
		return udp.ErrPortInUse
	}
	return nil
}

// UDPSockets implements device.Sockets.
func (k *Kernel) UDPSockets() []*udp.Sockets {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Clone(k.udp)
}

// CloseUDP implements device.Sockets.
func (k *Kernel) CloseUDP(port uint16) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.mutate(fmt.Sprint("close udp ", port), func() {
		k.udp = slices.DeleteFunc(k.udp, func(s *udp.Sockets) bool { return s.Port == port })
	})
}

func (k *Kernel) isSocket(fd int) bool {
	for _, all := range []map[int]*sockets{k.ports, k.uplinks} {
		for _, s := range all {
			for _, is := range s.fds {
				if is == fd {
					return true
				}
			}
		}
	}
	return false
}

// GuardPort implements device.Kernel. The operation is named "guard PORT".
func (k *Kernel) GuardPort(port uint16) ([]string, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if slices.Contains(k.guarded, port) {
		return nil, nil
	}
	return k.change(fmt.Sprint("guard ", port), func() { k.guarded = append(k.guarded, port) })
}

// UnguardPortsExcept implements device.Kernel.
func (k *Kernel) UnguardPortsExcept(keep []uint16) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.guarded = slices.DeleteFunc(k.guarded, func(port uint16) bool { return !slices.Contains(keep, port) })
	return nil
}

// Guarded returns the UDP ports that have a guard, in the order in which they got it.
func (k *Kernel) Guarded() []uint16 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Clone(k.guarded)
}
