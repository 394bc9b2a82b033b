// SPDX-License-Identifier: Apache-2.0

package udp

import (
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/xsk"
)

const (
	// SourcePorts is the number of sockets that send, each from its own port. Routers and network cards hash
	// the ports, so they spread the flows between two nodes over at most this many paths or queues.
	//
	// One raw socket could choose any source port, but cannot send a batch as one buffer (UDP_SEGMENT).
	SourcePorts = esp.Lanes
	// FirstSourcePort begins the range whose first free ports are the source ports. The range begins above
	// the ports that Linux gives to clients by default, and ends before 65330, which Azure drops.
	FirstSourcePort, lastSourcePort = 61000, 65329

	// sendBuffer is the size of each send buffer in bytes, which the kernel doubles. Packets for a neighbour
	// that does not answer ARP or NDP stay in this buffer, by default up to 208 KiB for each neighbour
	// (unres_qlen_bytes). The buffer is so large that 300 such neighbours leave room for the other nodes.
	sendBuffer = 32 << 20
)

// ErrPortInUse means that another socket is bound to the port of the UDP transport.
var ErrPortInUse = errors.New("another process uses the port")

// Sockets holds the file descriptors of the UDP transport. Each socket serves both IPv4 and IPv6, or only IPv4
// if the kernel has no IPv6. The fields do not change after Open.
type Sockets struct {
	Port uint16
	IPv6 bool
	// Receive has one socket for each lane. They are bound to Port on all addresses.
	Receive []int
	Send    []int // the SourcePorts sockets that send

	bound  []int // all sockets at Port: those of Receive, followed by two more
	filter *filter
}

// These are the indexes of the last two sockets at a port.
const (
	handshakeSocket = esp.Lanes + iota
	dropSocket      // its filter counts and drops everything
	boundSockets
)

// Descriptors is the number of file descriptors that [Sockets.FDs] returns.
const Descriptors = boundSockets + SourcePorts + filterMaps

// Open opens the sockets in the network namespace of the calling thread. They receive nothing until
// [Sockets.Admit] is called.
func Open(port uint16) (*Sockets, error) {
	s, err := open(port, true)
	if errors.Is(err, unix.EAFNOSUPPORT) {
		return open(port, false)
	}
	return s, err
}

func open(port uint16, ipv6 bool) (*Sockets, error) {
	f, err := newFilter()
	if err != nil {
		return nil, err
	}
	s := &Sockets{Port: port, IPv6: ipv6, filter: f}
	err = s.openReceivers()
	if err == nil {
		err = s.openSenders()
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// FDs returns the file descriptors for [FromFDs] in another process. The Sockets still own them.
func (s *Sockets) FDs() []int {
	return slices.Concat(s.bound, s.Send, []int{s.filter.prefixes.FD(), s.filter.counts.FD()})
}

// FromFDs returns the Sockets whose file descriptors another process has sent. It owns them, also if it fails.
func FromFDs(port uint16, ipv6 bool, fds [Descriptors]int) (*Sockets, error) {
	const maps = Descriptors - filterMaps
	s := &Sockets{Port: port, IPv6: ipv6, Receive: fds[:esp.Lanes], bound: fds[:boundSockets], Send: fds[boundSockets:maps]}
	f, err := inheritFilter(fds[maps], fds[maps+1])
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	s.filter = f
	return s, nil
}

// Handshakes returns the socket at which the handshake messages arrive.
func (s *Sockets) Handshakes() int { return s.bound[handshakeSocket] }

// An option is a socket option with an integer value.
type option struct {
	name               string
	level, kind, value int
}

// add opens a socket with the given options, and appends it to list, also if an option fails.
func (s *Sockets) add(list *[]int, options ...option) (int, error) {
	family := unix.AF_INET
	if s.IPv6 {
		family = unix.AF_INET6
	}
	fd, err := unix.Socket(family, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return -1, fmt.Errorf("open a UDP socket: %w", err)
	}
	*list = append(*list, fd)
	for _, o := range append(options, option{"IPV6_V6ONLY", unix.SOL_IPV6, unix.IPV6_V6ONLY, 0}) {
		if o.level == unix.SOL_IPV6 && !s.IPv6 {
			continue
		}
		if err := unix.SetsockoptInt(fd, o.level, o.kind, o.value); err != nil {
			return -1, fmt.Errorf("set %s on a UDP socket: %w", o.name, err)
		}
	}
	return fd, nil
}

func (s *Sockets) bind(fd, port int) error {
	if s.IPv6 {
		return unix.Bind(fd, &unix.SockaddrInet6{Port: port})
	}
	return unix.Bind(fd, &unix.SockaddrInet4{Port: port})
}

// openReceivers binds the sockets to the port. The first is bound without SO_REUSEPORT, so that it fails if any
// other process has the port, even one that is willing to share it.
func (s *Sockets) openReceivers() error {
	p, err := s.filter.load()
	if err != nil {
		return err
	}
	defer p.close()
	// All sockets need UDP_GRO, because the kernel asks a random one of them whether it may merge a flow's datagrams.
	options := []option{
		{"UDP_GRO", unix.SOL_UDP, unix.UDP_GRO, 1},
		{"IP_RECVTOS", unix.SOL_IP, unix.IP_RECVTOS, 1},
		{"IPV6_RECVTCLASS", unix.SOL_IPV6, unix.IPV6_RECVTCLASS, 1},
		{"IP_MULTICAST_ALL", unix.SOL_IP, unix.IP_MULTICAST_ALL, 0},
		{"IPV6_MULTICAST_ALL", unix.SOL_IPV6, unix.IPV6_MULTICAST_ALL, 0},
	}
	for i := range boundSockets {
		if i == 1 {
			if err := unix.SetsockoptInt(s.bound[0], unix.SOL_SOCKET, unix.SO_REUSEPORT, 1); err != nil {
				return fmt.Errorf("set SO_REUSEPORT on a UDP socket: %w", err)
			}
			options = append(options, option{"SO_REUSEPORT", unix.SOL_SOCKET, unix.SO_REUSEPORT, 1})
		}
		program := p.admit
		if i == dropSocket {
			program = p.refuse
		}
		fd, err := s.add(&s.bound, append(options, option{"SO_ATTACH_BPF", unix.SOL_SOCKET, unix.SO_ATTACH_BPF, program.FD()})...)
		if err != nil {
			return err
		}
		err = s.bind(fd, int(s.Port))
		if errors.Is(err, unix.EADDRINUSE) {
			return ErrPortInUse
		}
		if err != nil {
			return fmt.Errorf("bind a UDP socket: %w", err)
		}
	}
	s.Receive = s.bound[:esp.Lanes]
	for _, fd := range s.Receive {
		setReceiveBuffer(fd, laneBuffer)
	}
	setReceiveBuffer(s.Handshakes(), handshakeBuffer)
	if err := unix.SetsockoptInt(s.bound[0], unix.SOL_SOCKET, unix.SO_ATTACH_REUSEPORT_EBPF, p.steer.FD()); err != nil {
		return fmt.Errorf("attach the program that chooses a UDP socket: %w", err)
	}
	return nil
}

// attach attaches a classic BPF program to a socket.
func attach(fd, kind int, program ...unix.SockFilter) error {
	err := unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, kind, &unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]})
	if err != nil {
		return fmt.Errorf("attach a filter to a UDP socket: %w", err)
	}
	return nil
}

