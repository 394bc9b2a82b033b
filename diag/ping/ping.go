// SPDX-License-Identifier: Apache-2.0

// Package ping sends ICMP echo requests and counts the replies, for the connectivity test and the demo. It uses an
// ICMP datagram socket, which needs only the sysctl net.ipv4.ping_group_range.
//
// Any goroutine may call Run. Run opens its socket on the calling goroutine, so it works inside another network
// namespace too.
package ping

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/packet"
)

// echoHeaderLen is the length of an echo message without its data (RFC 792, RFC 4443 section 4).
const echoHeaderLen = 8

// Target is one destination of echo requests.
type Target struct {
	Addr netip.Addr
	// Size is the length of each request's IP packet, which is never fragmented. A size that is too small for
	// the headers and Options.Pattern is raised, so 0 selects the shortest possible packet.
	Size int
}

// Options apply to all targets of one call of Run.
type Options struct {
	Count    int           // the number of echo requests to each target; must not exceed 65536
	Interval time.Duration // the time between two echo requests to the same target
	Wait     time.Duration // the extra time, in addition to Interval, that Run waits for replies after the last request
	Pattern  []byte        // the bytes that are repeated to fill the data of each echo request
}

// Result is the outcome for one target.
type Result struct {
	Answered   int           // the number of echo requests that got a reply
	Duplicates int           // the number of extra replies to echo requests that had already been answered
	RTT        time.Duration // the shortest round-trip time of all replies from the target
	SendErr    error         // the most recent error from sending an echo request to the target, or nil
}

func newSession(o Options, targets []Target) *session {
	return &session{
		Options: o, targets: targets, results: make([]Result, len(targets)), pending: len(targets),
		sent: map[request]time.Time{}, buffer: make([]byte, 1<<16),
	}
}

// Run pings all targets at once, and returns a Result for each, in the same order. The targets must
// have the same address family. Run returns as soon as all targets are done. The error is that of
// the socket or of ctx; lost requests are not an error.
func Run(ctx context.Context, o Options, targets ...Target) ([]Result, error) {
	s := newSession(o, targets)
	if len(targets) == 0 {
		return nil, nil
	}
	if err := s.open(); err != nil {
		return s.results, fmt.Errorf("open an ICMP socket: %w", err)
	}
	defer s.conn.Close()
	defer context.AfterFunc(ctx, func() { _ = s.conn.Close() })()
	var err error
	for sequence := 0; sequence < o.Count && s.pending > 0 && err == nil; sequence++ {
		s.send(uint16(sequence))
		err = s.receive(o.Interval)
	}
	if err == nil {
		err = s.receive(o.Wait)
	}
	if ctx.Err() != nil {
		err = ctx.Err()
	}
	return s.results, err
}

// session is the state of one call of Run.
type session struct {
	Options
	targets []Target
	results []Result
	pending int // the number of ping targets that have not yet answered all requests

	conn                   net.PacketConn
	ipHeaderLen            int
	requestType, replyType byte
	sent                   map[request]time.Time // the time at which each echo request was sent; reset to zero when its reply arrives
	buffer                 []byte
}

type request struct {
	target   int
	sequence uint16
}

func (s *session) open() error {
	// The socket option IP_PMTUDISC_PROBE makes the kernel ignore its cached path MTU, so that large echo
	// requests test the real path.
	family, protocol := unix.AF_INET6, unix.IPPROTO_ICMPV6
	options := [][3]int{{unix.IPPROTO_IPV6, unix.IPV6_MTU_DISCOVER, unix.IPV6_PMTUDISC_PROBE}, {unix.IPPROTO_IPV6, unix.IPV6_DONTFRAG, 1}}
	s.ipHeaderLen = packet.IPv6Len
	s.requestType = packet.ICMPv6Echo
	s.replyType = packet.ICMPv6EchoReply
	if s.targets[0].Addr.Is4() {
		family, protocol = unix.AF_INET, unix.IPPROTO_ICMP
		options = [][3]int{{unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_PROBE}}
		s.ipHeaderLen = packet.IPv4MinLen
		s.requestType = packet.ICMPv4Echo
		s.replyType = packet.ICMPv4EchoReply
	}
	fd, err := unix.Socket(family, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, protocol)
	if err != nil {
		return err
	}
	file := os.NewFile(uintptr(fd), "icmp")
	defer file.Close()
	for _, o := range options {
		if err := unix.SetsockoptInt(fd, o[0], o[1], o[2]); err != nil {
			return err
		}
	}
	s.conn, err = net.FilePacketConn(file)
	return err
}

