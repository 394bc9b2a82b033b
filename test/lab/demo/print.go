// SPDX-License-Identifier: Apache-2.0

package demo

import (
	"fmt"
	"io"

	"picot.dev/picot/internal/cli"
)

// Print writes the check as a row of the demo's table. The columns have fixed widths, so that each row can
// be printed as soon as its check ends.
func (c Check) Print(w io.Writer) {
	state := "ok"
	if !c.OK {
		state = "FAILED"
	}
	const width = 96
	for i, line := range cli.Wrap(c.Detail, width) {
		if i == 0 {
			fmt.Fprintf(w, "%-6s  %-24s  %s\n", state, c.Name, line)
		} else {
			fmt.Fprintf(w, "%-6s  %-24s  %s\n", "", "", line)
		}
	}
}
