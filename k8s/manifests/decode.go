// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"bytes"
	"cmp"
	gojson "encoding/json"
	"errors"
	"fmt"
	"iter"
	"reflect"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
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
	objects []*object // the valid objects, and the invalid policies, which isolate their pods and allow nothing
	errors  []Error
	invalid map[model.Ref]bool // the objects that the file names but that are invalid
	// refused is true if an error leaves open which objects the file holds, or which pods one of its policies selects.
	// The file then has no objects, and errors[reason] is the first such error.
	refused bool
	reason  int
}

// decoder decodes one file and collects the result in c.
type decoder struct {
	file string
	c    content
	seen map[model.Ref]definition
	core func() map[string]reflect.Type // see coreKinds
	// failures counts the errors, including those that are not reported.
	failures int
}

// definition is the first definition of an object in a file.
type definition struct {
	line int
	json []byte
}

// decode decodes all objects of a file.
func decode(file string, objects iter.Seq[yamlfile.Object]) content {
	d := decoder{file: file, seen: map[model.Ref]definition{}, core: sync.OnceValue(coreKinds)}
	d.c.invalid = map[model.Ref]bool{}
	for o := range objects {
		switch e := o.Err; {
		case e == nil:
			failures := d.failures
			d.object(&o)
			if d.failures > failures && !d.c.refused {
				d.refuseNested(&o.Outline)
			}
		case e.TooLarge:
			problem := model.Problem{Cause: e.Cause, Remedy: e.Remedy, Is: boundedfile.ErrTooLarge}
			return content{errors: []Error{{Position{file, e.Line}, problem}}, refused: true}
		default:
			d.unreadable(e.Line, e.Remedy, "%s", e.Cause)
		}
	}
	if more := d.failures - maxErrors; more > 0 {
		last := &d.c.errors[maxErrors-1]
		last.Cause += fmt.Sprintf(" (and %d more errors in this file)", more)
	}
	if d.c.refused {
		d.c.objects = nil
	}
	return d.c
}

// refuse refuses the whole file because of the latest error.
func (d *decoder) refuse() {
	if !d.c.refused {
		d.c.refused = true
		d.c.reason = len(d.c.errors) - 1
	}
}

// unreadable refuses the file for a YAML document from which the object's kind or name could not be read.
func (d *decoder) unreadable(line int, remedy, format string, args ...any) {
	d.fail(line, model.Problem{Cause: fmt.Sprintf(format, args...), Remedy: remedy, Is: model.ErrInvalid})
	d.refuse()
}

// refuseNested refuses the file if an invalid object contains another object, as it does after a wrong indentation. A
// mere reference, such as an owner reference, has no metadata.
func (d *decoder) refuseNested(o *yamlfile.Outline) {
	for i := 0; i < len(o.Parts) && !d.c.refused; i++ {
		part := &o.Parts[i]
		if kind := part.Part("kind"); kind != nil && part.Part("metadata") != nil && kinds()[kind.Text].parse != nil {
			d.unreadable(kind.Line, "put --- before it, and remove its indentation", "a %s is inside another object", kind.Text)
		}
		d.refuseNested(part)
	}
}

func (d *decoder) fail(line int, p model.Problem) {
	d.failures++
	if d.failures <= maxErrors {
		d.c.errors = append(d.c.errors, Error{Position{d.file, line}, p})
	}
}

