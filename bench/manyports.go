// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"picot.dev/picot/bench/gen"
)

// benchManyPorts compares the agent's CPU time per frame in two cases: many ports each send one frame per
// millisecond, or one port sends the same total.
func benchManyPorts(ctx context.Context, s *session) (err error) {
	ports := s.idlePorts
	a, err := startLiveAgent(ctx, s, ports+1, "--max-ports", fmt.Sprint(ports+1))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, a.close()) }()
	f := &fanIn{agent: a.PID(), lost: map[int]int{}}
	defer func() { err = errors.Join(err, f.close()) }()
	for i := range ports {
		if err := addSource(&f.stream, a, i, ports, gen.NewRing); err != nil {
			return err
		}
	}
	if err := f.addSink(a, ports); err != nil {
		return err
	}
	s.setup("manyports: %d frames each millisecond to one port, from as many ports or from one; CPU time of the agent", ports)
	var costs, rates [2][]float64
	for range s.Pairs {
		for i, from := range []int{ports, 1} {
			cost, rate, err := f.run(ctx, from, s.Duration)
			if err != nil {
				return err
			}
			costs[i] = append(costs[i], cost)
			rates[i] = append(rates[i], rate)
		}
	}
	r := compared("manyports", "CPU time per frame, many ports / one port", "ns/frame", costs[0], costs[1])
	r.Note = fmt.Sprintf("%.0f and %.0f frames/s arrived; %d and %d frames lost", spreadOf(rates[0]).Median, spreadOf(rates[1]).Median, f.lost[ports], f.lost[1])
	s.add(r)
	return nil
}

// fanIn is a group of ports that all send frames to one further port.
type fanIn struct {
	stream
	agent int
	lost  map[int]int // the number of lost frames, keyed by the number of sending ports
}

// run sends frames from the given number of ports for the duration d, or longer if no frame has arrived by
// then. It returns the agent's CPU time per delivered frame in nanoseconds, and the delivered frames per
// second.
func (f *fanIn) run(ctx context.Context, ports int, d time.Duration) (cost, rate float64, err error) {
	before, err := f.sinks[0].Counts()
	cpuBefore, cpuErr := cpuOf(f.agent)
	err = errors.Join(err, cpuErr)
	began, after := time.Now(), before
	for due := began; err == nil && (time.Since(began) < d || after.Frames == before.Frames); {
		for _, source := range f.sources[:ports] {
			if _, err := source.Run(ctx, gen.Load{Count: uint64(len(f.sources) / ports)}); err != nil {
				return 0, 0, err
			}
		}
		f.lost[ports] += len(f.sources)
		due = due.Add(time.Millisecond)
		time.Sleep(time.Until(due))
		after, err = f.sinks[0].Counts()
		if ctx.Err() != nil || time.Since(began) > d+time.Minute {
			return 0, 0, cmp.Or(ctx.Err(), errNothingArrived)
		}
	}
	cpu, cpuErr := cpuOf(f.agent)
	frames := float64(after.Frames - before.Frames)
	rate = frames / time.Since(began).Seconds()
	time.Sleep(20 * time.Millisecond) // Wait for the frames that are still in flight.
	end, endErr := f.sinks[0].Counts()
	f.lost[ports] -= int(end.Frames - before.Frames)
	return float64(cpu-cpuBefore) / frames, rate, errors.Join(err, cpuErr, endErr)
}
