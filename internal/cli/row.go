// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"io"
	"slices"
)

// Rowf is like [fmt.Fprintf], for a row of a table. It applies [OneLine] to each string, so that a user's text cannot
// add a column or a row.
func Rowf(w io.Writer, format string, cells ...any) {
	cells = slices.Clone(cells)
	for i, cell := range cells {
		if text, ok := cell.(string); ok {
			cells[i] = OneLine(text)
		}
	}
	fmt.Fprintf(w, format, cells...)
}