// messageLen returns the length of the ICMP messages to and from a target.
func (s *session) messageLen(t Target) int {
	return max(t.Size-s.ipHeaderLen, echoHeaderLen+len(s.Pattern))
}

// send sends one echo request to each target. The kernel computes the checksums.
func (s *session) send(sequence uint16) {
	for i, t := range s.targets {
		message := make([]byte, s.messageLen(t))
		message[0] = s.requestType
		binary.BigEndian.PutUint16(message[6:], sequence)
		for data := message[echoHeaderLen:]; len(data) > 0 && len(s.Pattern) > 0; {
			data = data[copy(data, s.Pattern):]
		}
		s.sent[request{i, sequence}] = time.Now()
		if _, err := s.conn.WriteTo(message, &net.UDPAddr{IP: t.Addr.AsSlice()}); err != nil {
			s.results[i].SendErr = err
		}
	}
}

// receive counts echo replies for the given time, or until all targets have answered all requests.
func (s *session) receive(limit time.Duration) error {
	// Setting the deadline fails only on a closed socket. Ignore that error, because ReadFrom reports it too.
	_ = s.conn.SetReadDeadline(time.Now().Add(limit))
	for s.pending > 0 {
		n, from, err := s.conn.ReadFrom(s.buffer)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return s.receiveQueued()
		}
		if err != nil {
			return err
		}
		if sender, ok := from.(*net.UDPAddr); ok {
			s.count(s.buffer[:n], sender.AddrPort().Addr().Unmap().WithZone(""))
		}
	}
	return nil
}

// receiveQueued counts the replies that wait in the socket. If this process had no CPU until its deadline, they came
// in time, but ReadFrom no longer returns them.
func (s *session) receiveQueued() error {
	raw, err := s.conn.(syscall.Conn).SyscallConn()
	if err != nil {
		return err
	}
	return raw.Control(func(fd uintptr) {
		for s.pending > 0 {
			n, from, err := unix.Recvfrom(int(fd), s.buffer, unix.MSG_DONTWAIT)
			if err != nil {
				return
			}
			switch sender := from.(type) {
			case *unix.SockaddrInet4:
				s.count(s.buffer[:n], netip.AddrFrom4(sender.Addr))
			case *unix.SockaddrInet6:
				s.count(s.buffer[:n], netip.AddrFrom16(sender.Addr).Unmap())
			}
		}
	})
}

// count records a message if it is the reply to one of the session's requests.
func (s *session) count(message []byte, from netip.Addr) {
	// The kernel sets the ICMP identifier, and delivers only the replies that carry it.
	if len(message) < echoHeaderLen || message[0] != s.replyType {
		return
	}
	for i, t := range s.targets {
		if t.Addr != from || len(message) != s.messageLen(t) {
			continue
		}
		key := request{i, binary.BigEndian.Uint16(message[6:])}
		r := &s.results[i]
		switch sent, ok := s.sent[key]; {
		case !ok:
		case sent.IsZero():
			r.Duplicates++
		default:
			s.sent[key] = time.Time{}
			if took := time.Since(sent); r.Answered == 0 || took < r.RTT {
				r.RTT = took
			}
			r.Answered++
			if r.Answered == s.Count {
				s.pending--
			}
		}
	}
}
