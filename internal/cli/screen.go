// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"picot.dev/picot/internal/model"
)

// These constants give the size of a screen. Of a terminal's 24 lines, two remain for the command and the prompt.
const (
	screenLines   = 22
	screenColumns = 100
)

// TableColumns is the width that each table fits without -o wide, if its names are as long as those of the examples.
const TableColumns = 120

// Rows is a list of labelled texts, the most important first.
type Rows []row

type row struct {
	label string
	model.Fault
}

// Add appends a row.
func (r *Rows) Add(label, format string, a ...any) {
	r.AddFault(label, model.Fault{Cause: fmt.Sprintf(format, a...)})
}

// AddFault appends a row whose remedy gets its own line.
func (r *Rows) AddFault(label string, f model.Fault) { *r = append(*r, row{label, f}) }

// Print writes the rows with their texts aligned. If verbose is true, each row without a remedy is one line.
// Otherwise Print wraps the texts, and omits the lines that do not fit a screen.
func (r Rows) Print(w io.Writer, verbose bool) error {
	indent := 0
	for _, row := range r {
		indent = max(indent, len(row.label)+2)
	}
	var lines []string
	for _, row := range r {
		label := fmt.Sprintf("%-*s", indent, row.label)
		if verbose && row.Remedy == "" {
			lines = append(lines, label+OneLine(row.Cause)+"\n")
			continue
		}
		lines = slices.AppendSeq(lines, strings.Lines(FormatFault(label, row.Fault)))
	}
	if !verbose && len(lines) > screenLines {
		lines = append(lines[:screenLines-1], "... -v shows the rest\n")
	}
	_, err := io.WriteString(w, strings.Join(lines, ""))
	return err
}

// commandStart matches the beginning of a shell command that a remedy may quote.
var commandStart = regexp.MustCompile(`^\(?(kubectl|helm|ethtool|sysctl|modprobe|ip|tc|ss|ulimit|systemctl|ovs-\w+|ovn-\w+|` +
	`echo \d+|mount -t|picot (show|doctor|key|trace|status|cleanup)) `)

// afterCommand lists the words with which a sentence continues after a command. It lacks "on", an argument of ethtool.
var afterCommand = []string{
	"and", "or", "to", "at", "in", "for", "if", "with", "has", "have", "shows", "lists", "names", "prints", "instead",
}

// unbreakable splits s into words, but keeps each command in one piece, so that the user can paste it.
func unbreakable(s string) (pieces []string) {
	words := strings.Fields(s)
	for len(words) > 0 {
		n := 1
		if commandStart.MatchString(strings.Join(words[:min(3, len(words))], " ") + " ") {
			for n < len(words) && !endsCommand(words[n-1], words[n]) {
				n++
			}
		}
		pieces = append(pieces, strings.Join(words[:n], " "))
		words = words[n:]
	}
	return pieces
}

// endsCommand reports whether a command ends between two words.
func endsCommand(word, next string) bool {
	if strings.ContainsAny(word[len(word)-1:], ",;:.)") || next[0] == '(' {
		return true
	}
	return slices.Contains(afterCommand, next)
}

// Wrap breaks s at spaces into lines of at most width bytes. It never breaks a command. A longer word or command gets a
// line of its own.
func Wrap(s string, width int) []string {
	lines := []string{""}
	for _, word := range unbreakable(s) {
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
