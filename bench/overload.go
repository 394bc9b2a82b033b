// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"picot.dev/picot/bench/gen"
)

// stackWork is the time that the sink spends on each frame. It simulates the network stack of the receiving
// pod, which runs on the forwarder's CPU. Without it, one source CPU could not send three times as much as
// the forwarder delivers.
const stackWork = 3 * time.Microsecond

// benchOverload measures picot's delivered rate at three times its peak load.
func benchOverload(ctx context.Context, s *session) (err error) {
	frames, err := load64()
	if err != nil {
		return err
	}
	l, err := s.buildAny("picot", frames, gen.SinkOptions{Stamp: frames.Stamp, Work: stackWork}, false, picotLocal(s.pins))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.close()) }()
	s.setup("overload: as veth, but the sink takes %v for a frame; load comes in bursts of a millisecond", stackWork)
	var peaks, beyond, factors []float64
	for range s.Pairs {
		run := func(rate float64) (x sample) {
			if err == nil {
				x, err = l.run(ctx, gen.Load{Duration: s.Duration, Rate: rate})
			}
			return x
		}
		limit := 1 / stackWork.Seconds()
		peak := max(run(0.6*limit).perSecond(), run(0.8*limit).perSecond(), run(limit).perSecond())
		x := run(3 * peak)
		if err != nil {
			return err
		}
		peaks = append(peaks, peak)
		beyond = append(beyond, x.perSecond())
		factors = append(factors, float64(x.offered)/x.elapsed.Seconds()/peak)
	}
	r := compared("overload", "rate at 3 x the peak load / peak", "delivered/s", beyond, peaks)
	factor := spreadOf(factors).Median
	r.Note = fmt.Sprintf("%.1f x offered", factor)
	if factor < 2.9 {
		r.Invalid = "the source did not reach three times the peak load"
	}
	s.add(r)
	return nil
}
