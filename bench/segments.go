// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// This file sends UDP with segmentation offload, as QUIC libraries do. The iperf3 of Debian 12 cannot do that.

const (
	quicSegment      = 1200 // the payload of a datagram of segmentedUDP in bytes
	smallSegment     = 200  // the same for smallSegments
	segmentsPerWrite = 32
	segmentsPort     = 4433
	segmentsBuffer   = 4 << 20 // the size of the receive buffer
	segmentsWarmUp   = 50 * time.Millisecond
)

// segments sends datagrams with size bytes of payload from the first pod, as fast as it can. The result's value is the
// rate at the receiver in Gbit/s.
func (p *podPair) segments(ctx context.Context, d time.Duration, size int) (r result, err error) {
	sender, err := startRole(ctx, p.pod(0), roleSendSegments, strconv.Itoa(size))
	if err != nil {
		return r, err
	}
	defer kill(sender)
	receiver, err := roleCommand(ctx, p.pod(1), roleCountSegments, d.String())
	if err != nil {
		return r, err
	}
	out, err := receiver.Output()
	if err == nil {
		_, err = fmt.Sscan(string(out), &r.value)
	}
	if err != nil {
		return r, fmt.Errorf("count the datagrams: %w", errors.Join(err, errNothingArrived))
	}
	return r, nil
}

// sendSegments sends datagrams with size bytes of payload to the second pod, until the process is killed.
func sendSegments(size int) error {
	conn, err := listenUDP(socketOption{unix.SOL_UDP, unix.UDP_SEGMENT, size})
	if err != nil {
		return err
	}
	defer conn.Close()
	to := netip.AddrPortFrom(portAddr(1).Addr(), segmentsPort)
	payload := make([]byte, segmentsPerWrite*size)
	for err == nil {
		_, err = conn.WriteToUDPAddrPort(payload, to)
	}
	return err
}

// countSegments waits for datagrams, receives them for d, and prints their rate in Gbit/s.
func countSegments(out io.Writer, d time.Duration) error {
	conn, err := listenUDP(socketOption{unix.SOL_UDP, unix.UDP_GRO, 1}, socketOption{unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, segmentsBuffer})
	if err != nil {
		return err
	}
	defer conn.Close()
	buffer := make([]byte, 1<<16)
	var rate float64
	// The first span ends with the first datagram, and only the last span counts.
	for _, span := range []time.Duration{0, segmentsWarmUp, d} {
		began := time.Now()
		bytes := 0
		for bytes == 0 || time.Since(began) < span {
			n, err := conn.Read(buffer)
			if err != nil {
				return err
			}
			bytes += n
		}
		rate = float64(bytes) * 8 / 1e9 / time.Since(began).Seconds()
	}
	_, err = fmt.Fprintln(out, rate)
	return err
}

// socketOption holds the arguments of setsockopt(2).
type socketOption struct{ level, name, value int }

// listenUDP opens a socket on segmentsPort.
func listenUDP(options ...socketOption) (*net.UDPConn, error) {
	conn, err := net.ListenUDP("udp4", &net.UDPAddr{Port: segmentsPort})
	if err != nil {
		return nil, err
	}
	var optionErr error
	raw, err := conn.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) {
			for _, o := range options {
				optionErr = errors.Join(optionErr, unix.SetsockoptInt(int(fd), o.level, o.name, o.value))
			}
		})
	}
	if err != nil || optionErr != nil {
		return nil, fmt.Errorf("set the UDP socket's options: %w", errors.Join(err, optionErr, conn.Close()))
	}
	return conn, nil
}