// object decodes and validates one object, and records either the object or its errors.
func (d *decoder) object(in *yamlfile.Object) {
	if (in.Kind == "Node" && in.APIVersion == "v1") || in.Kind == "UplinkState" {
		// Ignore Node and UplinkState objects. They are meant for the OVN gateway, which may read the same
		// manifest directory as the agent.
		return
	}
	line, at := in.Outline.Line, in.Outline.LineOf
	k, ours := kinds()[in.Kind]
	ref := model.Ref{Kind: in.Kind, Name: in.Name}
	if !ours {
		d.otherKind(in, ref)
		return
	}
	if k.namespaced {
		ref.Namespace = cmp.Or(in.Namespace, metav1.NamespaceDefault)
	}
	field, namespace := policyNamespace(ref)
	if want := cmp.Or(k.apiVersion, v1alpha1.APIVersion); in.APIVersion != want {
		d.c.invalid[ref] = true
		d.unsupported(in, ref, "apiVersion", want)
		policyWithWrongKind := in.APIVersion == policy.APIVersion && hasPolicyFor(in)
		if field != "" || in.Name == "" || policyWithWrongKind {
			d.refuse()
		}
		return
	}
	if in.Name == "" {
		d.unreadable(at("metadata"), "add metadata.name", "metadata.name: a %s without a name", in.Kind)
		return
	}
	if field != "" && len(validation.IsDNS1123Label(namespace)) > 0 {
		d.unreadable(at(field), "write a DNS label, with at most 63 of a-z, 0-9 and -", "%s: %.80q is not a namespace", field, namespace)
		return
	}
	if first, ok := d.seen[ref]; ok {
		d.fail(at("metadata.name"), duplicate(ref, Position{d.file, first.line}))
		// Of two different policies, kubectl applies the second, which may select other pods.
		if in.Kind == model.KindPolicy && !bytes.Equal(in.JSON, first.json) {
			d.refuse()
		}
		return
	}
	d.seen[ref] = definition{line, in.JSON}
	o := &object{ref: ref, pos: Position{d.file, line}, index: len(d.c.objects), outline: in.Outline, json: in.JSON}
	problems := k.parse(in.JSON, ref, o)
	for _, p := range problems {
		d.fail(at(p.Field), p)
		d.c.invalid[ref] = true
	}
	if len(problems) == 0 || o.policy != nil {
		d.c.objects = append(d.c.objects, o)
	} else if in.Kind == model.KindPolicy {
		d.refuse() // its namespace is uncertain
	}
}

func hasPolicyFor(in *yamlfile.Object) bool {
	return in.Outline.Part("metadata").Part("annotations").Part(policy.ForAnnotation) != nil
}

// otherKind records the error of an object whose kind picot does not read. An object of another API affects no other
// object. Any other may be one of picot's with a misspelt kind, so the file is refused.
func (d *decoder) otherKind(in *yamlfile.Object, ref model.Ref) {
	unknown := func(want string) {
		d.unreadable(in.Outline.LineOf("kind"), "write "+want, "kind: %q is not supported", in.Kind)
	}
	for name := range kinds() {
		if strings.EqualFold(name, in.Kind) {
			unknown(name)
			return
		}
	}
	const asPolicy = model.KindPolicy + " with apiVersion " + policy.APIVersion
	switch {
	case in.APIVersion == "v1" && in.Outline.Part("items") != nil:
		unknown("List")
	case in.Kind == "Node":
		d.unsupported(in, ref, "apiVersion", "v1")
	case in.APIVersion == policy.APIVersion || hasPolicyFor(in):
		d.unsupported(in, ref, "kind", asPolicy)
		d.refuse()
	case in.APIVersion == v1alpha1.APIVersion || (in.APIVersion == "v1" && d.core()[in.Kind] == nil):
		unknown("Network, NetworkEndpoint, FDBEntry, Neighbor, SRv6Node, MultiNetworkPolicy or Namespace")
	case in.Kind == "NetworkPolicy":
		d.unsupported(in, ref, "kind", asPolicy)
	default:
		d.unsupported(in, ref, "apiVersion", "")
	}
}

// coreKinds returns the kinds of Kubernetes with the apiVersion v1.
func coreKinds() map[string]reflect.Type {
	scheme := runtime.NewScheme()
	_ = corev1.AddToScheme(scheme) // it only fills maps
	return scheme.KnownTypes(corev1.SchemeGroupVersion)
}

// unsupported records an error for the field kind or apiVersion. want is empty if no value would make picot read the object.
func (d *decoder) unsupported(in *yamlfile.Object, ref model.Ref, field, want string) {
	value := in.APIVersion
	if field == "kind" {
		value = in.Kind
	}
	remedy := "move the object out of this directory"
	if want != "" {
		remedy = "write " + want + ", or " + remedy
	}
	d.fail(in.Outline.LineOf(field), model.Problem{
		Object: ref, Field: field, Cause: fmt.Sprintf("%q is not supported", value), Remedy: remedy, Is: model.ErrInvalid,
	})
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
