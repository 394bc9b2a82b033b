// SPDX-License-Identifier: Apache-2.0

package yamlfile

import (
	"bytes"
	"encoding/json/jsontext"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Outline records where and how a value and its parts are written, which its JSON no longer shows.
type Outline struct {
	Key   string    // the field's name, or the item's index
	Line  int       // the line in the file; for a field, the line of its name
	Text  string    // a scalar as it was typed, without quotes
	Parts []Outline // the fields of a mapping or the items of a list
}

// Part returns the field or item with the given key, or nil. Of a field that a merge key overrides, it returns the one
// that is in effect. A nil outline has no parts.
func (o *Outline) Part(key string) *Outline {
	if o == nil {
		return nil
	}
	// Each item of a long list may have an error, so do not search for it.
	if i, err := strconv.ParseUint(key, 10, 31); err == nil && int(i) < len(o.Parts) && o.Parts[i].Key == key {
		return &o.Parts[i]
	}
	for i := len(o.Parts) - 1; i >= 0; i-- {
		if o.Parts[i].Key == key {
			return &o.Parts[i]
		}
	}
	return nil
}

// LineOf returns the line of a field such as spec.prefixes[1]. If the field is missing, LineOf returns the line of its
// nearest parent.
func (o *Outline) LineOf(path string) int {
	for key := range strings.FieldsFuncSeq(path, func(r rune) bool { return r == '.' || r == '[' || r == ']' }) {
		part := o.Part(key)
		if part == nil {
			break
		}
		o = part
	}
	return o.Line
}

// outliner makes the outline of one document, and checks the document's limits and keys.
type outliner struct {
	first, last int // the document's lines in the file
	advice      *remedies
	size        size
	aliased     int // the bytes that aliases add
	inAlias     int
	duplicate   *Error
}

// line converts a line of the document to a line of the file. The cap is needed because YAML also counts characters
// other than newline as line breaks.
func (b *outliner) line(n int) int { return min(b.first+max(n, 1)-1, b.last) }

// count adds one value.
func (b *outliner) count(line, depth, length int) *Error {
	if depth > maxDepth {
		return tooLarge(line, "the nesting", maxDepth, "levels", "correct the brackets, indentation or aliases, or remove the file")
	}
	b.size.bytes += length
	if depth > 0 {
		b.size.values++
	}
	if b.inAlias > 0 {
		b.aliased += length
		return b.size.checkDocument(b.first, "with its aliases expanded, the document", b.advice.alias)
	}
	return b.size.checkDocument(b.first, "the document", b.advice.split)
}

// unique records an error for the first key that occurs twice in a mapping.
func (b *outliner) unique(seen map[string]bool, field *Outline) {
	if seen[field.Key] && b.duplicate == nil {
		b.duplicate = &Error{Line: field.Line, Cause: fmt.Sprintf("key %.80q already set in map", field.Key),
			Remedy: b.advice.duplicate}
	}
	seen[field.Key] = true
}

// fromYAML completes o, which has its key and line, from the node n.
func (b *outliner) fromYAML(o *Outline, n *yaml.Node, depth int) *Error {
	if n.Kind == yaml.AliasNode {
		b.inAlias++
		defer func() { b.inAlias-- }()
		n = n.Alias
	}
	o.Text = n.Value
	if err := b.count(o.Line, depth, len(n.Value)); err != nil {
		return err
	}
	if n.Kind == yaml.MappingNode {
		return b.fromMapping(o, n, depth)
	}
	o.Parts = make([]Outline, len(n.Content))
	for i, item := range n.Content {
		o.Parts[i] = Outline{Key: strconv.Itoa(i), Line: b.line(item.Line)}
		if err := b.fromYAML(&o.Parts[i], item, depth+1); err != nil {
			return err
		}
	}
	return nil
}

func (b *outliner) fromMapping(o *Outline, n *yaml.Node, depth int) *Error {
	seen := map[string]bool{}
	o.Parts = make([]Outline, 0, len(n.Content)/2)
	for pair := range slices.Chunk(n.Content, 2) {
		key, value := pair[0], pair[1]
		name := Outline{Line: b.line(key.Line)}
		b.size.values-- // a key and its value count as one
		if err := b.fromYAML(&name, key, depth+1); err != nil {
			return err
		}
		field := Outline{Key: name.Text, Line: name.Line}
		if err := b.fromYAML(&field, value, depth+1); err != nil {
			return err
		}
		switch {
		case key.Tag != "!!merge":
			b.unique(seen, &field)
			o.Parts = append(o.Parts, field)
		case value.Kind == yaml.SequenceNode:
			for _, merged := range slices.Backward(field.Parts) {
				o.Parts = append(o.Parts, merged.Parts...)
			}
		default:
			o.Parts = append(o.Parts, field.Parts...)
		}
	}
	return nil
}

// jsonTokens reads JSON, and tracks the line. The YAML parser cannot do this job, because it rejects some JSON.
type jsonTokens struct {
	*jsontext.Decoder
	text []byte
	line int
	read int64 // the offset up to which lines are counted
	err  error // why the text is not JSON
}

func newJSONTokens(text []byte, line int) *jsonTokens {
	// The decoder reads a bytes.Buffer in place.
	return &jsonTokens{text: text, line: line,
		Decoder: jsontext.NewDecoder(bytes.NewBuffer(text), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))}
}

// next returns the next token. After an error it returns only invalid tokens.
func (t *jsonTokens) next() (token jsontext.Token) {
	if t.err != nil {
		return token
	}
	token, t.err = t.ReadToken()
	t.line += lines(t.text[t.read:t.InputOffset()])
	t.read = t.InputOffset()
	return token
}

// more reports whether the current object or array has another part.
func (t *jsonTokens) more() bool {
	kind := t.PeekKind()
	return t.err == nil && kind != jsontext.KindEndObject && kind != jsontext.KindEndArray
}

// fromJSON completes o from the next value. It returns an error only for a limit, and leaves a syntax error in t.
func (b *outliner) fromJSON(o *Outline, t *jsonTokens, depth int) *Error {
	token := t.next()
	if t.err != nil {
		return nil
	}
	if o.Line == 0 {
		o.Line = t.line
	}
	kind := token.Kind()
	nested := kind == jsontext.KindBeginObject || kind == jsontext.KindBeginArray
	b.size.bytes = int(t.read)
	if err := b.count(o.Line, depth, 0); err != nil {
		return err
	}
	if !nested {
		o.Text = token.String()
		return nil
	}
	seen := map[string]bool{}
	for t.more() {
		part := Outline{Key: strconv.Itoa(len(o.Parts))}
		if kind == jsontext.KindBeginObject {
			part.Key = t.next().String()
			part.Line = t.line
			b.unique(seen, &part)
		}
		if err := b.fromJSON(&part, t, depth+1); err != nil {
			return err
		}
		o.Parts = append(o.Parts, part)
	}
	t.next() // the closing bracket
	return nil
}
