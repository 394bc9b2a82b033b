// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"io"
	"strings"
)

// These constants give the size of a screen. Of a terminal's 24 lines, two remain for the command and the prompt.
const (
	screenLines   = 22
	screenColumns = 100
)

// Rows is a list of labelled texts, the most important first.
type Rows []struct{ label, text string }

// Add appends a row.
func (r *Rows) Add(label, format string, a ...any) {
	*r = append(*r, struct{ label, text string }{label, fmt.Sprintf(format, a...)})
}

// Print writes the rows with their texts aligned. If verbose is true, each row is one line. Otherwise Print wraps
// the texts, and omits the lines that do not fit a screen.
func (r Rows) Print(w io.Writer, verbose bool) error {
	indent := 0
	for _, row := range r {
		indent = max(indent, len(row.label)+2)
	}
	var lines []string
	for _, row := range r {
		label, parts := row.label, []string{row.text}
		if !verbose {
			parts = Wrap(row.text, screenColumns-indent)
		}
		for _, part := range parts {
			lines = append(lines, fmt.Sprintf("%-*s%s\n", indent, label, part))
			label = ""
		}
	}
	if !verbose && len(lines) > screenLines {
		lines = append(lines[:screenLines-1], "... -v shows the rest\n")
	}
	_, err := io.WriteString(w, strings.Join(lines, ""))
	return err
}

// Wrap breaks s at spaces into lines of at most width bytes. A longer word gets a line of its own.
func Wrap(s string, width int) []string {
	lines := []string{""}
	for word := range strings.FieldsSeq(s) {
		switch last := &lines[len(lines)-1]; {
		case *last == "":
			*last = word
		case len(*last)+1+len(word) > width:
			lines = append(lines, word)
		default:
			*last += " " + word
		}
	}
	return lines
}
