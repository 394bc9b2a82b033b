// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"unicode"

	"golang.org/x/term"
	"sigs.k8s.io/yaml"
)

// CheckOutput returns an error unless the value of --output is one of the formats.
func CheckOutput(output string, formats ...string) error {
	if slices.Contains(formats, output) {
		return nil
	}
	last := len(formats) - 1
	return fmt.Errorf("--output %q: give %s or %s", output, strings.Join(formats[:last], ", "), formats[last])
}

// Write writes v as YAML if output is "yaml", and otherwise as indented JSON. A [json.RawMessage] keeps its layout.
func Write(w io.Writer, output string, v any) (err error) {
	body, raw := v.(json.RawMessage)
	if !raw {
		body, err = json.MarshalIndent(v, "", "  ")
		if err != nil {
			return err
		}
		body = append(body, '\n')
	}
	if output == "yaml" {
		body, err = yaml.JSONToYAML(body)
		if err != nil {
			return err
		}
	}
	_, err = w.Write(body)
	return err
}

// NewTable returns a writer that aligns tab-separated columns. The caller must flush it.
func NewTable(w io.Writer) *tabwriter.Writer { return tabwriter.NewWriter(w, 0, 4, 2, ' ', 0) }

// OneLine joins the lines of s, so that s fits into a cell of a table. It replaces other unprintable characters by
// spaces, because s may quote a tenant, who must not control the user's terminal.
func OneLine(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, strings.ReplaceAll(s, "\n", "; "))
}

// IsTerminal reports whether w is a terminal.
func IsTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}
