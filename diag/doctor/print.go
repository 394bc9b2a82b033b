// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"picot.dev/picot/internal/cli"
)

// Print writes the report as a table, JSON or YAML. If quiet is true, it prints only warnings and failures.
func (r Report) Print(out io.Writer, output string, quiet bool) error {
	if quiet {
		r.Checks = slices.DeleteFunc(slices.Clone(r.Checks), func(c Check) bool { return c.Outcome == OK || c.Outcome == NotApplicable })
	}
	if output == "table" {
		return r.printTable(out)
	}
	return cli.Write(out, output, r)
}

// printTable prints one line for each check, and the check's remedy on the next line.
func (r Report) printTable(out io.Writer) error {
	w := cli.NewTable(out)
	fmt.Fprintln(w, "OUTCOME\tPART\tOBJECT\tCHECK\tFOUND")
	for _, c := range mergeAlike(r.Checks) {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", c.Outcome, c.Part, cmp.Or(c.Object, "-"), c.Check, cli.OneLine(c.Found))
		if c.Remedy != "" {
			fmt.Fprintf(w, "\t\t\t\t=> %s\n", cli.OneLine(c.Remedy))
		}
	}
	fmt.Fprintf(w, "\n%s: %d fail, %d warn\n", r.Node, r.Failed, r.Warned)
	return w.Flush()
}

// mergeAlike merges successful checks that differ only in their object into one line.
func mergeAlike(checks []Check) []Check {
	var out []Check
	first, more := map[Check]int{}, map[int]int{}
	for _, c := range checks {
		key := c
		key.Object = ""
		if at, ok := first[key]; ok && c.Remedy == "" && c.Object != "" {
			more[at]++
			continue
		}
		if c.Object != "" {
			first[key] = len(out)
		}
		out = append(out, c)
	}
	for at, n := range more {
		out[at].Object += fmt.Sprintf(" and %d more", n)
	}
	return out
}
