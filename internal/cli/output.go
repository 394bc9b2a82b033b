// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"io"
	"os"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"picot.dev/picot/internal/usertext"
)

// NewTable returns a writer that aligns tab-separated columns. The caller must flush it.
func NewTable(w io.Writer) *tabwriter.Writer { return tabwriter.NewWriter(w, 0, 4, 2, ' ', 0) }

// OneLine joins the lines of s, so that s fits into a cell of a table. It makes invisible characters visible, because s
// may quote a tenant, who must not control the user's terminal.
func OneLine(s string) string {
	return usertext.Line(strings.NewReplacer("\n", "; ", "\t", " ").Replace(s))
}

// EscapeOutput makes root and its subcommands print invisible characters as escapes, except newlines and tabs. That
// includes output to a pipe, which often ends at a terminal. A command must write binary data to [Unescaped].
func EscapeOutput(root *cobra.Command) {
	for _, c := range root.Commands() {
		EscapeOutput(c)
	}
	run := root.RunE
	if run == nil {
		return
	}
	root.RunE = func(cmd *cobra.Command, args []string) error {
		top := cmd.Root()
		top.SetOut(escaper{Unescaped(top.OutOrStdout())})
		top.SetErr(escaper{Unescaped(top.ErrOrStderr())})
		return run(cmd, args)
	}
}

// escaper applies [usertext.Lines] to each write.
type escaper struct{ to io.Writer }

func (e escaper) Write(text []byte) (int, error) {
	if _, err := io.WriteString(e.to, usertext.Lines(string(text))); err != nil {
		return 0, err
	}
	return len(text), nil
}

// Unescaped returns a writer to the destination of w to which [EscapeOutput] does not apply.
func Unescaped(w io.Writer) io.Writer {
	if e, ok := w.(escaper); ok {
		return e.to
	}
	return w
}

// IsTerminal reports whether w is a terminal.
func IsTerminal(w io.Writer) bool {
	f, ok := Unescaped(w).(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}
