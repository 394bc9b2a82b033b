// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"bufio"
	"fmt"
	"io"
	"regexp"
	"strings"
)

// WriteGoFormat prints the report in the format of "go test -bench", so that benchstat can compare reports
// (https://go.dev/design/14313-benchmark-format). A comparison gets one line for each pair of runs, with
// picot's result and its ratio to the peer's. Any other row gets one line with its median.
func (r *Report) WriteGoFormat(w io.Writer) error {
	out := bufio.NewWriter(w)
	fmt.Fprintf(out, "cpu: %s\nkernel: %s\n", r.Machine.CPU, r.Machine.Kernel)
	for _, row := range r.Rows {
		// Spaces separate the fields of a line, so neither name nor unit may contain one.
		name := "BenchmarkPicot/" + row.Benchmark + "/" + oneWord(row.Name)
		unit := strings.ReplaceAll(row.Unit, " ", "-")
		if len(row.OursRuns) == 0 && row.Ours.N > 0 {
			fmt.Fprintf(out, "%s 1 %g %s\n", name, row.Ours.Median, unit)
		}
		for i, ours := range row.OursRuns {
			fmt.Fprintf(out, "%s 1 %g %s", name, ours, unit)
			if i < len(row.PeerRuns) && row.PeerRuns[i] > 0 {
				fmt.Fprintf(out, " %g ratio", ours/row.PeerRuns[i])
			}
			fmt.Fprintln(out)
		}
	}
	return out.Flush()
}

var notInWord = regexp.MustCompile(`[^a-z0-9]+`)

// oneWord returns the letters and digits of s in lower case, with hyphens in place of all other characters.
func oneWord(s string) string {
	return strings.Trim(notInWord.ReplaceAllString(strings.ToLower(s), "-"), "-")
}
