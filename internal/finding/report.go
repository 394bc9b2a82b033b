// SPDX-License-Identifier: Apache-2.0

package finding

import (
	"slices"
	"sync/atomic"
)

// Report is a program's answer to a readiness probe.
type Report struct {
	Ready    bool `json:"ready"`
	Findings List `json:"findings,omitempty"`
}

// Report returns the readiness that follows from the findings, and the findings in sorted order.
func (l List) Report() Report { return Report{Ready: l.Ready(), Findings: l.Sorted()} }

// Latest passes the current findings of their owner to other goroutines. The zero value holds none.
type Latest struct{ list atomic.Pointer[List] }

// Set replaces the findings. The caller must not change them afterwards.
func (l *Latest) Set(findings ...Finding) { l.list.Store(new(List(slices.Clip(findings)))) }

// Get returns the findings. The caller must not change them.
func (l *Latest) Get() List {
	if list := l.list.Load(); list != nil {
		return *list
	}
	return nil
}
