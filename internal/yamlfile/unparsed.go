// SPDX-License-Identifier: Apache-2.0

package yamlfile

import (
	"bytes"
	"strings"
)

// Unparsed returns the fields of a text that the parsers refuse. They return nothing of such a text, and yet one typo
// in an endpoint must not count as a missing policy. Comments and the contents of strings are no fields.
//
// The result only tells what the author may have meant, and no object is ever built from it. A mistake in the
// punctuation therefore yields too many fields rather than too few.
func Unparsed(file []byte) Candidate {
	return func(yield func(string, string) bool) {
		text := bytes.ReplaceAll(toUTF8(file), []byte{0}, nil) // UTF-16 without a byte order mark
		s := fieldScanner{yield: yield, block: -1}
		for line := range strings.FieldsFuncSeq(string(text), func(r rune) bool { return r == '\n' || r == '\r' }) {
			s.scan(line)
			if s.stopped {
				return
			}
		}
		s.value("")
	}
}

// fieldScanner pairs each key with the scalar that follows it. An unclosed quote or bracket must not hide the later
// fields, so neither has any effect beyond its own line.
type fieldScanner struct {
	yield   func(key, value string) bool
	stopped bool
	key     string // the key that waits for its value, or ""
	block   int    // lines that are indented further belong to a block scalar; -1 outside of one
}

func (s *fieldScanner) value(text string) {
	if s.key != "" && !s.stopped {
		s.stopped = !s.yield(s.key, strings.ReplaceAll(text, `\/`, "/"))
	}
	s.key = ""
}

func (s *fieldScanner) scan(line string) {
	rest := strings.TrimLeft(line, " \t")
	if rest == "" || (s.block >= 0 && len(line)-len(rest) > s.block) {
		s.value(rest)
		return
	}
	s.block = -1
	indent := len(line) - len(strings.TrimLeft(line, " \t-"))
	mayBeKey, strayQuote := true, false
	for rest != "" {
		if next, found := strings.CutPrefix(rest, `\n`); found { // echo writes a line end so without -e
			rest = next
			mayBeKey = true
			continue
		}
		text, n := scalar(rest)
		first := rest[0]
		rest = rest[max(n, 1):]
		switch {
		case first == '#' && !strayQuote:
			return
		case first == ',':
			s.value("")
			mayBeKey = true
		case first == '{':
			mayBeKey = true
		case n == 0:
			strayQuote = strayQuote || first == '"' || first == '\''
		case (first == '|' || first == '>') && strings.Trim(text[1:], "+-123456789") == "" && endsLine(rest):
			s.block = indent
			if mayBeKey { // an item of a list
				s.block = indent - 1
			}
		case first == '&' || first == '!' || text == "-": // an anchor, a tag or a dash precedes the scalar
		default:
			s.value(text)
			if mayBeKey || strings.HasPrefix(strings.TrimLeft(rest, " \t\"'"), ":") {
				s.key = strings.ReplaceAll(text, `\/`, "/")
			}
			mayBeKey = false
		}
	}
}

func endsLine(rest string) bool {
	rest = strings.TrimLeft(rest, " \t")
	return rest == "" || rest[0] == '#'
}

// scalar returns the word or quoted string at the start of a line's rest, and its length with the quotes. The length is
// 0 for punctuation, and for a quote that begins no well-formed string.
func scalar(rest string) (text string, n int) {
	quote := rest[0]
	if quote != '"' && quote != '\'' {
		for n < len(rest) && rest[n] > ' ' && rest[n] <= '~' && !strings.ContainsRune(`{}[],:;="'`, rune(rest[n])) {
			if strings.HasPrefix(rest[n:], `\n`) {
				break
			}
			if rest[n] == '\\' && n+1 < len(rest) {
				n++
			}
			n++
		}
		return rest[:n], n
	}
	for n = 1; n < len(rest) && rest[n] != quote; n++ {
		if rest[n] == '\\' && quote == '"' {
			n++
		}
	}
	if n >= len(rest) {
		return "", 0
	}
	// After a missing quote, the text between two strings looks like a string. What follows tells them apart.
	if after := strings.TrimLeft(rest[n+1:], " \t"); after != "" && !strings.ContainsRune(`:,}]#'`, rune(after[0])) {
		return "", 0
	}
	return rest[1:n], n + 1
}
