// SPDX-License-Identifier: Apache-2.0

package show

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// sheet is the output of a view before it is filtered and aligned: rows of tab-separated cells, and the problems that
// follow the table.
type sheet struct {
	bytes.Buffer
	problems []rowProblem
	findings finding.List
}

// rowProblem is a problem of one row of a table.
type rowProblem struct {
	model.Fault
	network string // the row's network; may be empty
}

// addProblem adds a problem of the row with the given name, unless the problem is empty.
func (s *sheet) addProblem(name, network string, p model.Fault) {
	if p.Cause == "" {
		return
	}
	s.problems = append(s.problems, rowProblem{p.In(name), network})
}

// addError is like addProblem, for the error of a row. It does not repeat a name that the error has.
func (s *sheet) addError(name, network string, d finding.Detail) {
	p := d.Fault()
	named := d.Device == name || (d.Object.Name == name && d.Object.Namespace == "")
	if named && p.Cause != "" {
		s.problems = append(s.problems, rowProblem{p, network})
		return
	}
	s.addProblem(name, network, p)
}

// cells returns the rows of the sheet.
func (s *sheet) cells() (rows [][]string) {
	for line := range strings.Lines(s.String()) {
		rows = append(rows, strings.Split(strings.TrimSuffix(line, "\n"), "\t"))
	}
	return rows
}

// isOneTable reports whether the first row has titles, and all rows have its columns.
func isOneTable(rows [][]string) bool {
	header := rows[0]
	return header[0] == strings.ToUpper(header[0]) && !slices.ContainsFunc(rows, func(r []string) bool { return len(r) != len(header) })
}

// titles returns the titles of the view's columns, or nil if the view is not one table.
func (v *View) titles() []string {
	var s sheet
	if v.table(&s, []byte("null")) != nil || s.Len() == 0 || !isOneTable(s.cells()) {
		return nil
	}
	return s.cells()[0]
}

// table prints the agent's answer as an aligned table, followed by its problems.
func (o *Options) table(out io.Writer, v *View, body []byte) error {
	var s sheet
	if err := v.table(&s, body); err != nil {
		return err
	}
	rows, err := o.rows(s.cells(), v)
	if err != nil {
		return err
	}
	w := cli.NewTable(out)
	for _, r := range rows {
		fmt.Fprintln(w, strings.Join(r, "\t"))
	}
	if err := w.Flush(); err != nil {
		return err
	}
	var below string
	for _, p := range s.problems {
		if o.Network == "" || p.network == o.Network {
			below += cli.FormatFault("", p.Fault)
		}
	}
	below += cli.FormatFindings(s.findings)
	if below != "" {
		_, err = fmt.Fprint(out, "\n", below)
	}
	return err
}

// withoutColumns removes the columns with the given titles.
func withoutColumns(rows [][]string, titles []string) [][]string {
	for _, title := range titles {
		i := slices.Index(rows[0], title)
		for r := range rows {
			rows[r] = slices.Delete(rows[r], i, i+1)
		}
	}
	return rows
}

// rows filters and sorts the rows of a table, appends a row with the totals of the counters, and chooses the columns.
// The first row is the header. The totals exclude uplinks, because their frames are also counted at a workload port.
// The totals are omitted unless they add up at least two rows.
func (o *Options) rows(rows [][]string, v *View) ([][]string, error) {
	header, rest := rows[0], rows[1:]
	if o.Network != "" {
		i, err := column(header, "--network", "network")
		if err != nil {
			return nil, err
		}
		rest = slices.DeleteFunc(rest, func(r []string) bool { return r[i] != o.Network })
	}
	hidden := v.wideOnly
	if o.Output == cli.Wide {
		hidden = nil
	}
	if o.Sort != "" {
		i, err := column(header, "--sort", o.Sort)
		if err != nil {
			return nil, err
		}
		hidden = slices.DeleteFunc(slices.Clone(hidden), func(title string) bool { return title == header[i] })
		slices.SortStableFunc(rest, func(x, y []string) int {
			return cmp.Or(cmp.Compare(amount(y[i]), amount(x[i])), cmp.Compare(x[i], y[i]))
		})
	}
	summed := slices.DeleteFunc(slices.Clone(rest), func(r []string) bool { return r[0] == uplinkRow })
	if first := slices.Index(header, v.firstCounter); first >= 0 && len(summed) > 1 {
		total := make([]string, len(header))
		total[slices.IndexFunc(header, func(title string) bool { return !slices.Contains(hidden, title) })] = "total"
		for i := first; i < len(header); i++ {
			sum, numbers := uint64(0), false
			for _, r := range summed {
				if n, err := strconv.ParseUint(r[i], 10, 64); err == nil {
					sum, numbers = sum+n, true
				}
			}
			if numbers {
				total[i] = strconv.FormatUint(sum, 10)
			}
		}
		rest = append(rest, total)
	}
	return withoutColumns(append([][]string{header}, rest...), hidden), nil
}

// amount returns the number, percentage or duration in a cell. Any other text counts less than all amounts.
func amount(cell string) float64 {
	if n, err := strconv.ParseFloat(strings.TrimSuffix(cell, "%"), 64); err == nil {
		return n
	}
	if d, err := time.ParseDuration(cell); err == nil {
		return d.Seconds()
	}
	return math.Inf(-1)
}

// columnNames returns the titles of columns as flags name them: in lower case, and with dashes for spaces.
func columnNames(header []string) (names []string) {
	for _, h := range header {
		names = append(names, strings.ReplaceAll(strings.ToLower(h), " ", "-"))
	}
	return names
}

// column returns the index of the column with the given name.
func column(header []string, flag, name string) (int, error) {
	titles := columnNames(header)
	if i := slices.Index(titles, strings.ToLower(name)); i >= 0 {
		return i, nil
	}
	has := cmp.Or(cli.DidYouMean("", name, titles), ": it has "+strings.Join(titles, ", "))
	return 0, fmt.Errorf("%s: this view has no column %q%s", flag, name, has)
}
