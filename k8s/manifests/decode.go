// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"bytes"
	"cmp"
	gojson "encoding/json"
	"errors"
	"fmt"
	"iter"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"sigs.k8s.io/json"

	"picot.dev/picot/internal/boundedfile"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/yamlfile"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/policy"
	"picot.dev/picot/k8s/resolve"
)

// maxErrors is the number of errors that are reported for one file.
const maxErrors = 100

// content is the result of decoding one file.
type content struct {
	objects []object
	errors  []Error
	refused map[model.Ref]bool // the objects that the file names but that are invalid
	// unreadable is true if the kind or name of one of the file's YAML documents could not be read. Objects
	// that seem to have disappeared from the file are then not deleted, because the unreadable document could
	// define any of them.
	unreadable bool
	// closed holds the invalid policies, which isolate their pods and allow nothing.
	closed []object
	// hidesPolicy is true if a refused part of the file may hold a policy, or labels that a policy selects.
	hidesPolicy bool
}

// decoder decodes one file and collects the result in c.
type decoder struct {
	file string
	c    content
	seen map[model.Ref]definition
	// failures counts the errors, including those that are not reported.
	failures int
}

// definition is the first definition of an object in a file.
type definition struct {
	line int
	json []byte
}

// decode decodes all objects of a file. A file that exceeds a limit is refused as a whole.
func decode(file string, objects iter.Seq[yamlfile.Object]) content {
	d := decoder{file: file, seen: map[model.Ref]definition{}}
	d.c.refused = map[model.Ref]bool{}
	for o := range objects {
		failures, understood := d.failures, false
		switch e := o.Err; {
		case e == nil:
			understood = d.object(&o)
		case e.TooLarge:
			problem := model.Problem{Cause: e.Cause, Remedy: e.Remedy, Is: boundedfile.ErrTooLarge}
			return content{errors: []Error{{Position{file, e.Line}, problem}}, unreadable: true, hidesPolicy: true}
		default:
			d.unreadable(e.Line, e.Remedy, "%s", e.Cause)
		}
		if d.failures > failures && d.mayHidePolicy(&o, understood) {
			d.c.hidesPolicy = true
			d.c.unreadable = true
		}
	}
	if more := d.failures - maxErrors; more > 0 {
		last := &d.c.errors[maxErrors-1]
		last.Cause += fmt.Sprintf(" (and %d more errors in this file)", more)
	}
	return d.c
}

// unreadable records an error for a YAML document from which the object's kind or name could not
// be read.
func (d *decoder) unreadable(line int, remedy, format string, args ...any) {
	d.c.unreadable = true
	d.fail(line, model.Problem{Cause: fmt.Sprintf(format, args...), Remedy: remedy, Is: model.ErrInvalid})
}

func (d *decoder) fail(line int, p model.Problem) {
	d.failures++
	if d.failures <= maxErrors {
		d.c.errors = append(d.c.errors, Error{Position{d.file, line}, p})
	}
}

