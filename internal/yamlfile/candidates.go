// SPDX-License-Identifier: Apache-2.0

package yamlfile

import (
	"cmp"
	"iter"
	"slices"
	"strings"
	"unicode"
)

// A Candidate is a part of a refused document that its author may have meant as an object. It yields the object's own
// fields with their values, and then the keys of its annotations and its spec without values. A key may repeat.
type Candidate iter.Seq2[string, string]

// Own returns the object itself as a candidate. If its text could not be parsed, the candidate has all fields of that
// text, because their nesting is unknown.
func (o *Object) Own() Candidate {
	if !o.parsed() {
		// A document that is one string, as jq prints it without -r, may hold an object.
		return Unparsed(slices.Concat(o.Text, []byte("\n"+o.Outline.Text)))
	}
	return func(yield func(string, string) bool) {
		if o.Kind == "" || yield("kind", o.Kind) { // an item of a typed list has no field for its kind
			o.Outline.candidate(yield)
		}
	}
}

// Nested returns the mappings inside the object that have metadata or a spec of their own. Wrong indentation or a
// misspelt List puts an object there. A mere reference to an object, such as an owner reference, has neither.
func (o *Object) Nested() iter.Seq[Candidate] {
	return func(yield func(Candidate) bool) {
		if o.parsed() {
			o.Outline.nested(yield)
		}
	}
}

// parsed reports whether the outline covers all of the object's text.
func (o *Object) parsed() bool {
	return len(o.Outline.Parts) > 0 && (o.Err == nil || !o.Err.SkipsObjects)
}

func (o *Outline) nested(yield func(Candidate) bool) bool {
	isBody := func(field Outline) bool {
		return len(field.Parts) > 0 && (field.is("metadata") || field.is("spec"))
	}
	for i := range o.Parts {
		part := &o.Parts[i]
		if (slices.ContainsFunc(part.Parts, isBody) && !yield(part.candidate)) || !part.nested(yield) {
			return false
		}
	}
	return true
}

func (o *Outline) candidate(yield func(key, value string) bool) {
	var inner []Outline
	for _, field := range o.Parts {
		// In braces, YAML reads a:b without a space as one key.
		key, value, _ := strings.Cut(field.Key, ":")
		value = cmp.Or(field.Text, value)
		switch {
		case field.is("spec"):
			inner = append(inner, field.Parts...)
		case field.is("metadata"):
			if annotations := field.Part("annotations"); annotations != nil {
				inner = append(inner, annotations.Parts...)
			}
		case len(field.Parts) == 1: // a value in brackets, or after a dash
			value = field.Parts[0].Text
		}
		if !yield(key, value) {
			return
		}
	}
	for _, field := range inner {
		if !yield(field.Key, "") {
			return
		}
	}
}

func (o *Outline) is(key string) bool { return strings.EqualFold(o.Key, key) }

// IsKind reports whether the value of a field "kind" gives one of the kinds, or a list of it. It allows any letter case,
// the plural, and stray punctuation.
func IsKind(value string, kinds ...string) bool {
	value = strings.TrimFunc(value, func(r rune) bool { return !unicode.IsLetter(r) })
	return slices.ContainsFunc(kinds, func(kind string) bool {
		return strings.EqualFold(value, kind) || strings.EqualFold(value, kind+"s") || strings.EqualFold(value, kind+"List")
	})
}
