// SPDX-License-Identifier: Apache-2.0

package yamlfile

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"regexp"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
	kubeyaml "k8s.io/apimachinery/pkg/util/yaml"
)

// Document is one YAML document or JSON value of a file. If Err is set, only Text is valid.
type Document struct {
	JSON    []byte
	Outline Outline
	Text    []byte // the part of the file that this document or its error covers, in UTF-8
	Err     *Error

	size size // what the document adds to the size of the file's text
}

// Documents returns the documents of a file that are not empty. An error in one document does not end the sequence,
// unless the following documents cannot be found or a limit is exceeded.
func Documents(file []byte) iter.Seq[Document] {
	return func(yield func(Document) bool) {
		for d := range documents(file) {
			if (d.Err != nil || d.JSON != nil) && !yield(d) {
				return
			}
		}
	}
}

// documents is like Documents, but includes empty documents.
func documents(file []byte) iter.Seq[Document] {
	return func(yield func(Document) bool) {
		// The decoder replaces each invalid byte with three, and does not fail.
		decoded := transform.NewReader(bytes.NewReader(file), unicode.BOMOverride(unicode.UTF8.NewDecoder()))
		text, _ := io.ReadAll(io.LimitReader(decoded, maxDirBytes+1))
		if err := (size{bytes: len(text)}).checkDir(); err != nil {
			yield(Document{Err: err})
			return
		}
		if grown := len(text) - len(file); grown > 0 && !yield(Document{size: size{bytes: grown}}) {
			return
		}
		last := 1 + lines(text)
		if !bytes.HasSuffix(text, []byte("\n")) {
			text = append(text, '\n') // YAMLReader loses an unterminated line that exactly fills its buffer
		}
		unread := bytes.NewReader(text)
		buffer := bufio.NewReader(unread)
		sections := kubeyaml.NewYAMLReader(buffer)
		for line, start := 1, 0; ; {
			section, err := sections.Read()
			end := len(text) - unread.Len() - buffer.Buffered()
			switch {
			case errors.Is(err, io.EOF):
				return
			case err != nil:
				yield(Document{Text: text[start:], Err: &Error{Line: lines(text[:end]), Reason: "invalid document separator",
					Remedy: separatorRemedy}})
				return
			}
			count := 0
			for d := range sectionDocuments(section, line, min(last, line+lines(section))) {
				if !yield(d) || (d.Err != nil && d.Err.TooLarge) {
					return
				}
				if d.JSON != nil {
					count++
				}
			}
			separated := lines(text[start:end]) > lines(section)
			line += lines(text[start:end])
			if count > 1 && separated {
				yield(Document{Text: text[end:], Err: &Error{Line: line - 1, Reason: "--- follows a sequence of JSON objects",
					Remedy: "put --- between all objects, or between none", SkipsObjects: true}})
				return
			}
			start = end
		}
	}
}

func lines(text []byte) int { return bytes.Count(text, []byte("\n")) }

// sectionDocuments decodes the text between two separators, which has the given lines of the file. As in kubectl,
// only the first section of a file can be a sequence of JSON values.
func sectionDocuments(text []byte, line, last int) iter.Seq[Document] {
	return func(yield func(Document) bool) {
		var decoder interface{ Decode(any) error }
		mayBeJSON := line == 1
		if mayBeJSON {
			decoder = kubeyaml.NewYAMLOrJSONDecoder(bytes.NewReader(text), 4096)
		} else {
			decoder = kubeyaml.NewYAMLToJSONDecoder(bytes.NewReader(text))
		}
		for {
			d, rest := next(decoder.Decode, text, outliner{first: line, last: last}, mayBeJSON)
			if !yield(d) || len(bytes.TrimSpace(rest)) == 0 {
				return
			}
			line += lines(text[:len(text)-len(rest)])
			text = rest
		}
	}
}

// next returns the document at the start of text, and the text after it if it is a JSON object. The function decode
// must be about to read the same text.
func next(decode func(any) error, text []byte, b outliner, mayBeJSON bool) (d Document, rest []byte) {
	// Make the outline first, because the conversion to JSON has no limits of its own.
	checked := b
	outline, yamlErr := checked.parse(text)
	if yamlErr != nil && yamlErr.TooLarge {
		return Document{Text: text, Err: yamlErr}, nil
	}
	var raw json.RawMessage
	if err := decode(&raw); err != nil {
		return Document{Text: text, Err: b.explain(err, yamlErr, text), size: checked.added()}, nil
	}
	d = Document{JSON: raw, Outline: outline, Text: text, Err: cmp.Or(yamlErr, checked.duplicate), size: checked.added()}
	rest, verbatim := bytes.CutPrefix(bytes.TrimLeft(text, " \t\r\n"), raw)
	if !mayBeJSON || !verbatim || !kubeyaml.IsJSONBuffer(raw) {
		if len(raw) == 0 || string(raw) == "null" {
			d.JSON = nil
		}
		return d, nil
	}
	d = Document{JSON: raw, Text: text[:len(text)-len(rest)]}
	tokens := jsonTokens{Decoder: json.NewDecoder(bytes.NewReader(d.Text)), text: d.Text, line: b.first}
	tokens.UseNumber()
	b.size.bytes = len(raw)
	d.Err = b.fromJSON(&d.Outline, &tokens, 0)
	d.Err = cmp.Or(d.Err, b.duplicate)
	d.size = b.added()
	return d, rest
}

