// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"sync"
	"time"
)

// This file extends a podPair by a second pair, the pods 2 and 3. They are on the same nodes as the pods 0 and 1,
// and only ping each other while those run bulk TCP.

// neighbourComparisons returns the rows of the benchmark "neighbours".
func neighbourComparisons() []comparison {
	xdp := connection{driver: afXDP, neighbours: true}
	sealedXDP := connection{driver: afXDP, transport: byUDP, neighbours: true}
	packet := connection{driver: afPacket, neighbours: true}
	return []comparison{
		against(otherPods, xdp), againstOVS(otherPods, xdp), against(otherPods, sealedXDP), against(busyPods, xdp),
		against(otherPods, packet), against(busyPods, packet),
	}
}

// pingBesideStreams runs four TCP streams between the first two pods for d, while both pairs of pods ping.
func (p *podPair) pingBesideStreams(ctx context.Context, d time.Duration) (result, error) {
	// Only the pings between these margins count, so that each of them meets streams at their full rate.
	const afterStart, beforeEnd = 200 * time.Millisecond, 50 * time.Millisecond
	var (
		wg       sync.WaitGroup
		replies  [2][]byte
		pingErrs [2]error
		began    time.Time
	)
	running, stop := context.WithCancel(ctx)
	for i := range replies {
		// The intervals differ, so that one pair's request does not always follow the other's.
		interval := pingInterval + time.Duration(i)*pingInterval/4
		ping := p.pod(2*i).command(running, "ping", "-nD", "-i", fmt.Sprint(interval.Seconds()), portAddr(2*i+1).Addr().String())
		wg.Go(func() { replies[i], pingErrs[i] = ping.Output() })
	}
	before := p.receivedBytes()
	wg.Go(func() {
		// Pings and iperf3's control connection send far less than this.
		for p.receivedBytes() < before+1<<18 && running.Err() == nil {
			time.Sleep(5 * time.Millisecond)
		}
		began = time.Now()
	})
	r, err := p.iperf(ctx, d, "--parallel", "4")
	stop()
	wg.Wait()
	if err != nil {
		return r, err
	}
	r.pings = map[traffic][]float64{}
	for i, t := range []traffic{busyPods, otherPods} {
		r.pings[t] = roundTrips(string(replies[i]), began.Add(afterStart), began.Add(d-beforeEnd))
		if len(r.pings[t]) == 0 {
			return r, fmt.Errorf("%s: %w", t, errors.Join(errNothingArrived, pingErrs[i]))
		}
	}
	return r, nil
}

// receivedBytes returns the number of bytes that the second pod has received, or 0 if that is not known.
func (p *podPair) receivedBytes() uint64 {
	l, err := p.pods[1].Netlink().LinkByName(portName(1))
	if err != nil {
		return 0
	}
	return l.Attrs().Statistics.RxBytes
}

var pingReply = regexp.MustCompile(`\[([0-9.]+)\] .* icmp_seq=([0-9]+) .* time=([0-9.]+) ms`)

// lostPing is the round-trip time in microseconds with which a request without a reply counts.
const lostPing = 1e6

// roundTrips reads the output of ping -D, and returns the round-trip times in microseconds of the requests that
// were sent between from and to. A lost request counts if the request before it was sent in that time.
func roundTrips(output string, from, to time.Time) (times []float64) {
	next, counts := 0.0, false
	for _, match := range pingReply.FindAllStringSubmatch(output, -1) {
		field := func(i int) float64 {
			x, _ := strconv.ParseFloat(match[i], 64) // The pattern admits only numbers.
			return x
		}
		for ; counts && next < field(2); next++ {
			times = append(times, lostPing)
		}
		took := 1e3 * field(3)
		sent := time.UnixMicro(int64(1e6*field(1) - took))
		next, counts = field(2)+1, sent.After(from) && sent.Before(to)
		if counts {
			times = append(times, took)
		}
	}
	return times
}

// neighbourRow returns the row that compares the median round-trip times. Its note has the 99th percentile of all
// runs together, and the rate of the streams.
func neighbourRow(benchmark string, c comparison, ours, peer []result) Row {
	var (
		medians         [2][]float64
		p99, lost, bulk [2]float64
	)
	for i, results := range [][]result{ours, peer} {
		var all []float64
		for _, r := range results {
			medians[i] = append(medians[i], quantile(r.pings[c.ours.traffic], 0.5))
			all = append(all, r.pings[c.ours.traffic]...)
		}
		for _, took := range all {
			if took == lostPing {
				lost[i] += 100 / float64(len(all))
			}
		}
		p99[i] = quantile(all, 0.99)
		bulk[i] = quantile(collect(results, func(r result) float64 { return r.value }), 0.5)
	}
	r := compared(benchmark, c.name(), c.ours.unit(), medians[0], medians[1])
	r.AgainstPrevious = c.peer.previous
	r.Note = fmt.Sprintf("p99 %s / %s; beside %.2f / %.2f Gbit/s", number(p99[0]), number(p99[1]), bulk[0], bulk[1])
	if lost != [2]float64{} {
		r.Note += fmt.Sprintf("; %.1f / %.1f %% lost, counted as 1 s", lost[0], lost[1])
	}
	return r
}
