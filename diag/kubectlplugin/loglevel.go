// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"regexp"
	"slices"
	"strconv"
)

// SpellOutLogLevel returns the arguments for [Command], with --v in place of kubectl's -v6, -v=6 and -v 6. In trace, a -v
// without a level means --verbose, and pflag cannot give a letter two meanings.
func SpellOutLogLevel(args []string) []string {
	joined := regexp.MustCompile(`^-v=?(\d+)$`)
	spelled := slices.Clone(args)
	for i, arg := range spelled {
		spelled[i] = joined.ReplaceAllString(arg, "--v=$1")
	}
	for i := 1; i < len(spelled); i++ {
		// A pod's name can be a number too.
		if _, err := strconv.Atoi(spelled[i]); err == nil && spelled[i-1] == "-v" && !isCompleteTrace(spelled) {
			spelled[i-1] = "--v"
		}
	}
	return spelled
}

// isCompleteTrace reports whether trace accepts the arguments as they are.
func isCompleteTrace(args []string) bool {
	cmd, rest, err := Command().Find(args)
	return err == nil && cmd.Name() == "trace" && cmd.ParseFlags(rest) == nil && cmd.ValidateArgs(cmd.Flags().Args()) == nil
}
