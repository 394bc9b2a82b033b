// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"errors"
	"fmt"
	"strconv"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// Position is a line of a manifest file. Lines count from 1; a Line of 0 means the whole file.
type Position struct {
	File string
	Line int
}

// String returns "file:line", or only the file if Line is 0.
func (p Position) String() string {
	if p.Line == 0 {
		return p.File
	}
	return p.File + ":" + strconv.Itoa(p.Line)
}

// Error is a Problem together with its position in a manifest.
type Error struct {
	Position
	model.Problem
}

// Error returns "file:line: Kind name: field: reason: remedy".
func (e Error) Error() string { return e.Position.String() + ": " + e.Problem.Error() }

// Unwrap returns the sentinel error of the Problem.
func (e Error) Unwrap() error { return e.Is }

// String returns the same text as Error. Without this method, an Error would print only its Position.
func (e Error) String() string { return e.Error() }

// Finding returns the error as a finding about its object, or about its file if it concerns no single object.
func (e Error) Finding() finding.Finding {
	f := finding.Of(e.Problem)
	if e.Object.Name != "" {
		f.Cause = e.Position.String() + ": " + f.Cause
		return f
	}
	f.Object = finding.File(e.File)
	if e.Line > 0 {
		f.Cause = fmt.Sprintf("line %d: %s", e.Line, f.Cause)
	} else if !errors.Is(e.Is, model.ErrInvalid) {
		f.Code = finding.ManifestUnreadable
	}
	return f
}
