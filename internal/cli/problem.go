// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/usertext"
)

// Problem is a fault as the commands print it for people.
type Problem struct {
	Text   string // the object and what is wrong with it
	Remedy string // may be empty
}

// ProblemOf returns the problem that a finding describes, with the finding's code.
func ProblemOf(f finding.Finding) Problem {
	return Problem{Text: fmt.Sprintf("%s: %s [%s]", f.Object, f.FullCause(), f.Code), Remedy: f.Remedy}
}

// ProblemOfMessage returns the problem for a message in an agent's JSON. An agent that sends no detail gets its whole
// message printed.
func ProblemOfMessage(message string, d finding.Detail) Problem {
	if d == (finding.Detail{}) {
		return Problem{Text: message}
	}
	return Problem{Text: d.WithoutRemedy(), Remedy: d.Remedy}
}

// Error returns the problem as one line, for logs and for programs.
func (p Problem) Error() string {
	if p.Remedy == "" {
		return p.Text
	}
	return p.Text + ": " + p.Remedy
}

// minIndent sets the further lines of a problem apart from the next problem, if the label is too short for that.
const minIndent = 4

// Format returns the label and the wrapped text, and then the wrapped remedy, which begins on its own line.
func (p Problem) Format(label string) string {
	indent := strings.Repeat(" ", max(len(label), minIndent))
	hang := func(first, indent, text string) string {
		lines := Wrap(OneLine(text), screenColumns-len(indent))
		return first + strings.Join(lines, "\n"+indent) + "\n"
	}
	text := hang(label, indent, p.Text)
	if p.Remedy != "" {
		text += hang(indent+"=> ", indent+"   ", p.Remedy)
	}
	return text
}

// FormatFindings returns the findings as problems, each with its severity as the label.
func FormatFindings(list finding.List) string {
	width := 0
	for _, f := range list {
		width = max(width, len(f.Severity)+2)
	}
	var text strings.Builder
	for _, f := range list {
		text.WriteString(ProblemOf(f).Format(fmt.Sprintf("%-*s", width, f.Severity)))
	}
	return text.String()
}

// PrintError prints the error with which a program ends. Only a terminal gets the layout of a problem, because the
// output may otherwise be a log.
func PrintError(w io.Writer, program string, err error) {
	p := AsProblem(fmt.Errorf("%s: %w", program, err))
	if p.Remedy == "" || !IsTerminal(w) {
		fmt.Fprintln(w, usertext.Lines(p.Error()))
		return
	}
	fmt.Fprint(w, p.Format(""))
}

// AsProblem returns an error as a problem. It has a remedy if the error ends with that of a [Problem] or a finding.
func AsProblem(err error) Problem {
	p, _ := errors.AsType[Problem](err)
	if f, ok := errors.AsType[finding.Finding](err); ok {
		p.Remedy = f.Remedy
	}
	text, found := strings.CutSuffix(err.Error(), ": "+p.Remedy)
	if !found {
		return Problem{Text: err.Error()}
	}
	return Problem{Text: text, Remedy: p.Remedy}
}
