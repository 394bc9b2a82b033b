// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// The test pods share their CPUs with picot and must use little CPU time. So they send and receive many
// packets at a time, once per millisecond, and their sockets bypass Go's network poller, which would wake a
// thread for each packet.
const (
	streamPort = 9
	// numberLen is the length of a packet's payload, which is the packet's sequence number.
	numberLen = 8
	// segments is the maximum number of packets that one system call sends (the kernel's UDP_MAX_SEGMENTS).
	segments = 64
	tick     = time.Millisecond
)

// inputEnded returns a function that reports whether the standard input has ended. Until then, another goroutine calls
// onLine for each line.
func inputEnded(onLine func()) func() bool {
	var ended atomic.Bool
	go func() {
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			onLine()
		}
		ended.Store(true)
	}()
	return ended.Load
}

// stream sends numbered UDP packets to an IPv4 address, at the given rate per second, until the standard
// input ends.
func stream(address, rate string) error {
	perSecond, err := strconv.Atoi(rate)
	if err != nil {
		return err
	}
	ip, err := netip.ParseAddr(address)
	if err != nil || !ip.Is4() {
		return fmt.Errorf("%q is not an IPv4 address", address)
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	if err != nil {
		return err
	}
	if err := unix.SetsockoptInt(fd, unix.SOL_UDP, unix.UDP_SEGMENT, numberLen); err != nil {
		return err
	}
	sent, began := 0, time.Now()
	for ended := inputEnded(func() {}); !ended(); time.Sleep(tick) {
		// If the sender has fallen behind, it sends at most 5 ms worth of packets at once. A larger burst
		// could overflow rings and socket buffers, and cause losses that the test is not about.
		due := min(int(time.Since(began).Seconds()*float64(perSecond)), sent+perSecond/200+1)
		for sent < due {
			var numbers []byte
			for end := min(due, sent+segments); sent < end; sent++ {
				numbers = binary.BigEndian.AppendUint64(numbers, uint64(sent))
			}
			if err := unix.Sendto(fd, numbers, 0, &unix.SockaddrInet4{Addr: ip.As4(), Port: streamPort}); err != nil {
				return err
			}
		}
	}
	fmt.Println(sent, int(float64(sent)/time.Since(began).Seconds()))
	return nil
}

// count receives the packets of "peer stream", and prints the numbers of distinct and of duplicate packets.
func count() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return err
	}
	err = errors.Join(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, socketBuffer), unix.Bind(fd, &unix.SockaddrInet4{Port: streamPort}))
	if err != nil {
		return err
	}
	fmt.Println("listening")
	var seen []bool
	var once, twice atomic.Int64
	b := make([]byte, numberLen)
	ended := inputEnded(func() { fmt.Println(once.Load()) })
	last := time.Now()
	for {
		if _, err := unix.Read(fd, b); err != nil {
			if ended() && time.Since(last) > 2*time.Second {
				break
			}
			time.Sleep(tick)
			continue
		}
		number := binary.BigEndian.Uint64(b)
		for uint64(len(seen)) <= number {
			seen = append(seen, false)
		}
		if seen[number] {
			twice.Add(1)
		} else {
			once.Add(1)
		}
		seen[number] = true
		last = time.Now()
	}
	fmt.Println(once.Load(), twice.Load())
	return nil
}
