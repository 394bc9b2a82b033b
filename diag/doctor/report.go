// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/cilium/ebpf"
)

// Outcome is the result of a check.
type Outcome string

// These constants are the possible outcomes of a doctor check. A check that could not run has the outcome
// Warn.
const (
	OK            Outcome = "ok"
	Warn          Outcome = "warn" // the agent can probably work, but the setup is not ideal
	Fail          Outcome = "fail" // the agent, or a part of it, cannot work
	NotApplicable Outcome = "n/a"
)

// Check is the result of one check.
type Check struct {
	Part    string  `json:"part"` // the check's section in the report: "kernel", "place", "device", "mtu", "locator", "transport" or "agent"
	Check   string  `json:"check"`
	Object  string  `json:"object,omitempty"` // the device, node or path that was checked
	Outcome Outcome `json:"outcome"`
	Found   string  `json:"found"`
	Remedy  string  `json:"remedy,omitempty"` // a command or setting that fixes a warning or failure
}

// Report holds the results of all checks of a node.
type Report struct {
	Node   string  `json:"node"`
	Failed int     `json:"failed"`
	Warned int     `json:"warned"`
	Checks []Check `json:"checks"`
}

// newReport returns a report of the checks, with the numbers of failures and warnings.
func newReport(node string, checks []Check) Report {
	r := Report{Node: node, Checks: checks}
	for _, c := range checks {
		switch c.Outcome {
		case Fail:
			r.Failed++
		case Warn:
			r.Warned++
		}
	}
	return r
}

// subject names the topic of a check: part is the section of the report, and object is the thing
// that is checked, such as a device. Its methods return a Check for that section and object.
type subject struct{ part, object string }

func (a subject) ok(check, format string, args ...any) Check {
	return Check{a.part, check, a.object, OK, fmt.Sprintf(format, args...), ""}
}

func (a subject) none(check, format string, args ...any) Check {
	return Check{a.part, check, a.object, NotApplicable, fmt.Sprintf(format, args...), ""}
}

func (a subject) warn(check, remedy, format string, args ...any) Check {
	return Check{a.part, check, a.object, Warn, fmt.Sprintf(format, args...), remedy}
}

func (a subject) fail(check, remedy, format string, args ...any) Check {
	return Check{a.part, check, a.object, Fail, fmt.Sprintf(format, args...), remedy}
}

// These are the remedies that "picot doctor" prints for a check that could not run. remedyForbidden is for an
// operation that the kernel denied although the process has the needed capabilities.
const (
	remedyRights    = "run picot doctor as root, with all capabilities, in the network namespace of the agent; if it already was, " + remedyForbidden
	remedyForbidden = "check what else denies it: lockdown (/sys/kernel/security/lockdown), a seccomp or LSM profile, a user namespace"
	remedyRetry     = "fix the reported error and run picot doctor again"
)

// skipped returns the warning for a check that could not run because of err.
func (a subject) skipped(check string, err error) Check {
	if isPermission(err) {
		return a.withoutRights(check, err)
	}
	return a.warn(check, remedyRetry, skippedFormat, err)
}

const skippedFormat = "could not be checked: %v"

// withoutRights returns the warning for a check that could not run for lack of privileges.
func (a subject) withoutRights(check string, err error) Check {
	return a.warn(check, remedyRights, skippedFormat, err)
}

// isPermission reports whether err means that the process lacks a permission. It excludes errors of the BPF
// verifier, which also returns EACCES for a program that it rejects.
func isPermission(err error) bool {
	var refused *ebpf.VerifierError
	return errors.Is(err, fs.ErrPermission) && !errors.As(err, &refused)
}
