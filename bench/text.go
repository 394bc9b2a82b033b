// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
)

// WriteText prints the report as aligned Markdown. The rows of the suite "main" get the first table.
func (r *Report) WriteText(w io.Writer) error {
	t := tabwriter.NewWriter(w, 0, 0, 1, ' ', 0)
	line := func(cells ...string) { fmt.Fprintf(t, "| %s |\n", strings.Join(cells, "\t| ")) }
	fmt.Fprintf(t, "%s; %d pairs, %s a run, but at least 1s with iperf3 and ping\n", r.Machine, r.Pairs, r.Run)
	for _, main := range []bool{true, false} {
		rows := slices.DeleteFunc(slices.Clone(r.Rows), func(row Row) bool { return slices.Contains(mainSuite(), row.Benchmark) != main })
		if len(rows) == 0 {
			continue
		}
		head := []string{"benchmark", "row", "measured", "CPU s/GB", "figure [min..max]", "floor", "earlier medians", "outcome", "note"}
		fmt.Fprintln(t)
		line(head...)
		line(slices.Repeat([]string{"---"}, len(head))...)
		for _, row := range rows {
			line(row.Benchmark, row.Name, row.measured(), row.cpu(), row.figure(), row.floor(), row.earlier(), string(row.Outcome), row.note())
		}
	}
	fmt.Fprintln(t)
	for _, s := range r.Setup {
		fmt.Fprintln(t, "*", s)
	}
	return t.Flush()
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

// floor returns the row's floor, or "" if it has none.
func (r Row) floor() string {
	if r.Floor == nil {
		return ""
	}
	return r.Floor.String()
}

// earlier returns the spread of the medians from which the floor is derived, or "" if the row has no floor.
func (r Row) earlier() string {
	if r.Floor == nil {
		return ""
	}
	return number(r.Floor.Lowest) + ".." + number(r.Floor.Highest)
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
