// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"errors"
	"fmt"

	"picot.dev/picot/fastpath/ledger"
)

// This file starts and ends a packet capture. Package ledger records the frames.

// ErrCapturing means that another capture is already running.
var ErrCapturing = errors.New("another capture runs")

// runningCapture is the engine's state for packet captures.
type runningCapture struct {
	*ledger.Capture                 // nil while there is none
	number          uint32          // that of the latest capture
	outside         ledger.Counters // the datagrams that no worker had seen when it began
}

// StartCapture starts a capture in all workers at the same moment. The caller must end it with EndCapture.
func (e *Engine) StartCapture(o ledger.CaptureOptions) (*ledger.Capture, error) {
	if e.capture.Capture != nil {
		return nil, ErrCapturing
	}
	if err := e.checkLimit(ledger.CaptureMemory(len(e.workers)) + e.config.memoryReserve()/2); err != nil {
		return nil, fmt.Errorf("%w for a capture: raise the limit", err)
	}
	var ledgers []*ledger.Ledger
	for _, w := range e.workers {
		ledgers = append(ledgers, &w.ledger)
	}
	c, err := ledger.NewCapture(o, e.capture.number+1, ledgers)
	if err != nil {
		return nil, err
	}
	e.capture = runningCapture{c, e.capture.number + 1, e.outsideCounters()}
	e.attachCapture(c)
	return c, nil
}

// EndCapture stops a capture in all workers at the same moment. Its method Drain still returns the frames that were
// captured until then.
func (e *Engine) EndCapture(c *ledger.Capture) {
	if e.capture.Capture != c {
		return
	}
	e.attachCapture(nil)
	e.capture.Capture = nil
	for reason, datagrams := range e.newOutsideDrops(&e.capture.outside) {
		c.Unseen(ledger.UplinkDevice(e.UDPUplink()), 0, reason, datagrams)
	}
}

func (e *Engine) attachCapture(c *ledger.Capture) {
	e.paused(func() {
		for _, w := range e.workers {
			w.ledger.Attach(c)
		}
	})
}
