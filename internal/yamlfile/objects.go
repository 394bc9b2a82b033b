// SPDX-License-Identifier: Apache-2.0

package yamlfile

import (
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	kubejson "sigs.k8s.io/json"
)

// Object is a Kubernetes object: a document, or an item of a List. If Err is set, the other fields may be empty.
type Object struct {
	Document
	APIVersion, Kind, Namespace, Name string
}

// Objects returns the objects of a file, with each List replaced by its items. The limits of a directory apply.
func Objects(file []byte) iter.Seq[Object] { return objects(file, &size{bytes: len(file)}) }

// objects adds the file's values, objects and aliases to total, and ends with an error once total exceeds a limit.
func objects(file []byte, total *size) iter.Seq[Object] {
	return func(yield func(Object) bool) {
		for d := range documents(file, forManifests()) {
			o, items := identify(d, Object{})
			*total = total.plus(d.size).plus(size{objects: max(1, len(items))})
			if err := total.checkDir(); err != nil {
				yield(Object{Err: err})
				return
			}
			if items == nil && (o.Err != nil || o.JSON != nil) && !yield(o) {
				return
			}
			for i, outline := range o.itemOutlines(len(items)) {
				item, nested := identify(Document{JSON: items[i], Text: items[i], Outline: outline}, o)
				if nested != nil {
					item.refuse("kind", "a List contains a List", "move its items to the outer List")
				}
				if !yield(item) {
					return
				}
			}
		}
	}
}

// itemOutlines returns the outlines of a List's n items.
func (o *Object) itemOutlines(n int) []Outline {
	if items := o.Outline.Part("items"); items != nil && len(items.Parts) == n {
		return items.Parts
	}
	return slices.Repeat([]Outline{{Line: o.Outline.Line}}, n)
}

// identify reads the kind and name of a document, or of an item of the given List. items is nil unless d is a List.
func identify(d Document, list Object) (o Object, items []json.RawMessage) {
	o.Document = d
	if d.Err != nil || d.JSON == nil {
		return o, nil
	}
	var head struct {
		APIVersion string `json:"apiVersion"`
		Kind       string `json:"kind"`
		Metadata   struct {
			Name      string `json:"name"`
			Namespace string `json:"namespace"`
		} `json:"metadata"`
		Items json.RawMessage `json:"items"`
	}
	err := kubejson.UnmarshalCaseSensitivePreserveInts(d.JSON, &head)
	o.APIVersion, o.Kind = head.APIVersion, head.Kind
	o.Namespace, o.Name = head.Metadata.Namespace, head.Metadata.Name
	if o.APIVersion == "" && o.Kind == "" { // the API server omits both in the items of a typed list
		o.APIVersion, o.Kind = list.APIVersion, strings.TrimSuffix(list.Kind, "List")
	}
	var wrongType *json.UnmarshalTypeError
	isList := strings.HasSuffix(o.Kind, "List")
	switch {
	case errors.As(err, &wrongType) && wrongType.Field != "" && wrongType.Field != "metadata":
		o.refuse(wrongType.Field, wrongType.Field+": unexpected "+wrongType.Value, "give a string, in quotes")
	case err != nil:
		o.refuse("metadata", "not an object", "write an object with apiVersion, kind and metadata")
	case o.Kind == "":
		o.lacks("kind")
	case o.APIVersion == "":
		o.lacks("apiVersion")
	case isList && (o.otherCase("items") != "" || (o.Kind == "List" && head.Items == nil)):
		o.lacks("items")
	case isList && head.Items != nil:
		if json.Unmarshal(head.Items, &items) != nil {
			o.refuse("items", "items: not a list", "begin each item with a dash")
		} else if items == nil {
			items = []json.RawMessage{}
		}
	}
	return o, items
}

func (o *Object) refuse(field, reason, remedy string) {
	o.Err = &Error{Line: o.Outline.LineOf(field), Cause: reason, Remedy: remedy}
}

// lacks refuses an object whose field is missing or written in another letter case.
func (o *Object) lacks(field string) {
	if typed := o.otherCase(field); typed != "" {
		o.refuse(typed, fmt.Sprintf("unknown field %q", typed), "write "+field)
		return
	}
	o.refuse("", field+" is missing", "add it, or move the file out of this directory")
}

// otherCase returns the object's key that differs from field only in its letter case, or "".
func (o *Object) otherCase(field string) string {
	for _, part := range o.Outline.Parts {
		if part.Key != field && strings.EqualFold(part.Key, field) {
			return part.Key
		}
	}
	return ""
}
