// SPDX-License-Identifier: Apache-2.0

// Package health finds the parts of a process that hang.
//
// Each part has a counter that changes while the part makes progress. A [Watchdog] reports a hung part
// to the probes, and a [Pulse] to the supervisor.
package health

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"picot.dev/picot/internal/finding"
)

// HungAfter is how long a part may make no progress before it counts as hung. Work that can take longer must
// count each of its steps.
const HungAfter = 30 * time.Second

// Watchdog watches the parts of a process. The zero value watches none. It is safe for concurrent use, and a
// hung part blocks none of its methods.
type Watchdog struct {
	mu    sync.Mutex
	parts []*part
}

type part struct {
	name    string
	count   func() uint64
	counted uint64
	changed time.Time // when the Watchdog last saw the counter change
}

// Watch adds a part. The function count reads its counter, and must not block.
func (w *Watchdog) Watch(name string, count func() uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.parts = append(w.parts, &part{name: name, count: count, counted: count(), changed: time.Now()})
}

// Findings reads the counters, and returns a finding about the node if any part hangs. Call it regularly: the
// time without progress counts from the call that saw the last change.
func (w *Watchdog) Findings(node string) finding.List {
	w.mu.Lock()
	defer w.mu.Unlock()
	var hung []string
	for _, p := range w.parts {
		if n := p.count(); n != p.counted {
			p.counted = n
			p.changed = time.Now()
		}
		if age := time.Since(p.changed); age > HungAfter {
			hung = append(hung, fmt.Sprintf("%s has made no progress for %v", p.name, age.Round(time.Second)))
		}
	}
	if len(hung) == 0 {
		return nil
	}
	return finding.List{{
		Code: finding.Hung, Object: finding.Node(node), Severity: finding.Unready,
		Cause: strings.Join(hung, "; "), Remedy: "save the agent's log and restart the agent",
	}}
}
