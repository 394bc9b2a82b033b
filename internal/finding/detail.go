// SPDX-License-Identifier: Apache-2.0

package finding

import "picot.dev/picot/internal/model"

// Detail has the parts of a message about a fault. JSON output has it next to the whole message, so that a command can
// print the remedy on its own line. The zero value means that there is no fault, or that only the message is known.
type Detail struct {
	// Object is set if the message begins with the name of an object.
	Object model.Ref `json:"object,omitzero"`
	// Device is set if Cause names the device of the port that has the fault.
	Device string `json:"device,omitempty"`
	Cause  string `json:"cause"`
	Remedy string `json:"remedy,omitempty"`
}

// Detail returns the parts of the line that [Finding.String] returns.
func (f Finding) Detail() Detail {
	return Detail{Object: f.Object, Cause: f.FullCause(), Remedy: f.Remedy}
}

// WithoutRemedy returns "Kind name: cause".
func (d Detail) WithoutRemedy() string {
	if d.Object == (model.Ref{}) {
		return d.Cause
	}
	return d.Object.String() + ": " + d.Cause
}

// String returns the whole message, "Kind name: cause: remedy". It is empty for the zero value.
func (d Detail) String() string {
	if d.Remedy == "" {
		return d.WithoutRemedy()
	}
	return d.WithoutRemedy() + ": " + d.Remedy
}