func (b *outliner) added() size { return size{bytes: b.aliased, values: b.size.values} }

// parse returns the outline of text, which must be a single YAML document.
func (b *outliner) parse(text []byte) (Outline, *Error) {
	in := meter{text: bytes.NewReader(text), line: b.first}
	parser := yaml.NewDecoder(&in)
	var root, more yaml.Node
	err := parser.Decode(&root)
	switch {
	case in.exceeded != nil:
		return Outline{}, in.exceeded
	case errors.Is(err, io.EOF):
		return Outline{}, nil
	case err != nil:
		return Outline{}, b.syntaxError(err, text)
	}
	o := Outline{Line: b.line(root.Content[0].Line)}
	if err := b.fromYAML(&o, root.Content[0], 0); err != nil {
		return Outline{}, err
	}
	if !errors.Is(parser.Decode(&more), io.EOF) {
		return o, b.unseparated()
	}
	return o, nil
}

func (b *outliner) unseparated() *Error {
	return &Error{Line: b.first, Reason: "more than one document without a separator",
		Remedy: unseparatedRemedy, SkipsObjects: true}
}

var (
	yamlMessage = regexp.MustCompile(`(?s)^(?:error converting YAML to JSON: )?(?:yaml: )?(?:line (\d+): )?(.{0,200})`)
	unprintable = regexp.MustCompile(`[^\t\n\r -~\x{85}\x{a0}-\x{fffd}\x{10000}-\x{10ffff}]`) // what YAML forbids
	quotedKey   = regexp.MustCompile(`^\s*\{\s*"`)
)

// explain words the decoder's error. For text that begins with a brace, the decoder returns the error of its attempt to
// read JSON, which would mislead the author of YAML such as {a: b}.
func (b *outliner) explain(err error, yamlErr *Error, text []byte) *Error {
	if errors.Is(err, io.EOF) {
		return b.unseparated()
	}
	if errors.As(err, new(kubeyaml.YAMLSyntaxError)) {
		return b.syntaxError(err, text)
	}
	var syntax *json.SyntaxError
	if quotedKey.Match(text) && errors.As(json.Unmarshal(text, new(struct{})), &syntax) {
		line := b.line(1 + lines(text[:max(syntax.Offset-1, 0)]))
		if strings.Contains(syntax.Error(), "exceeded max depth") {
			return b.count(line, maxDepth+1, 0)
		}
		return &Error{Line: line, Reason: syntax.Error(), Remedy: "fix the JSON"}
	}
	return cmp.Or(yamlErr, b.syntaxError(err, text))
}

// syntaxError words an error of a YAML parser.
func (b *outliner) syntaxError(err error, text []byte) *Error {
	m := yamlMessage.FindStringSubmatch(err.Error())
	n, _ := strconv.Atoi(m[1]) // without a line, name the document's first
	e := &Error{Line: b.line(n), Reason: m[2], Remedy: "fix the YAML"}
	if at := unprintable.FindIndex(text); at != nil && strings.Contains(e.Reason, "control characters") {
		e.Line = b.line(1 + lines(text[:at[0]])) // the parser names no line
		e.Remedy = fmt.Sprintf("remove the character %U", bytes.Runes(text[at[0]:at[1]])[0])
	} else if before, _, found := bytes.Cut(text, []byte("\n\ufeff")); found {
		e.Line = b.line(2 + lines(before))
		e.Remedy = "remove the byte order mark (U+FEFF) from the start of this line; joining files with cat leaves it there"
	}
	switch {
	case strings.Contains(e.Reason, "exceeded max depth"):
		return b.count(e.Line, maxDepth+1, 0)
	case strings.Contains(e.Reason, "excessive aliasing"):
		e.Reason = "the document exceeds the YAML parser's limit on aliases"
		e.Remedy = aliasRemedy
		e.TooLarge = true
	case bytes.IndexByte(text, 0) >= 0:
		e.Remedy = "save the file as UTF-8, or as UTF-16 with a byte order mark"
	case bytes.HasPrefix(text, []byte("%")):
		e.Remedy = "remove the lines that begin with %, which kubectl refuses too"
	case strings.Contains(e.Reason, "unknown escape") && bytes.Contains(text, []byte(`\/`)):
		e.Remedy = `write / instead of \/, which only a file of pure JSON may contain`
	}
	return e
}
