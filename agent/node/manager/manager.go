// SPDX-License-Identifier: Apache-2.0

// Package manager defines the interface between the agent's event loop and its features.
//
// Each feature is a [Manager] in a package of its own, and package node holds the ordered list of them. A
// manager keeps its state in unexported fields. It writes its results into the tables, and may call the
// methods of the managers that it imports. A manager whose sockets survive an upgrade also implements
// [Takeover].
//
// Only the event loop may call a manager, unless a method's comment states otherwise.
package manager

import (
	"cmp"
	"errors"
	"time"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
)

// Manager owns one part of the node, such as its ports or its paths to other nodes.
type Manager interface {
	// OnUpdate records a change in memory. It does no I/O, and neither changes nor keeps the Update. The
	// tables and the list of links already contain the change.
	OnUpdate(*Update)
	// Apply does the work that is due. The event loop calls it in every pass, so it must return at once if
	// nothing is due. After a failure it schedules a retry, and the following managers still run.
	Apply(now time.Time) Result
	// Findings returns the manager's current faults. The agent calls it after every change, so it must read
	// neither counters nor the kernel.
	Findings() finding.List
	// Report adds the manager's rows and counters to a status, but not its findings.
	Report(*status.Status)
}

// Result tells the event loop what a call of Apply has done, and when to call it again.
type Result struct {
	// Next is the time of the next scheduled work, or zero if there is none. Every call must return it, also
	// a call that had nothing to do.
	Next time.Time
	// Changed is true if the manager's findings, or facts that the agent writes to the API server, may have
	// changed. It is false after a periodic check that found nothing new.
	Changed bool
	// Unfinished is true if the manager stopped early to keep the agent responsive. The next pass then starts
	// without a pause.
	Unfinished bool
	// Fatal makes the agent exit. It wraps [ErrNotClosed].
	Fatal error
}

// Join returns the combined result of two steps.
func (r Result) Join(other Result) Result {
	return Result{
		Next:       Earliest(r.Next, other.Next),
		Changed:    r.Changed || other.Changed,
		Unfinished: r.Unfinished || other.Unfinished,
		Fatal:      cmp.Or(r.Fatal, other.Fatal),
	}
}

// CloseWithin is how long the agent tries to close a port. After this time the agent exits, because the
// kernel then closes all its sockets.
const CloseWithin = 30 * time.Second

// ErrNotClosed reports that the agent cannot close a port and must exit.
var ErrNotClosed = errors.New("cannot close a port: the agent exits, so that the kernel closes it")

// Step puts one method of a manager into the ordered list, for work that must run earlier or later than that
// manager's Apply.
type Step func(now time.Time) Result

// Apply calls the function.
func (s Step) Apply(now time.Time) Result { return s(now) }

// OnUpdate does nothing, because the step's manager gets the update.
func (Step) OnUpdate(*Update) {}

// Findings returns nil, because the step's manager reports them.
func (Step) Findings() finding.List { return nil }

// Report does nothing, because the step's manager adds the rows.
func (Step) Report(*status.Status) {}
