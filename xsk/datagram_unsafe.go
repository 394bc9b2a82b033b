// SPDX-License-Identifier: Apache-2.0

package xsk

import (
	"encoding/binary"
	"math/bits"
	"net/netip"
	"unsafe"

	"golang.org/x/sys/unix"
)

// This file has the system calls that send and receive many UDP datagrams at once. They are in this package
// because they need package unsafe. They neither block nor allocate.

// mmsghdr has the layout of struct mmsghdr (sendmmsg(2)).
type mmsghdr struct {
	unix.Msghdr
	n uint32
}

// control is a control message whose value has at most 8 bytes (cmsg(3)).
type control struct {
	unix.Cmsghdr
	value [8]byte
}

func (c *control) set(level, kind int32, size int) []byte {
	c.Level, c.Type = level, kind
	c.SetLen(unix.CmsgLen(size))
	return c.value[:size]
}

// sourceControl is a control message that has room for struct in_pktinfo or in6_pktinfo.
type sourceControl struct {
	unix.Cmsghdr
	value [24]byte
}

// set makes the zero message c choose the source address a, and returns the space that it takes.
func (c *sourceControl) set(a netip.Addr) int {
	size := unix.SizeofInet6Pktinfo
	if a.Is4() {
		c.Level = unix.SOL_IP
		c.Type = unix.IP_PKTINFO
		size = unix.SizeofInet4Pktinfo
		(*unix.Inet4Pktinfo)(unsafe.Pointer(&c.value)).Spec_dst = a.As4()
	} else {
		c.Level = unix.SOL_IPV6
		c.Type = unix.IPV6_PKTINFO
		(*unix.Inet6Pktinfo)(unsafe.Pointer(&c.value)).Addr = a.As16()
	}
	c.SetLen(unix.CmsgLen(size))
	return unix.CmsgSpace(size)
}

// envelope holds the address and the control messages that the header of one message points to.
type envelope struct {
	controls [3]control
	_        sourceControl // room for a last message, which directly follows the controls in use
	name     unix.RawSockaddrInet6
}

// A Datagram is one message for [DatagramWriter.Send].
type Datagram struct {
	From   netip.Addr // if it is zero, the kernel chooses the source address
	To     netip.AddrPort
	Pieces [][]byte // the payload is the concatenation of the pieces, none of which may be empty
	TOS    byte     // the DSCP and ECN fields of the IP header
	// HopLimit is the TTL or hop limit of the IP header. If it is 0, the kernel chooses.
	HopLimit byte
	// If Segment is not 0, the kernel divides the payload into datagrams of this many bytes (UDP_SEGMENT). The
	// last datagram may be shorter.
	Segment int
}

// DatagramWriter sends UDP datagrams. The zero value is ready for use by one goroutine. It allocates only when
// a call has more datagrams or pieces than any call before.
type DatagramWriter struct {
	headers   []mmsghdr
	envelopes []envelope
	vectors   []unix.Iovec
}

// Send passes the datagrams to the socket fd in their order, and returns how many the kernel accepted. The
// error is 0 unless the kernel refused the first datagram. list must not be empty.
func (w *DatagramWriter) Send(fd int, list []Datagram) (int, unix.Errno) {
	w.headers = w.headers[:0]
	w.envelopes = w.envelopes[:0]
	w.vectors = w.vectors[:0]
	for i := range list {
		w.headers = append(w.headers, mmsghdr{})
		w.envelopes = append(w.envelopes, envelope{})
		for _, p := range list[i].Pieces {
			v := unix.Iovec{Base: &p[0]}
			v.SetLen(len(p))
			w.vectors = append(w.vectors, v)
		}
	}
	// Take the addresses only now, because appending may have moved the slices.
	first := 0
	for i := range list {
		h := &w.headers[i].Msghdr
		h.Iov = &w.vectors[first]
		h.SetIovlen(len(list[i].Pieces))
		first += len(list[i].Pieces)
		w.envelopes[i].address(h, &list[i])
	}
	n, _, errno := unix.RawSyscall6(unix.SYS_SENDMMSG, uintptr(fd), uintptr(unsafe.Pointer(&w.headers[0])), uintptr(len(list)), unix.MSG_DONTWAIT, 0, 0)
	if errno != 0 {
		return 0, errno
	}
	return int(n), 0
}

