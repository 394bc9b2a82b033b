// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"bytes"
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/yamlfile"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/resolve"
)

// State is the desired state that a directory describes, with the position of each object.
type State struct {
	model.State
	Positions map[model.Ref]Position
	// Cut lists the files that may be only partly written. These files were rewritten in place since the last
	// read, and now lack objects or the end of their text. Files that were deleted or replaced by a rename
	// are not listed.
	Cut []string
	// HiddenPolicies lists the files with a policy that is too broken to tell whom it isolates, and the
	// files that are too large or could never be read, because any file may hold a policy.
	HiddenPolicies []string
}

// At returns the position of an object as "file:line", or "" if the position is unknown.
func (s *State) At(ref model.Ref) string {
	p, ok := s.Positions[ref]
	if !ok {
		return ""
	}
	return p.String()
}

// Load reads the manifests in dir once. It returns the state of all valid objects, and the errors sorted by
// file and line.
func Load(dir string) (State, []Error) { return newReader(dir).read() }

// reader reads a directory repeatedly, and remembers the last valid state of each object.
type reader struct {
	dir    string
	source yamlfile.Dir
	files  map[string]*file // the manifest files, by path
	last   State            // the desired state that the last read of the directory returned

	// admitted holds the objects of the last read that found no file that may hide a policy, and is nil before the first
	// such read. Other reads add to it and update it, but remove nothing.
	admitted map[model.Ref]*object

	resolver resolve.Standalone
}

// file holds the last contents that were read from one manifest file.
type file struct {
	read    bool // false until the file has been read or refused
	text    []byte
	info    fs.FileInfo
	content content
	// valid holds the objects of the manifest file that are in effect; see keep.
	valid []object
}

func newReader(dir string) *reader {
	return &reader{dir: dir, files: map[string]*file{}}
}

// read reads the directory and returns its current state.
func (r *reader) read() (State, []Error) {
	var errs []Error
	dirErr := r.list()
	if dirErr != nil {
		errs = append(errs, ioError(r.dir, dirErr, "create the directory, or give another; objects read before remain in effect"))
	}
	var shorter, hidden []string
	for _, path := range r.paths() {
		f := r.files[path]
		if dirErr == nil {
			if in, err := r.source.Read(path); err != nil {
				errs = append(errs, ioError(path, err, "make it readable; objects read before remain in effect"))
			} else if f.update(path, in) {
				shorter = append(shorter, path)
			}
		}
		if !f.read || f.content.hidesPolicy {
			hidden = append(hidden, path)
		}
		errs = append(errs, f.content.errors...)
	}
	objects, clashes := r.unique()
	errs = append(errs, clashes...)
	switch {
	case len(hidden) > 0 && r.admitted != nil:
		errs = append(errs, keepClosed(objects, r.admitted, hidden[0])...)
		maps.Copy(r.admitted, objects)
	case len(hidden) == 0 && dirErr == nil:
		r.admitted = objects
	}
	state, problems := r.resolve(objects)
	state.Cut = shorter
	state.HiddenPolicies = hidden
	r.last = state
	for _, p := range problems {
		o := objects[p.Object]
		errs = append(errs, Error{Position{o.pos.File, o.outline.LineOf(p.Field)}, p})
	}
	slices.SortStableFunc(errs, func(a, b Error) int {
		return cmp.Or(strings.Compare(a.File, b.File), a.Line-b.Line)
	})
	return state, errs
}

func ioError(path string, err error, remedy string) Error {
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		err = pe.Err // drop the file's path from the error text, because the returned Error prints the path itself
	}
	return Error{Position{File: path}, model.Problem{Cause: err.Error(), Remedy: remedy, Is: err}}
}

// list updates r.files from the directory listing. If the directory cannot be listed, all files stay.
func (r *reader) list() error {
	paths, err := r.source.List(r.dir)
	if err != nil {
		return err
	}
	files := make(map[string]*file, len(paths))
	for _, path := range paths {
		files[path] = cmp.Or(r.files[path], &file{})
	}
	r.files = files
	return nil
}

func (r *reader) paths() []string { return slices.Sorted(maps.Keys(r.files)) }

// update decodes the file if it has changed. cut is true if the file was rewritten in place and seems incomplete
// (see [State.Cut]).
func (f *file) update(path string, in yamlfile.File) (cut bool) {
	sameFile := f.text != nil && in.Text != nil && os.SameFile(f.info, in.Info)
	f.info = in.Info
	if in.Objects == nil {
		return false
	}
	before, whole := f.valid, f.text
	f.read = true
	f.text = in.Text
	f.content = decode(path, in.Objects)
	f.valid = keep(f.content, before)
	shortened := len(f.text) < len(whole) && bytes.HasPrefix(whole, f.text)
	return sameFile && (shortened || lost(before, f.valid))
}

