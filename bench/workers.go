// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/kernel/cpus"
	"picot.dev/picot/bench/gen"
)

// In the benchmark "workers", the pods return each frame to its sender, so a fixed number of frames circulates. They do
// that within the worker's system call. No generator needs a CPU, so there can be a worker for each CPU.

const (
	loopPods   = 8  // or two for each worker, if that is more
	loopFrames = 63 // for each pod; they divide evenly among seven others, and overflow no ring
	// loopRounds multiplies the number of pairs, because the medians of five runs differ by up to 39 %.
	loopRounds = 3
	loopWarmUp = 100 * time.Millisecond
)

// workerNumbers returns the powers of two below the number of CPUs, and that number.
func workerNumbers(cpuCount int) (numbers []int) {
	highest := min(cpuCount, cpus.MaxWorkers)
	for n := 1; n < highest; n *= 2 {
		numbers = append(numbers, n)
	}
	return append(numbers, highest)
}

// workerComparisons returns the rows of the benchmark "workers". For numbers, see Config.Workers.
//
// For each pod, 63 frames circulate. Single runs differ much, so the rows take three times --pairs, with half of
// --duration.
func workerComparisons(numbers []int) (rows []comparison) {
	if len(numbers) == 0 {
		numbers = workerNumbers(max(2, runtime.NumCPU()))
	}
	for _, t := range []traffic{loopAmongAll, loopInPairs} {
		for _, n := range numbers {
			by := func(driver string, workers int) trial {
				return trial{t, connection{driver: driver, workers: workers, size: loopSize(n)}}
			}
			if n > 1 {
				rows = append(rows, comparison{by(afXDP, n), by(afXDP, 1)})
			}
			rows = append(rows, comparison{by(afXDP, n), by(ovsXDP, n)})
		}
	}
	return rows
}

// loopSize returns the number of pods in the rows for a number of workers.
func loopSize(workers int) int { return max(loopPods, 2*workers) }

// workerRates returns the rows of the benchmark "workers" for Config.RatesOnly. They have no peer, unless previous is
// true: then each compares with the previous build.
func workerRates(numbers []int, previous bool) (rows []comparison) {
	for _, n := range numbers {
		t := trial{loopAmongAll, connection{driver: afXDP, workers: n, size: loopSize(n)}}
		c := comparison{ours: t, peer: t}
		c.peer.previous = previous
		if !slices.Contains(rows, c) {
			rows = append(rows, c)
		}
	}
	return rows
}

// attachMirror makes each pod return the frames that it gets. A bridge sends them back, because a redirect by tc would
// skip generic XDP at the node's end, and thereby AF_XDP.
func (p *podPair) attachMirror() (err error) {
	p.mirror, err = gen.NewMirror()
	if err != nil {
		return err
	}
	for i, pod := range p.pods {
		err := script(pod, `ip link add br0 up type bridge mcast_snooping 0
			ip link set %s master br0
			ip link set %[1]s type bridge_slave hairpin on learning off`, portName(i))
		if err == nil {
			err = pod.Do(func() error { return p.mirror.Attach(portName(i)) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// fillLoop sends the frames that will circulate. Each is a flow of its own.
func (p *podPair) fillLoop(t traffic) error {
	for flow := range loopFrames {
		for from, socket := range p.sockets {
			to := partner(from)
			if t == loopAmongAll {
				to = (from + 1 + flow%(p.size-1)) % p.size
			}
			source := netip.AddrPortFrom(portAddr(from).Addr(), uint16(1024+flow))
			o, err := gen.UDP{SrcMAC: portMAC(from), DstMAC: portMAC(to), Src: source, Dst: portAddr(to), Size: frameSize}.Options()
			if err == nil {
				err = unix.Send(socket, o.Frame, 0)
			}
			if err != nil {
				return fmt.Errorf("send a frame from pod %d: %w", from, err)
			}
		}
	}
	return nil
}

// circulate lets frames circulate for d. The result's value is the number of frames per second that the pods get.
// It fails unless the pods can collect all frames afterwards, because the rate depends on their number.
func (p *podPair) circulate(ctx context.Context, t traffic, d time.Duration) (result, error) {
	if err := errors.Join(p.mirror.Start(), p.fillLoop(t), sleep(ctx, loopWarmUp)); err != nil {
		return result{}, err
	}
	// The time includes both readings, so that a delay of this thread cannot raise the rate.
	began := time.Now()
	before, err := p.delivered()
	err = errors.Join(err, sleep(ctx, d))
	// On a busy machine the forwarder may not have run yet.
	after, countErr := p.waitForCount(ctx, before+1, p.delivered)
	rate := float64(after-before) / time.Since(began).Seconds()
	if err := errors.Join(err, countErr, p.mirror.Stop()); err != nil {
		return result{}, fmt.Errorf("count the frames in the loop: %w", err)
	}
	sent := uint64(p.size * loopFrames)
	collected, err := p.waitForCount(ctx, sent, p.mirror.Collected)
	if collected > sent {
		err = fmt.Errorf("%d are duplicates", collected-sent)
	}
	if err != nil {
		return result{}, fmt.Errorf("collect the %d frames of the loop: %w", sent, err)
	}
	return result{value: rate}, nil
}
