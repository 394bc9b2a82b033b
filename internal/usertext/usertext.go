// SPDX-License-Identifier: Apache-2.0

// Package usertext keeps a name or message that a user chose from acting on the shell or terminal of its reader. For
// example, a tenant can name a device "$(reboot)", or put an escape sequence into an annotation.
package usertext

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// plainWord matches the words to which no shell gives a meaning. zsh expands a word that begins with "=".
var plainWord = regexp.MustCompile(`^[\w@%+:,./-][\w@%+:,./=-]*$`)

// Shell returns s as one word of a POSIX shell command. It returns a plain word unchanged. The result is safe to print:
// if s has invisible characters, it uses the quoting $'...' of POSIX.1-2024.
//
// Do not put the result between other quotes. No quoting keeps a program from reading a leading dash as an option, so
// put such a word after "--" or after a keyword, as in "ip link set dev".
func Shell(s string) string {
	if plainWord.MatchString(s) {
		return s
	}
	if Line(s) == s {
		return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
	}
	var word strings.Builder
	for _, b := range []byte(s) {
		// An octal quote also keeps the word closed in a shell that lacks this quoting.
		if b <= ' ' || b > '~' || b == '\'' || b == '\\' {
			fmt.Fprintf(&word, `\%03o`, b)
		} else {
			word.WriteByte(b)
		}
	}
	return "$'" + word.String() + "'"
}

// Line returns s with each invisible character replaced by an escape such as \u001b. That includes control characters,
// line breaks, tabs and bidirectional overrides. A byte that is not UTF-8 becomes U+FFFD.
func Line(s string) string { return escape(s, "") }

// Lines is like [Line], but keeps newlines and tabs. The escapes are those of JSON, so JSON keeps its meaning.
func Lines(s string) string { return escape(s, "\n\t") }

func escape(s, keep string) string {
	hidden := func(r rune) bool { return !unicode.IsGraphic(r) && !strings.ContainsRune(keep, r) }
	if utf8.ValidString(s) && !strings.ContainsFunc(s, hidden) {
		return s
	}
	var text strings.Builder
	for _, r := range s {
		if !hidden(r) {
			text.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&text, `\u%04x`, unit)
		}
	}
	return text.String()
}
