// SPDX-License-Identifier: Apache-2.0

package gen

import (
	"context"
	"time"
)

// Source sends generated frames through one network device.
type Source interface {
	// Run sends frames until the load is complete or ctx ends; the end of ctx is not an error. Run works on
	// the calling goroutine, so a caller can bind it to one CPU by locking the thread and setting its
	// affinity.
	Run(ctx context.Context, l Load) (Result, error)
	Close() error
}

// pace calls send repeatedly with the number of frames that are due, but at most maxPerCall, until the load
// is complete. send returns the number of frames that it sent. Load.Duration does not end the load before the
// first call, because on a busy machine one sleep can outlast a short duration.
func pace(ctx context.Context, l Load, maxPerCall int, send func(n int) (int, error)) (r Result, err error) {
	start := time.Now()
	defer func() { r.Elapsed = time.Since(start) }()
	for began := false; ctx.Err() == nil; {
		elapsed := time.Since(start)
		if began && l.Duration > 0 && elapsed >= l.Duration {
			return r, nil
		}
		n := maxPerCall
		if l.Count > 0 {
			if r.Frames >= l.Count {
				return r, nil
			}
			n = int(min(uint64(n), l.Count-r.Frames))
		}
		if l.Rate > 0 {
			due := int64(l.Rate*elapsed.Seconds()) - int64(r.Frames)
			if due < 1 {
				time.Sleep(time.Millisecond)
				continue
			}
			n = int(min(int64(n), due))
		}
		sent, err := send(n)
		r.Frames = r.Frames + uint64(sent)
		began = true
		if err != nil {
			return r, err
		}
	}
	return r, nil
}
