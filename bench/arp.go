// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// The pods send ARP requests in bursts. Even with ten pods, each stays below picot's limit for answers.
const (
	arpBurst = 10
	arpPause = 5 * time.Millisecond
)

// arpComparisons returns the rows of the benchmark "arp", which measures the cost of a request as a network grows.
//
// The pods ask in turn, each for one other pod, in bursts of ten requests with pauses of 5 ms. A run fails if answers
// are missing, or if the pods get a frame too many.
func arpComparisons() (rows []comparison) {
	for _, size := range []int{10, 50, 250} {
		by := func(driver string) trial { return trial{arpRequests, connection{driver: driver, size: size}} }
		rows = append(rows, comparison{by(afXDP), by(bridge)}, comparison{by(afXDP), by(answeringBridge)})
	}
	return rows
}

// createAnsweringBridge creates a bridge that answers ARP requests from static entries, and does not flood them.
func (p *podPair) createAnsweringBridge(ctx context.Context) error {
	if err := p.createBridges(ctx); err != nil {
		return err
	}
	h := p.nodes[0].host.Netlink()
	for i := range p.pods {
		port, err := h.LinkByName(portName(i))
		if err == nil {
			// The bridge answers only for a MAC in its FDB, where a learned entry would expire.
			mac := portMAC(i)
			fdb := &netlink.Neigh{LinkIndex: port.Attrs().Index, Family: unix.AF_BRIDGE, Flags: netlink.NTF_MASTER, State: netlink.NUD_NOARP, HardwareAddr: mac[:]}
			err = errors.Join(h.LinkSetBrProxyArpWiFi(port, true), h.NeighSet(fdb), h.NeighSet(staticNeighbour(port.Attrs().MasterIndex, i)))
		}
		if err != nil {
			return fmt.Errorf("make the bridge answer for %s: %w", portName(i), err)
		}
	}
	return nil
}

// staticNeighbour returns a device's permanent ARP entry for the i-th pod.
func staticNeighbour(ifindex, i int) *netlink.Neigh {
	mac := portMAC(i)
	return &netlink.Neigh{LinkIndex: ifindex, State: netlink.NUD_PERMANENT, IP: portAddr(i).Addr().AsSlice(), HardwareAddr: mac[:]}
}

// arpRequest returns the i-th pod's broadcast request for the address of its partner.
func arpRequest(i int) []byte {
	mac := portMAC(i)
	b := make([]byte, frameSize)
	copy(b, []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff})
	copy(b[6:], mac[:])
	copy(b[12:], []byte{8, 6, 0, 1, 8, 0, 6, 4, 0, 1})
	copy(b[22:], mac[:])
	copy(b[28:], portAddr(i).Addr().AsSlice())
	copy(b[38:], portAddr(partner(i)).Addr().AsSlice())
	return b
}

// ask lets the pods send ARP requests in turn for d. The result's value is the CPU time of one request in
// microseconds. A bridge and the receiving pods' kernels work in the sender's system call, or else in ksoftirqd.
func (p *podPair) ask(ctx context.Context, d time.Duration) (result, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	before, err := p.delivered()
	cpu := -p.forwardingTime()
	requests := 0
	for began := time.Now(); err == nil && (requests == 0 || time.Since(began) < d); {
		start := clockTime(unix.CLOCK_THREAD_CPUTIME_ID)
		for range arpBurst {
			i := requests % len(p.pods)
			err = errors.Join(err, unix.Send(p.sockets[i], arpRequest(i), 0))
			requests++
		}
		cpu += clockTime(unix.CLOCK_THREAD_CPUTIME_ID) - start
		err = errors.Join(err, sleep(ctx, arpPause))
	}
	if err != nil {
		return result{}, fmt.Errorf("send ARP requests: %w", err)
	}
	want := uint64(requests)
	if p.driver == bridge {
		want *= uint64(len(p.pods)) // All other pods get the request, and the sender gets the answer.
	}
	after, err := p.waitForCount(ctx, before+want, p.delivered)
	if err != nil {
		return result{}, fmt.Errorf("wait for the answers to %d ARP requests: %w", requests, err)
	}
	if after-before > want {
		return result{}, fmt.Errorf("%w: the pods got %d frames for %d ARP requests, want %d", errWrongPath, after-before, requests, want)
	}
	cpu += p.forwardingTime()
	return result{value: 1e6 * cpu.Seconds() / float64(requests), frames: float64(after-before) / float64(requests)}, nil
}
