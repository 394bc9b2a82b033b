// SPDX-License-Identifier: Apache-2.0

package testkit

import (
	"regexp"
	"strings"
)

var punctuation = regexp.MustCompile(`[^\pL\pN_ -]`)

// Anchor returns the name that GitHub gives to a heading of a Markdown page, as a link has it after the "#".
func Anchor(heading string) string {
	return strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(heading), ""), " ", "-")
}