// address fills e with the destination and options of d, and makes h point to them. An IPv6 socket accepts an
// IPv4 destination in its IPv4 form (udpv6_sendmsg in net/ipv6/udp.c).
func (e *envelope) address(h *unix.Msghdr, d *Datagram) {
	port := bits.ReverseBytes16(d.To.Port()) // picot runs only on little-endian CPUs
	level, kind := int32(unix.SOL_IPV6), int32(unix.IPV6_TCLASS)
	hops := int32(unix.IPV6_HOPLIMIT)
	if a := d.To.Addr(); a.Is4() {
		*(*unix.RawSockaddrInet4)(unsafe.Pointer(&e.name)) = unix.RawSockaddrInet4{Family: unix.AF_INET, Port: port, Addr: a.As4()}
		level, kind = unix.SOL_IP, unix.IP_TOS
		hops = unix.IP_TTL
	} else {
		e.name = unix.RawSockaddrInet6{Family: unix.AF_INET6, Port: port, Addr: a.As16()}
	}
	h.Name = (*byte)(unsafe.Pointer(&e.name))
	h.Namelen = unix.SizeofSockaddrInet6
	n := 0
	if d.TOS != 0 {
		binary.NativeEndian.PutUint32(e.controls[n].set(level, kind, 4), uint32(d.TOS))
		n++
	}
	if d.HopLimit != 0 {
		binary.NativeEndian.PutUint32(e.controls[n].set(level, hops, 4), uint32(d.HopLimit))
		n++
	}
	if d.Segment != 0 {
		binary.NativeEndian.PutUint16(e.controls[n].set(unix.SOL_UDP, unix.UDP_SEGMENT, 2), uint16(d.Segment))
		n++
	}
	h.Control = (*byte)(unsafe.Pointer(&e.controls))
	size := n * int(unsafe.Sizeof(control{}))
	if d.From.IsValid() {
		size += (*sourceControl)(unsafe.Add(unsafe.Pointer(e), size)).set(d.From)
	}
	h.SetControllen(size)
}

// maxDatagram is enough bytes for the payload of any UDP datagram, also if the kernel merged several.
const maxDatagram = 1 << 16

// DatagramReader receives UDP datagrams into buffers of its own. Only one goroutine may use it.
type DatagramReader struct {
	headers   []mmsghdr
	envelopes []envelope
	vectors   []unix.Iovec
	data      []byte
}

// NewDatagramReader returns a reader that receives at most n messages in one call.
func NewDatagramReader(n int) *DatagramReader {
	r := &DatagramReader{headers: make([]mmsghdr, n), envelopes: make([]envelope, n), vectors: make([]unix.Iovec, n), data: make([]byte, n*maxDatagram)}
	for i := range r.headers {
		r.vectors[i].Base = &r.data[i*maxDatagram]
		r.vectors[i].SetLen(maxDatagram)
		h := &r.headers[i]
		h.Iov = &r.vectors[i]
		h.Control = (*byte)(unsafe.Pointer(&r.envelopes[i].controls))
		h.SetIovlen(1)
	}
	return r
}

// Receive reads at most limit messages from the socket fd, and returns their number. They replace the messages of
// the previous call.
func (r *DatagramReader) Receive(fd, limit int) int {
	for i := range r.headers[:limit] {
		r.envelopes[i] = envelope{}
		r.headers[i].SetControllen(int(unsafe.Sizeof(r.envelopes[i].controls)))
	}
	n, _, errno := unix.RawSyscall6(unix.SYS_RECVMMSG, uintptr(fd), uintptr(unsafe.Pointer(&r.headers[0])), uintptr(limit), unix.MSG_DONTWAIT, 0, 0)
	if errno != 0 {
		return 0
	}
	return int(n)
}

// Message returns message i of the last Receive. The payload consists of datagrams of segment bytes each,
// except that the last may be shorter (UDP_GRO). tos is 0 unless the socket has the option IP_RECVTOS or
// IPV6_RECVTCLASS.
func (r *DatagramReader) Message(i int) (payload []byte, segment int, tos byte) {
	payload = r.data[i*maxDatagram:][:r.headers[i].n]
	segment = len(payload)
	for j := range r.envelopes[i].controls {
		switch c := &r.envelopes[i].controls[j]; {
		case c.Level == unix.SOL_UDP && c.Type == unix.UDP_GRO:
			segment = int(binary.NativeEndian.Uint32(c.value[:]))
		case c.Level == unix.SOL_IP && c.Type == unix.IP_TOS:
			tos = c.value[0]
		case c.Level == unix.SOL_IPV6 && c.Type == unix.IPV6_TCLASS:
			tos = byte(binary.NativeEndian.Uint32(c.value[:]))
		}
	}
	return payload, segment, tos
}

// SocketDrops returns the number of messages that the kernel dropped at the socket fd, usually because the
// receive buffer was full.
func SocketDrops(fd int) (uint64, error) {
	var info [unix.SK_MEMINFO_DROPS + 1]uint32
	err := getsockopt(fd, unix.SOL_SOCKET, unix.SO_MEMINFO, &info)
	return uint64(info[unix.SK_MEMINFO_DROPS]), err
}

// SocketBacklog returns the bytes of kernel memory that the packets in the receive queue of the socket fd occupy,
// or 0 after an error. It does not allocate.
func SocketBacklog(fd int) int {
	var info [unix.SK_MEMINFO_RMEM_ALLOC + 1]uint32
	size := uint32(unsafe.Sizeof(info))
	_, _, _ = unix.RawSyscall6(unix.SYS_GETSOCKOPT, uintptr(fd), unix.SOL_SOCKET, unix.SO_MEMINFO, uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&size)), 0)
	return int(info[unix.SK_MEMINFO_RMEM_ALLOC])
}
