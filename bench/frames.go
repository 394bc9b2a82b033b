// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/bench/gen"
)

// flood sends 64-byte frames from the first pod as fast as it can. The result's value is the number of frames per
// second that reach the second pod, whose kernel discards them.
func (p *podPair) flood(ctx context.Context, d time.Duration, flows int) (r result, err error) {
	frames, err := portFrames(0, 1)
	if err != nil {
		return r, err
	}
	frames.Flows = flows
	device, err := p.pods[0].Index(portName(0))
	if err != nil {
		return r, err
	}
	var source *gen.Ring
	// The kernel needs a moment to free the device's queue from the socket of the run before.
	timeout := waitFor(patience, func() bool {
		err = p.pods[0].Do(func() (err error) {
			source, err = gen.NewRing(device, frames)
			return err
		})
		return !errors.Is(err, unix.EBUSY)
	})
	if err != nil {
		return r, errors.Join(err, timeout)
	}
	defer func() { err = errors.Join(err, source.Close()) }()

	before := p.receivedBytes()
	sent, err := source.Run(ctx, gen.Load{Duration: d})
	if err != nil {
		return r, err
	}
	// On a busy machine the agents may not have run yet.
	if waitFor(patience, func() bool { return p.receivedBytes() > before || ctx.Err() != nil }) != nil {
		return r, fmt.Errorf("%w, %d frames offered", errNothingArrived, sent.Frames)
	}
	arrived := float64(p.receivedBytes()-before) / float64(frameSize)
	return result{value: arrived / sent.Elapsed.Seconds()}, nil
}
