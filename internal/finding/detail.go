// SPDX-License-Identifier: Apache-2.0

package finding

import "picot.dev/picot/internal/model"

// Detail is the JSON form of a fault next to its whole message, so that a command can print the remedy on its own
// line. The zero value means that there is no fault.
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
	return Detail{Object: f.Object, Cause: f.Disclosed().Cause, Remedy: f.Remedy}
}

// Fault returns the fault with a cause that begins with the object.
func (d Detail) Fault() model.Fault {
	f := model.Fault{Cause: d.Cause, Remedy: d.Remedy}
	if d.Object == (model.Ref{}) {
		return f
	}
	return f.In(d.Object.String())
}

// String returns the whole message, "Kind name: cause: remedy". It is empty for the zero value.
func (d Detail) String() string { return d.Fault().Error() }
