// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"io"
	"strings"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/usertext"
)

// FaultOf returns a finding as the commands print it, with its object and its code.
func FaultOf(f finding.Finding) model.Fault {
	fault := f.Detail().Fault()
	fault.Cause += " [" + string(f.Code) + "]"
	return fault
}

// minIndent sets the further lines of a fault apart from the next fault, if the label is too short for that.
const minIndent = 4

// FormatFault returns the label and the wrapped cause, and then the wrapped remedy, which begins on its own line.
func FormatFault(label string, f model.Fault) string {
	indent := strings.Repeat(" ", max(len(label), minIndent))
	hang := func(first, indent, text string) string {
		lines := Wrap(OneLine(text), screenColumns-len(indent))
		return first + strings.Join(lines, "\n"+indent) + "\n"
	}
	text := hang(label, indent, f.Cause)
	if f.Remedy != "" {
		text += hang(indent+"=> ", indent+"   ", f.Remedy)
	}
	return text
}

// FormatFindings returns the findings as faults, each with its severity as the label.
func FormatFindings(list finding.List) string {
	width := 0
	for _, f := range list {
		width = max(width, len(f.Severity)+2)
	}
	var text strings.Builder
	for _, f := range list {
		text.WriteString(FormatFault(fmt.Sprintf("%-*s", width, f.Severity), FaultOf(f)))
	}
	return text.String()
}

// PrintError prints the error with which a program ends. Only a terminal gets the layout of a fault, because the
// output may otherwise be a log.
func PrintError(w io.Writer, program string, err error) {
	f := AsFault(err).In(program)
	if f.Remedy == "" || !IsTerminal(w) {
		fmt.Fprintln(w, usertext.Lines(f.Error()))
		return
	}
	fmt.Fprint(w, FormatFault("", f))
}

// AsFault returns an error as a fault. It has a remedy if the error is a [model.Fault] or a finding, also after [ErrorIn].
// The whole message of any other error is the cause.
func AsFault(err error) model.Fault {
	switch e := err.(type) { //nolint:errorlint // a fault further down the chain lacks the words of the errors around it
	case model.Fault:
		return e
	case finding.Finding:
		return e.Detail().Fault()
	case wrapped:
		return AsFault(e.err).In(e.place.Error())
	case interface{ Unwrap() []error }:
		// errors.Join also wraps a single error.
		if all := e.Unwrap(); len(all) == 1 {
			return AsFault(all[0])
		}
	}
	return model.Fault{Cause: err.Error()}
}

// ErrorIn is like fmt.Errorf(format+": %w", args..., err), but keeps the remedy of err apart for [AsFault].
func ErrorIn(err error, format string, args ...any) error {
	return wrapped{fmt.Errorf(format, args...), err}
}

type wrapped struct{ place, err error }

func (w wrapped) Error() string { return w.place.Error() + ": " + w.err.Error() }

func (w wrapped) Unwrap() []error { return []error{w.place, w.err} }
