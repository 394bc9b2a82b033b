// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/sys/unix"
)

// This file extends a podPair to connection.size pods on one node, for the benchmarks "arp" and "workers". No program
// runs in these pods: the benchmark sends their frames, and counts those that they get.

// partner returns the other pod of the i-th pod's pair.
func partner(i int) int { return i ^ 1 }

// openSenders opens a packet socket in each pod. It also adds a permanent ARP entry for the pod's partner, so that the
// pod's kernel sends no requests, and the pods do not fill the machine's neighbour table.
func (p *podPair) openSenders() error {
	for i, pod := range p.pods[:p.size] {
		err := pod.Do(func() error {
			device, err := pod.Index(portName(i))
			if err != nil {
				return err
			}
			fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
			if err != nil {
				return err
			}
			p.sockets = append(p.sockets, fd)
			return errors.Join(unix.Bind(fd, &unix.SockaddrLinklayer{Ifindex: device}), pod.Netlink().NeighSet(staticNeighbour(device, partner(i))))
		})
		if err != nil {
			return fmt.Errorf("prepare pod %d to send: %w", i, err)
		}
	}
	return nil
}

// delivered returns the number of frames that the node has sent to all of its pods.
func (p *podPair) delivered() (frames uint64, err error) {
	links, err := p.nodes[0].host.Netlink().LinkList()
	for _, l := range links {
		if strings.HasPrefix(l.Attrs().Name, "v") {
			frames += l.Attrs().Statistics.TxPackets
		}
	}
	return frames, err
}

var errFramesLost = errors.New("frames were lost")

// waitForCount waits until a counter of frames is at least want, and returns its value.
func (p *podPair) waitForCount(ctx context.Context, want uint64, count func() (uint64, error)) (got uint64, err error) {
	timeout := waitFor(p.lostAfter, func() bool {
		got, err = count()
		err = errors.Join(err, ctx.Err())
		return err != nil || got >= want
	})
	if timeout != nil {
		return got, fmt.Errorf("%d %w", want-got, errFramesLost)
	}
	return got, err
}
