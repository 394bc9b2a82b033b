// SPDX-License-Identifier: Apache-2.0

// Package cli has the code that picot's commands share: flag checks, output formats, version information, and
// suggestions for misspelled names.
package cli

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Suggest makes root and its subcommands suggest similar names when the user types an unknown flag or
// subcommand. cobra already does so for the direct subcommands of root. They also explain a malformed
// value, and complete the values of [SetChoices].
func Suggest(root *cobra.Command) {
	root.SetFlagErrorFunc(explainFlagError)
	completeChoices(root)
	for _, c := range root.Commands() {
		if c.HasSubCommands() {
			c.Args = subcommand
		}
		Suggest(c)
	}
}

func explainFlagError(cmd *cobra.Command, err error) error {
	if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		flag := invalid.GetFlag()
		return fmt.Errorf("--%s %q: %w", flag.Name, invalid.GetValue(), ExplainValue(flag, invalid.Unwrap()))
	}
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok || unknown.GetSpecifiedShortnames() != "" { // a single letter is similar to every short name
		return err
	}
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
	for _, name := range names {
		if strings.HasSuffix(name, "-"+unknown.GetSpecifiedName()) {
			return fmt.Errorf("%w: did you mean --%s?", err, name)
		}
	}
	return fmt.Errorf("%w%s", err, DidYouMean("--", unknown.GetSpecifiedName(), names))
}

// ExplainValue words the error of a flag's Set for a user. pflag explains most of its types itself. But it passes on the
// parser's error for a list, and calls a number that is too large for its flag "not an integer".
func ExplainValue(flag *pflag.Flag, err error) error {
	var largest uint64
	switch flag.Value.Type() {
	case "intSlice":
		return errors.New("give numbers with commas between them, such as 1,2,4, without ranges or spaces")
	case "uint8":
		largest = math.MaxUint8
	case "uint16":
		largest = math.MaxUint16
	case "uint32":
		largest = math.MaxUint32
	default:
		return err
	}
	return fmt.Errorf("must be an integer from 0 to %d", largest)
}

// subcommand validates the arguments of a command that does nothing itself and only has subcommands. It
// rejects any argument as an unknown command.
func subcommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	var names []string
	for _, c := range cmd.Commands() {
		names = append(names, c.Name())
	}
	return fmt.Errorf("unknown command %q for %q%s", args[0], cmd.CommandPath(), DidYouMean("", args[0], names))
}

// DidYouMean returns a "did you mean" question to append to an error about an unknown name. It returns "" if
// none of the names is similar.
func DidYouMean(prefix, unknown string, names []string) string {
	all := &cobra.Command{SuggestionsMinimumDistance: 2}
	for i, n := range names {
		if n != "" && !slices.Contains(names[:i], n) {
			all.AddCommand(&cobra.Command{Use: n, Run: func(*cobra.Command, []string) {}})
		}
	}
	similar := all.SuggestionsFor(unknown)
	if len(similar) == 0 {
		return ""
	}
	return fmt.Sprintf(": did you mean %s%s?", prefix, strings.Join(similar, " or "+prefix))
}