// object decodes and validates one object, and records either the object or its errors. understood is true if its
// errors open no pod: it is an invalid policy that isolates its pods, or a repetition.
func (d *decoder) object(in *yamlfile.Object) (understood bool) {
	if (in.Kind == "Node" && in.APIVersion == "v1") || in.Kind == "UplinkState" {
		// Ignore Node and UplinkState objects. They are meant for the OVN gateway, which may read the same
		// manifest directory as the agent.
		return false
	}
	line, at := in.Outline.Line, in.Outline.LineOf
	k, ours := kinds()[in.Kind]
	ref := model.Ref{Kind: in.Kind, Name: in.Name}
	if k.namespaced {
		ref.Namespace = cmp.Or(in.Namespace, metav1.NamespaceDefault)
	}
	for name := range kinds() {
		if name != in.Kind && strings.EqualFold(name, in.Kind) {
			d.unreadable(at("kind"), "write "+name, "kind: %q is not supported", in.Kind)
			return false
		}
	}
	if !ours && in.APIVersion == "v1" && in.Outline.Part("items") != nil {
		d.unreadable(at("kind"), "write List", "kind: %q is not supported", in.Kind)
		return false
	}
	if want := cmp.Or(k.apiVersion, v1alpha1.APIVersion); in.APIVersion != want {
		d.c.refused[ref] = true
		field, value := "apiVersion", in.APIVersion
		if in.Kind == "Node" {
			want = "v1"
		} else if !ours && (in.Kind == "NetworkPolicy" || traitsOf(in.Own()).mayBePolicy()) {
			field, value = "kind", in.Kind
			want = model.KindPolicy + " with apiVersion " + policy.APIVersion
		}
		remedy := "move the object out of this directory"
		if ours || want != v1alpha1.APIVersion { // no apiVersion would make picot read another kind
			remedy = "write " + want + ", or " + remedy
		}
		d.fail(at(field), model.Problem{
			Object: ref, Field: field, Cause: fmt.Sprintf("%q is not supported", value), Remedy: remedy, Is: model.ErrInvalid,
		})
		return false
	}
	if !ours {
		d.unreadable(at("kind"), "write Network, NetworkEndpoint, FDBEntry, Neighbor, SRv6Node, MultiNetworkPolicy or Namespace", "kind: %q is not supported", in.Kind)
		return false
	}
	if in.Name == "" {
		d.unreadable(at("metadata"), "add metadata.name", "metadata.name: a %s without a name", in.Kind)
		return false
	}
	if field, name := policyNamespace(ref); field != "" && len(validation.IsDNS1123Label(name)) > 0 {
		d.unreadable(at(field), "write a DNS label, with at most 63 of a-z, 0-9 and -", "%s: %.80q is not a namespace", field, name)
		return false
	}
	if first, ok := d.seen[ref]; ok {
		d.fail(at("metadata.name"), duplicate(ref, Position{d.file, first.line}))
		// Of two different policies, kubectl applies the second, which may select other pods.
		return in.Kind != model.KindPolicy || bytes.Equal(in.JSON, first.json)
	}
	d.seen[ref] = definition{line, in.JSON}
	o := object{ref: ref, pos: Position{d.file, line}, index: len(d.c.objects), outline: in.Outline}
	problems := k.parse(in.JSON, ref, &o)
	for _, p := range problems {
		d.fail(at(p.Field), p)
	}
	if len(problems) > 0 {
		d.c.refused[ref] = true
		if o.policy != nil {
			d.c.closed = append(d.c.closed, o)
		}
		return o.policy != nil
	}
	d.c.objects = append(d.c.objects, o)
	return true
}

// policyNamespace returns the field that decides which pods a policy or a Namespace's labels apply to, and its value.
// If that is no valid namespace, the object may be meant for any pod. For other kinds, field is empty.
func policyNamespace(ref model.Ref) (field, name string) {
	switch ref.Kind {
	case model.KindPolicy:
		return "metadata.namespace", ref.Namespace
	case resolve.KindNamespace:
		return "metadata.name", ref.Name
	}
	return "", ""
}

func duplicate(ref model.Ref, first Position) model.Problem {
	return model.Problem{Object: ref, Cause: "it is already defined at " + first.String(), Remedy: "delete one of the two", Is: model.ErrDuplicate, Holder: ref}
}

// strict decodes the JSON text raw into the API object o, and returns a problem for each unknown field or
// value of the wrong type.
func strict(raw []byte, ref model.Ref, o any) []model.Problem {
	unfit, err := json.UnmarshalStrict(raw, o, json.DisallowUnknownFields) // yamlfile has refused duplicate keys
	if err != nil {
		p := model.Problem{Object: ref, Cause: err.Error(), Is: model.ErrInvalid}
		if te, ok := errors.AsType[*gojson.UnmarshalTypeError](err); ok {
			p.Field = te.Field
			p.Cause = "unexpected " + te.Value
			p.Remedy = "give a " + jsonType(te)
			if te.Value == "bool" && jsonType(te) == "string" {
				p.Remedy = `put the value in quotes: YAML reads off, on, yes, no, y and n as booleans`
			}
			p.Remedy = cmp.Or(resolve.EnumRemedy(te.Type), p.Remedy)
		}
		return []model.Problem{p}
	}
	list := make([]model.Problem, 0, len(unfit))
	for _, e := range unfit {
		p := model.Problem{Object: ref, Cause: "unknown field", Remedy: "remove the field or fix its spelling", Is: model.ErrInvalid}
		if f := json.FieldError(nil); errors.As(e, &f) {
			p.Field = f.FieldPath()
		}
		list = append(list, p)
	}
	return list
}

func jsonType(te *gojson.UnmarshalTypeError) string {
	switch k := te.Type.Kind().String(); k {
	case "int32", "int64":
		return "whole number"
	case "struct", "map":
		return "mapping"
	case "slice":
		return "list"
	case "bool":
		return "boolean"
	default:
		return k
	}
}
