// SPDX-License-Identifier: Apache-2.0

package writer

import (
	"errors"
	"net/http"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

// trialPause is the time between two calls of retryStalled.
const trialPause = 1600 * time.Millisecond

// unavailable reports whether err says that the API server is down or busy, and nothing about the write.
func unavailable(err error) bool {
	if status, ok := errors.AsType[*apierrors.StatusError](err); ok {
		code := status.Status().Code
		return code == http.StatusTooManyRequests || code >= http.StatusInternalServerError
	}
	return err != nil
}

// noteOutcome records whether the write of e has met an outage, or shows that one has ended. Call it with the lock
// held.
func (w *Writer[K]) noteOutcome(e *entry, stalled bool) {
	w.recovered = w.recovered || (e.stalled && !stalled)
	e.stalled = stalled
	if stalled && w.trial == nil {
		w.trial = time.AfterFunc(trialPause, w.retryStalled)
	}
}

// retryStalled keeps writes from waiting out a long backoff after an outage has ended. It retries one of them as a
// trial, or all of them if one has got through since its last call.
func (w *Writer[K]) retryStalled() {
	w.mu.Lock()
	defer w.mu.Unlock()
	all := w.recovered
	w.recovered = false
	w.trial = nil
	var waiting []K
	for k, e := range w.keys {
		if e.stalled && e.hold {
			waiting = append(waiting, k)
		}
	}
	if w.closed || len(waiting) == 0 {
		return
	}
	if !all {
		// The writes take turns, because one of them may fail for ever.
		waiting = []K{slices.MinFunc(waiting, func(a, b K) int { return w.keys[a].failures - w.keys[b].failures })}
		w.trial = time.AfterFunc(trialPause, w.retryStalled)
	}
	for _, k := range waiting {
		e := w.keys[k]
		e.timer.Stop()
		e.hold = false
		w.makeReady(k, e)
	}
}
