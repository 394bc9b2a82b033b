// SPDX-License-Identifier: Apache-2.0

package savedtest

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// value is one value in the meaning of some data.
type value struct {
	line  string // the line in a .txt file; empty for a nil pointer or an empty map
	field string // the path without indexes and the keys of maps, so that all elements of a list share their fields
	zero  bool
}

type values []value

// String returns the content of a .txt file.
func (all values) String() string {
	var b strings.Builder
	for _, v := range all {
		b.WriteString(v.line)
	}
	return b.String()
}

func (all values) except(omit func(value) bool) values {
	return slices.DeleteFunc(slices.Clone(all), omit)
}

func (all values) nonZero() values {
	return all.except(func(v value) bool { return v.zero })
}

// unsetFields returns the fields that are zero wherever they occur.
func (all values) unsetFields() (unset []string) {
	set := all.nonZero()
	for _, v := range all {
		isInField := func(other value) bool { return strings.HasPrefix(other.field+".", v.field+".") }
		if !slices.ContainsFunc(set, isInField) {
			unset = append(unset, strings.TrimPrefix(v.field, "."))
		}
	}
	slices.Sort(unset)
	return slices.Compact(unset)
}

// describe returns each value in meaning.
func describe(meaning any) values { return describeAt("", "", reflect.ValueOf(meaning)) }

func describeAt(path, field string, v reflect.Value) (all values) {
	switch kind := v.Kind(); {
	case kind == reflect.Func, kind == reflect.Chan:
	case kind == reflect.Invalid, kind == reflect.Map && v.Len() == 0:
		return values{{field: field, zero: true}}
	case kind == reflect.Pointer, kind == reflect.Interface:
		return describeAt(path, field, v.Elem())
	case kind == reflect.Slice && v.Len() > 0 && isOwnStruct(reflect.Indirect(v.Index(0))):
		for i := range v.Len() {
			all = append(all, describeAt(fmt.Sprintf("%s[%d]", path, i), field, v.Index(i))...)
		}
	case kind == reflect.Map:
		return describeMap(path, field, v)
	case isOwnStruct(v):
		for f, member := range v.Fields() {
			name := f.Name
			// Two booleans have the same value, so only this shows that they have swapped their tags.
			if tag, _, _ := strings.Cut(f.Tag.Get("json"), ","); tag != "" && !strings.EqualFold(tag, name) {
				name += "(" + tag + ")"
			}
			if f.IsExported() || f.Anonymous {
				all = append(all, describeAt(pathTo(path, name, f), pathTo(field, f.Name, f), member)...)
			}
		}
	default:
		return values{{line: strings.TrimPrefix(path, ".") + " = " + asJSON(v) + "\n", field: field, zero: isZero(v)}}
	}
	return all
}

func describeMap(path, field string, m reflect.Value) (all values) {
	for key, element := range m.Seq2() {
		name := key.String()
		if key.Kind() != reflect.String {
			name = fmt.Sprintf("%.2x", sha256.Sum256([]byte(asJSON(key))))
			all = append(all, describeAt(path+".key "+name, field+".key", key)...)
		}
		elementField := field
		if m.Type() == reflect.TypeFor[map[string]any]() {
			elementField = "." + name // a test has named the parts of a binary format
		}
		all = append(all, describeAt(path+"."+name, elementField, element)...)
	}
	slices.SortFunc(all, func(a, b value) int { return strings.Compare(a.line, b.line) })
	return all
}

// isZero also reports true for a slice without an element other than zero.
func isZero(v reflect.Value) bool {
	if v.Kind() != reflect.Slice {
		return v.IsZero()
	}
	for _, element := range v.Seq2() {
		if !isZero(element) {
			return false
		}
	}
	return true
}

func asJSON(v reflect.Value) string {
	text, err := json.Marshal(v.Interface())
	if err != nil {
		return err.Error()
	}
	return string(text)
}
