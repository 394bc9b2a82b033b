// SPDX-License-Identifier: Apache-2.0

package yamlfile

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"io"
	"iter"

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

// Documents returns the documents of a file that are not empty. Its remedies are for a configuration file, which should
// have only one. An error in one document does not end the sequence, unless the following documents cannot be found or a
// limit is exceeded.
func Documents(file []byte) iter.Seq[Document] {
	return func(yield func(Document) bool) {
		for d := range documents(file, forSettings()) {
			if (d.Err != nil || d.JSON != nil) && !yield(d) {
				return
			}
		}
	}
}

// documents is like Documents, but includes empty documents.
func documents(file []byte, advice *remedies) iter.Seq[Document] {
	return func(yield func(Document) bool) {
		text := toUTF8(file)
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
				yield(Document{Text: text[start:], Err: &Error{Line: lines(text[:end]), Cause: "invalid document separator",
					Remedy: advice.separator}})
				return
			}
			count := 0
			for d := range sectionDocuments(section, outliner{first: line, last: min(last, line+lines(section)), advice: advice}) {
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
				yield(Document{Text: text[end:], Err: &Error{Line: line - 1, Cause: "--- follows a sequence of JSON objects",
					Remedy: "put --- between all objects, or between none"}})
				return
			}
			start = end
		}
	}
}

// toUTF8 decodes a file, and stops one byte beyond the limit of a directory.
func toUTF8(file []byte) []byte {
	// The decoder replaces each invalid byte with three, and does not fail.
	decoded := transform.NewReader(bytes.NewReader(file), unicode.BOMOverride(unicode.UTF8.NewDecoder()))
	text, _ := io.ReadAll(io.LimitReader(decoded, maxDirBytes+1))
	return text
}

func lines(text []byte) int { return bytes.Count(text, []byte("\n")) }

// sectionDocuments decodes the text between two separators, with a copy of b for each document. As in kubectl,
// only the first section of a file can be a sequence of JSON values.
func sectionDocuments(text []byte, b outliner) iter.Seq[Document] {
	return func(yield func(Document) bool) {
		var decoder interface{ Decode(any) error }
		mayBeJSON := b.first == 1
		if mayBeJSON {
			decoder = kubeyaml.NewYAMLOrJSONDecoder(bytes.NewReader(text), sniffBytes)
			mayBeJSON = kubeyaml.IsJSONBuffer(text[:min(len(text), sniffBytes)])
		} else {
			decoder = kubeyaml.NewYAMLToJSONDecoder(bytes.NewReader(text))
		}
		// Only the last step looks beyond one object. Otherwise the work would grow with the square of their number.
		for mayBeJSON {
			d, ok := nextJSON(decoder.Decode, text, b)
			if !ok {
				break
			}
			b.first += lines(d.Text)
			text = text[len(d.Text):]
			if !yield(d) || len(bytes.TrimLeft(text, " \t\r\n")) == 0 {
				return
			}
		}
		yield(lastDocument(decoder.Decode, text, b))
	}
}

// sniffBytes is how far kubectl looks for the brace that begins JSON.
const sniffBytes = 4096

// nextJSON returns the JSON object at the start of text. The function decode must be about to read the same text, and
// is called only if there is such an object.
func nextJSON(decode func(any) error, text []byte, b outliner) (d Document, ok bool) {
	tokens := newJSONTokens(text, b.first)
	if tokens.PeekKind() != jsontext.KindBeginObject {
		return Document{}, false
	}
	if err := b.fromJSON(&d.Outline, tokens, 0); err != nil {
		return Document{Text: text, Err: err}, true
	}
	if tokens.err != nil {
		return Document{}, false
	}
	d.Text = text[:tokens.InputOffset()]
	var raw json.RawMessage
	if err := decode(&raw); err != nil {
		return Document{Text: text, Err: b.explain(err, nil, text)}, true
	}
	d.JSON = raw
	d.Err = b.duplicate
	d.size = b.added()
	return d, true
}

// lastDocument returns all of text as one document. The function decode must be about to read the same text.
func lastDocument(decode func(any) error, text []byte, b outliner) Document {
	// Make the outline first, because the conversion to JSON has no limits of its own.
	outline, yamlErr := b.parse(text)
	if yamlErr != nil && yamlErr.TooLarge {
		return Document{Text: text, Err: yamlErr}
	}
	var raw json.RawMessage
	if err := decode(&raw); err != nil {
		return Document{Text: text, Err: b.explain(err, yamlErr, text), size: b.added()}
	}
	if len(raw) == 0 || string(raw) == "null" {
		raw = nil
	}
	return Document{JSON: raw, Outline: outline, Text: text, Err: cmp.Or(yamlErr, b.duplicate), size: b.added()}
}

func (b *outliner) added() size { return size{bytes: b.aliased, values: b.size.values} }

// parse returns the outline of text, which must be a single YAML document.
func (b *outliner) parse(text []byte) (Outline, *Error) {
	in := meter{text: bytes.NewReader(text), line: b.first, remedy: b.advice.split}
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
	switch top := root.Content[0]; {
	case errors.Is(parser.Decode(&more), io.EOF):
		return o, nil
	case top.Column > 1 && top.Kind == yaml.MappingNode && top.Style&yaml.FlowStyle == 0:
		// The document ends at the first line that is indented less, and kubectl drops the rest.
		return o, &Error{Line: o.Line, Cause: "the first field is indented more than a later one", Remedy: "remove the indentation of this line"}
	}
	return o, b.unseparated()
}

func (b *outliner) unseparated() *Error {
	return &Error{Line: b.first, Cause: "more than one document without a separator",
		Remedy: b.advice.unseparated}
}
