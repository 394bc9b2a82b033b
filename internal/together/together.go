// SPDX-License-Identifier: Apache-2.0

// Package together closes many sockets at the same time.
//
// Closing an AF_XDP or packet socket waits for an RCU grace period, which takes milliseconds. Threads that wait at the
// same time share one grace period.
package together

import (
	"errors"

	"golang.org/x/sync/errgroup"
)

// maxThreads limits the calls in progress. Each occupies a thread, which counts towards the pod's limit of processes.
const maxThreads = 64

// Close calls closeOne for all sockets concurrently, waits for the calls, and returns their errors.
func Close[S any](sockets []S, closeOne func(S) error) error {
	var calls errgroup.Group
	calls.SetLimit(maxThreads)
	errs := make([]error, len(sockets))
	for i, s := range sockets {
		calls.Go(func() error {
			errs[i] = closeOne(s)
			return nil
		})
	}
	_ = calls.Wait() // errs has the errors
	return errors.Join(errs...)
}
