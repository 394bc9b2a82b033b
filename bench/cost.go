// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"

	"picot.dev/picot/bench/gen"
)

// costRate is the load of the CPU cost benchmark, in frames per second. It is far below the limit of every
// forwarder, so that all frames are delivered and the CPUs are idle part of the time.
const costRate = 100_000

// benchCost compares forwarders by the CPU time that they use per delivered frame, summed over all CPUs.
func benchCost(ctx context.Context, s *session) (err error) {
	frames, err := load64()
	if err != nil {
		return err
	}
	a, err := s.build("picot", frames, frames.Stamp, picotLocal(s.pins))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, a.close()) }()
	b, err := s.build("bare", frames, frames.Stamp, bareForwarder(s.pins))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.close()) }()
	s.setup("cost: veth to veth as in veth; %d frames a second in bursts of a millisecond; CPU time of the process (source included) and of the kernel's softirq threads; both forwarders poll for 30 us after their last frame, then sleep in the kernel", costRate)
	as, bs, err := alternate(ctx, s.Pairs, a, b, gen.Load{Duration: s.Duration, Rate: costRate})
	if err != nil {
		return err
	}
	r := compared("cost", "CPU time per frame, picot / bare, 100,000 frames/s", "ns/frame", collect(as, sample.nanosecondsEach), collect(bs, sample.nanosecondsEach))
	r.Note = accounted(as, bs)
	s.add(r)
	return nil
}