// lost reports whether any object in the list before is missing from the list after.
func lost(before, after []object) bool {
	there := refs(after)
	return slices.ContainsFunc(before, func(o object) bool { return !there[o.ref] })
}

func refs(list []object) map[model.Ref]bool {
	m := make(map[model.Ref]bool, len(list))
	for i := range list {
		m[list[i].ref] = true
	}
	return m
}

// keep returns the objects of a file that are in effect after the file was read again. These are its valid objects and
// its invalid policies, plus the previous version of each other object that has become invalid. If a YAML document in
// the file cannot be parsed, objects that seem to be missing are also kept in their previous version. A policy that
// is kept in this way loses its rules, because the edit may have been meant to remove one.
func keep(c content, before []object) []object {
	good := slices.Concat(c.objects, c.closed)
	there := refs(good)
	for _, o := range before {
		lostByMistake := !there[o.ref] && (c.unreadable || c.refused[o.ref])
		if lostByMistake {
			good = append(good, o.withoutRules())
		}
	}
	return good
}

// withoutRules returns a copy of the object. If it is a policy, the copy isolates its pods and allows nothing.
func (o *object) withoutRules() object {
	c := *o
	if c.policy != nil {
		c.policy = new(*c.policy)
		c.policy.Invalidate()
	}
	return c
}

// unique returns the objects of all files, and an error for each duplicate name. If two files define the same
// object, unique prefers the file that the object came from in the previous read. Otherwise it prefers the
// file whose name sorts first.
func (r *reader) unique() (map[model.Ref]*object, []Error) {
	objects := map[model.Ref]*object{}
	var list []Error
	for _, path := range r.paths() {
		f := r.files[path]
		for i := range f.valid {
			o := &f.valid[i]
			first := objects[o.ref]
			if first == nil {
				objects[o.ref] = o
				continue
			}
			loser := o
			if r.last.Positions[o.ref].File == o.pos.File {
				objects[o.ref], loser = o, first
			}
			list = append(list, Error{
				Position{loser.pos.File, loser.outline.LineOf("metadata.name")}, duplicate(o.ref, objects[o.ref].pos)})
		}
	}
	return objects, list
}

// refused returns the names of the objects of a kind that are invalid and have no earlier valid state.
func (r *reader) refused(kind string, objects map[model.Ref]*object) (names []string) {
	for _, f := range r.files {
		for ref := range f.content.refused {
			if ref.Kind == kind && objects[ref] == nil {
				names = append(names, ref.Name)
			}
		}
	}
	return names
}

// resolve checks the objects for conflicts with each other, such as duplicate IDs. It returns the resulting
// state and the problems. The older object wins a conflict. Among objects that are read for the first time,
// the first one by file name and line counts as the oldest.
func (r *reader) resolve(objects map[model.Ref]*object) (State, []model.Problem) {
	order := slices.Collect(maps.Values(objects))
	slices.SortFunc(order, func(a, b *object) int {
		return cmp.Or(strings.Compare(a.pos.File, b.pos.File), a.index-b.index, strings.Compare(a.ref.String(), b.ref.String()))
	})
	c := resolve.Candidates{Refused: r.refused(v1alpha1.KindNetwork, objects), Namespaces: map[string]*model.Namespace{}}
	for _, name := range r.refused(resolve.KindNamespace, objects) {
		c.Namespaces[name] = nil
	}
	state := State{Positions: make(map[model.Ref]Position, len(objects))}
	for _, o := range order {
		switch {
		case o.network != nil:
			c.Networks = append(c.Networks, *o.network)
		case o.srv6Node != nil:
			c.Nodes = append(c.Nodes, *o.srv6Node)
		case o.endpoint != nil:
			c.Endpoints = append(c.Endpoints, *o.endpoint)
		case o.policy != nil:
			c.Policies = append(c.Policies, *o.policy)
		case o.namespace != nil:
			c.Namespaces[o.ref.Name] = o.namespace
		case o.binding != nil:
			c.Bindings = append(c.Bindings, *o.binding)
		}
	}
	for ref, o := range objects {
		state.Positions[ref] = o.pos
	}
	var problems []model.Problem
	state.State, problems = r.resolver.Resolve(c)
	return state, problems
}

// same reports whether two reads returned equal states and errors.
func same(a, b State, ea, eb []Error) bool {
	return reflect.DeepEqual(a, b) && reflect.DeepEqual(ea, eb)
}
