// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/cilium/ebpf"

	"picot.dev/picot/agent"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// Outcome is the result of a check that has no finding.
type Outcome string

// These constants are the possible outcomes.
const (
	OK            Outcome = "ok"
	NotApplicable Outcome = "n/a"
	Info          Outcome = "info" // a detail for one of the findings, such as the process that has a port open
)

// Check is the result of one check.
type Check struct {
	Part    string  `json:"part"` // the section of the report: "kernel", "place", "device", "routing" or "agent"
	Check   string  `json:"check"`
	Object  string  `json:"object,omitempty"` // the device or directory that was checked
	Outcome Outcome `json:"outcome"`
	Found   string  `json:"found"`

	fault  finding.Finding // has a code if the check found a fault; the report then lists only this finding
	denied bool            // true if the check could not run for lack of a permission
}

// Report holds the results of all checks of a node.
type Report struct {
	Node string `json:"node"`
	// Findings holds the findings of the agent and those about its host, the most severe first.
	Findings finding.List `json:"findings,omitempty"`
	// Checks lists the checks that have no finding.
	Checks []Check `json:"checks,omitempty"`
}

// Problems returns the number of findings that are more severe than a note.
func (r Report) Problems() int { return len(r.Findings.AtLeast(finding.Problem)) }

// subject names the topic of a check: part is the section of the report, and object is the thing
// that is checked, such as a device. Its methods return a Check for that section and object.
type subject struct {
	part   string
	object model.Ref
}

func (a subject) row(outcome Outcome, check, found string) Check {
	c := Check{Part: a.part, Check: check, Outcome: outcome, Found: found}
	if a.object != finding.Node(a.object.Name) { // the whole report is about the node
		c.Object = a.object.Name
	}
	return c
}

func (a subject) ok(check, format string, args ...any) Check {
	return a.row(OK, check, fmt.Sprintf(format, args...))
}

func (a subject) none(check, format string, args ...any) Check {
	return a.row(NotApplicable, check, fmt.Sprintf(format, args...))
}

func (a subject) note(code finding.Code, remedy, format string, args ...any) Check {
	return Check{fault: finding.Finding{Code: code, Object: a.object, Severity: finding.Note, Cause: fmt.Sprintf(format, args...), Remedy: remedy}}
}

func (a subject) problem(code finding.Code, remedy, format string, args ...any) Check {
	c := a.note(code, remedy, format, args...)
	c.fault.Severity = finding.Problem
	return c
}

// These are the remedies that "picot doctor" prints for a check that could not run. remedyForbidden is for an
// operation that the kernel denied although the process has the needed capabilities.
const (
	remedyRights    = "run picot doctor as root on the node itself, outside any container; if it already ran there, " + remedyForbidden
	remedyForbidden = "check what else denies it: lockdown (/sys/kernel/security/lockdown), a seccomp or LSM profile, a user namespace"
	remedyRetry     = "fix the reported error and run picot doctor again"
)

// skipped returns the note for a check that could not run because of err.
func (a subject) skipped(check string, err error) Check {
	remedy := remedyRetry
	if isPermission(err) {
		remedy = remedyRights
	}
	c := a.note(finding.NotChecked, remedy, "%s: not checked: %v", check, err)
	c.Check = check
	c.denied = isPermission(err)
	return c
}

// isPermission reports whether err means that the process lacks a permission. It excludes errors of the BPF
// verifier, which also returns EACCES for a program that it rejects.
func isPermission(err error) bool {
	var refused *ebpf.VerifierError
	return errors.Is(err, agent.ErrPrivilege) || (errors.Is(err, fs.ErrPermission) && !errors.As(err, &refused))
}