// openSenders opens the sockets that send. They forbid fragments, and ignore the kernel's cached path MTU,
// which anyone can lower by an ICMP error. A filter drops every packet that arrives at their ports.
func (s *Sockets) openSenders() error {
	port := FirstSourcePort
	for range SourcePorts {
		fd, err := s.add(&s.Send,
			option{"IP_MTU_DISCOVER", unix.SOL_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_PROBE},
			option{"IPV6_MTU_DISCOVER", unix.SOL_IPV6, unix.IPV6_MTU_DISCOVER, unix.IPV6_PMTUDISC_PROBE})
		if err != nil {
			return err
		}
		xsk.SetBuffer(fd, unix.SO_SNDBUFFORCE, unix.SO_SNDBUF, sendBuffer)
		if err := attach(fd, unix.SO_ATTACH_FILTER, unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: 0}); err != nil {
			return err
		}
		for err = unix.EADDRINUSE; errors.Is(err, unix.EADDRINUSE) && port <= lastSourcePort; port++ {
			err = s.bind(fd, port)
		}
		if err != nil {
			return fmt.Errorf("bind a source port from %d to %d: %w", FirstSourcePort, lastSourcePort, err)
		}
	}
	return nil
}

// Drops returns the number of packets that the kernel dropped because a receive buffer was full or a checksum
// was wrong. Packets that the kernel had merged count as one.
func (s *Sockets) Drops() (uint64, error) {
	if s.filter == nil {
		return 0, nil
	}
	sum := uint64(0)
	for _, fd := range s.bound[:dropSocket] {
		n, err := xsk.SocketDrops(fd)
		if err != nil {
			return 0, err
		}
		sum += n
	}
	// The sockets also count the refusals of their filters, in 32 bits, and a moment later than the filters do.
	counts, err := s.filter.read()
	return uint64(max(0, int32(sum-counts[countCopies]))), err
}

// Close closes this process's file descriptors. Another process that has received them can keep using the
// sockets.
func (s *Sockets) Close() (err error) {
	for _, list := range [][]int{s.bound, s.Send} {
		for _, fd := range list {
			err = errors.Join(err, unix.Close(fd))
		}
	}
	if s.filter != nil {
		err = errors.Join(err, s.filter.close())
	}
	return err
}
