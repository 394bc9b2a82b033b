// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"fmt"
	"io"
	"strings"
)

const (
	textWidth = 120
	nameWidth = 58
)

// WriteText prints the rows, then the machine and the setup, in lines of at most 120 columns.
func (r *Report) WriteText(w io.Writer) error {
	var b strings.Builder
	writeColumns(&b, "", "measured", "figure [min..max]")
	benchmark := ""
	for _, row := range r.Rows {
		if row.Benchmark != benchmark {
			benchmark = row.Benchmark
			fmt.Fprintln(&b, benchmark)
		}
		writeColumns(&b, "  "+row.Name, row.measured(), row.figure())
		writeWrapped(&b, "      ", row.details())
	}
	fmt.Fprintln(&b)
	for line := range strings.Lines(r.Machine.String()) {
		writeWrapped(&b, "", line)
	}
	fmt.Fprintf(&b, "%d pairs, %s a run, but at least 1s with iperf3 and ping\n\n", r.Pairs, r.Run)
	for _, s := range r.Setup {
		writeWrapped(&b, "* ", s)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// writeColumns writes one row of the table. A long name gets a line of its own.
func writeColumns(b *strings.Builder, name, measured, figure string) {
	if len(name) > nameWidth {
		fmt.Fprintln(b, name)
		name = ""
	}
	line := fmt.Sprintf("%-*s  %-29s  %s", nameWidth, name, measured, figure)
	fmt.Fprintln(b, strings.TrimRight(line, " "))
}

// writeWrapped writes text after a prefix, and indents further lines as far. It writes nothing for an empty text.
func writeWrapped(b *strings.Builder, prefix, text string) {
	words := strings.Fields(text)
	for len(words) > 0 {
		line := prefix + words[0]
		words = words[1:]
		for len(words) > 0 && len(line)+1+len(words[0]) <= textWidth {
			line += " " + words[0]
			words = words[1:]
		}
		fmt.Fprintln(b, line)
		prefix = strings.Repeat(" ", len(prefix))
	}
}

// details returns the text below a row: its outcome unless it has passed, its CPU time and its note.
func (r Row) details() string {
	var parts []string
	if r.Outcome != Pass {
		parts = append(parts, string(r.Outcome))
	}
	if cpu := r.cpu(); cpu != "" {
		parts = append(parts, cpu+" CPU s/GB")
	}
	parts = append(parts, r.note())
	return strings.Trim(strings.Join(parts, "; "), "; ")
}

// measured returns the medians of both forwarders with their unit, or "" for a row that was skipped.
func (r Row) measured() string {
	switch {
	case r.Peer.N > 0:
		return fmt.Sprintf("%s / %s %s", number(r.Ours.Median), number(r.Peer.Median), r.Unit)
	case r.Ours.N > 0:
		return number(r.Ours.Median) + " " + r.Unit
	}
	return ""
}

// figure returns the median, the lowest and the highest figure, or "" for a row that was skipped.
func (r Row) figure() string {
	if r.Figure.N == 0 {
		return ""
	}
	return fmt.Sprintf("%s [%s..%s]", number(r.Figure.Median), number(r.Figure.Min), number(r.Figure.Max))
}

// note returns the row's note, after the reason why its measurement is invalid, if it is.
func (r Row) note() string {
	if r.Invalid == "" {
		return r.Note
	}
	return strings.TrimSuffix("invalid: "+r.Invalid+"; "+r.Note, "; ")
}

// cpu returns the CPU seconds per GB of both forwarders, or "" for a row that has none.
func (r Row) cpu() string {
	if r.OursCPU == 0 {
		return ""
	}
	return fmt.Sprintf("%.1f / %.1f", r.OursCPU, r.PeerCPU)
}

// counted returns a number with its noun, such as "1 frame" or "2 frames".
func counted(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}

// number formats x with about four significant digits.
func number(x float64) string {
	switch a := max(x, -x); {
	case a >= 1e6:
		return fmt.Sprintf("%.3fM", x/1e6)
	case a >= 1e4:
		return fmt.Sprintf("%.1fk", x/1e3)
	case a >= 100:
		return fmt.Sprintf("%.0f", x)
	case a >= 10:
		return fmt.Sprintf("%.1f", x)
	}
	return fmt.Sprintf("%.3f", x)
}
