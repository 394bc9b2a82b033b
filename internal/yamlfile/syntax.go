// SPDX-License-Identifier: Apache-2.0

package yamlfile

import (
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"

	kubeyaml "k8s.io/apimachinery/pkg/util/yaml"
)

// The YAML parsers return their errors only as text. TestTheParsersStillWordTheirErrorsAsExpected makes them produce
// this form and each of these reasons.
var yamlMessage = regexp.MustCompile(`(?s)^(?:error converting YAML to JSON: )?(?:yaml: )?(?:line (\d+): )?(.{0,200})`)

const (
	parserTooDeep       = "exceeded max depth of 10000"
	parserAliasing      = "document contains excessive aliasing"
	parserUnknownEscape = "found unknown escape character"
	parserNoKey         = "did not find expected key"
	parserNoDash        = "did not find expected '-' indicator"
	parserOpenList      = "did not find expected ',' or ']'"
	parserOpenMapping   = "did not find expected ',' or '}'"
)

// unprintable matches the characters that YAML forbids.
var unprintable = regexp.MustCompile(`[^\t\n\r -~\x{85}\x{a0}-\x{fffd}\x{10000}-\x{10ffff}]`)

// explain words the decoder's error. For text that begins with a brace, the decoder returns the error of its attempt to
// read JSON, which would mislead the author of YAML such as {a: b}.
func (b *outliner) explain(err error, yamlErr *Error, text []byte) *Error {
	if errors.Is(err, io.EOF) {
		return b.unseparated()
	}
	if yamlErr != nil && (yamlErr.Cause == parserOpenList || yamlErr.Cause == parserOpenMapping) && !beginsAsJSON(text) {
		return yamlErr // it has the line of the opening bracket, and the decoder's error that of some later token
	}
	if errors.As(err, new(kubeyaml.YAMLSyntaxError)) {
		return b.syntaxError(err, text)
	}
	var syntax *json.SyntaxError
	if beginsAsJSON(text) && errors.As(json.Unmarshal(text, new(struct{})), &syntax) {
		return &Error{Line: b.line(1 + lines(text[:max(syntax.Offset-1, 0)])), Cause: syntax.Error(), Remedy: "fix the JSON"}
	}
	return cmp.Or(yamlErr, b.syntaxError(err, text))
}

// beginsAsJSON reports whether text begins with a mapping whose first key is in double quotes.
func beginsAsJSON(text []byte) bool {
	tokens := newJSONTokens(text, 1)
	return tokens.next().Kind() == jsontext.KindBeginObject && tokens.PeekKind() == jsontext.KindString
}

// parserError returns the reason in an error of a YAML parser, and its line in the document or 0.
func parserError(err error) (line int, reason string) {
	m := yamlMessage.FindStringSubmatch(err.Error())
	line, _ = strconv.Atoi(m[1])
	// For these errors, the parsers count lines from 0.
	if line > 0 && slices.Contains([]string{parserNoKey, parserNoDash, parserOpenList, parserOpenMapping}, m[2]) {
		line++
	}
	return line, m[2]
}

// syntaxError words an error of a YAML parser.
func (b *outliner) syntaxError(err error, text []byte) *Error {
	line, reason := parserError(err)
	e := &Error{Line: b.line(line), Cause: reason, Remedy: "fix the YAML"}
	if at := unprintable.FindIndex(text); at != nil {
		e.Line = b.line(1 + lines(text[:at[0]])) // the parser names no line
		e.Cause = "control characters are not allowed"
		e.Remedy = fmt.Sprintf("remove the character %U", bytes.Runes(text[at[0]:at[1]])[0])
	} else if before, _, found := bytes.Cut(text, []byte("\n\ufeff")); found {
		e.Line = b.line(2 + lines(before))
		e.Remedy = "remove the byte order mark (U+FEFF) from the start of this line; joining files with cat leaves it there"
	}
	switch {
	case reason == parserTooDeep:
		return b.count(e.Line, maxDepth+1, 0)
	case reason == parserAliasing:
		e.Cause = "the document exceeds the YAML parser's limit on aliases"
		e.Remedy = b.advice.alias
		e.TooLarge = true
	case bytes.IndexByte(text, 0) >= 0:
		e.Remedy = "save the file as UTF-8, or as UTF-16 with a byte order mark"
	case bytes.HasPrefix(text, []byte("%")):
		e.Remedy = "remove the lines that begin with %, which kubectl refuses too"
	case e.Cause == parserUnknownEscape && bytes.Contains(text, []byte(`\/`)):
		e.Remedy = `write / instead of \/, which only a file of pure JSON may contain`
	}
	return e
}
