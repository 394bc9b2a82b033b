// SPDX-License-Identifier: Apache-2.0

package finding

import (
	"slices"
	"sync/atomic"

	"picot.dev/picot/internal/model"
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

// Older holds the JSON fields in which builds without findings report their faults. Such a build still runs
// during an upgrade.
type Older struct {
	Waiting  []string `json:"waiting"`
	Problems []string `json:"problems"`
}

// About returns the faults as findings about the object.
func (o Older) About(object model.Ref) (l List) {
	for i, text := range slices.Concat(o.Waiting, o.Problems) {
		f := Finding{Code: OlderBuild, Object: object, Severity: Problem, Cause: text}
		if i < len(o.Waiting) {
			f.Severity = Unready
		}
		l = append(l, f)
	}
	return l
}
