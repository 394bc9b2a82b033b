// SPDX-License-Identifier: Apache-2.0

package model

// Fault is a cause and its remedy. Findings, problems and errors embed it, so that the two stay apart until they are
// printed. The order and the names of its fields are those of a finding's JSON.
type Fault struct {
	// Cause describes what is wrong. It is one sentence, and contains no remedy.
	Cause string `json:"cause"`
	// Private names the workloads that Cause must not name, because tenants of another namespace read it.
	// Administrators see it after the cause. Events and errors omit it.
	Private string `json:"private,omitempty"`
	// Remedy is an instruction that removes the cause. It is empty if picot knows none.
	Remedy string `json:"remedy,omitempty"`
}

// Error returns "cause: remedy", or only the cause if there is no remedy.
func (f Fault) Error() string {
	if f.Remedy == "" {
		return f.Cause
	}
	return f.Cause + ": " + f.Remedy
}

// In returns the fault with the cause "place: cause". The place is an object, a field or an operation, or empty.
func (f Fault) In(place string) Fault {
	if place != "" {
		f.Cause = place + ": " + f.Cause
	}
	return f
}

// Disclosed returns the fault as administrators read it, with the private names in its cause.
func (f Fault) Disclosed() Fault {
	if f.Private != "" {
		f.Cause, f.Private = f.Cause+" ("+f.Private+")", ""
	}
	return f
}
