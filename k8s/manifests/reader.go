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
	"sync"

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
	// Refused lists the files that cannot be read or parsed, or the directory if it cannot be listed. Any of them may
	// hold a policy.
	Refused []string
	// Accepted is the content that later reads fall back on. It is nil if a file is refused, and this read had
	// nothing to fall back on. The state may then lack a policy, and must not take effect.
	Accepted *Accepted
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
func Load(dir string) (State, []Error) { return LoadAfter(dir, nil) }

// LoadAfter is like [Load], but falls back on the content that an earlier read has accepted, which may be nil.
func LoadAfter(dir string, before *Accepted) (State, []Error) {
	return newReader(dir, func() *Accepted { return before }).read()
}

// reader reads a directory repeatedly.
type reader struct {
	dir      string
	source   yamlfile.Dir
	files    map[string]*file // the manifest files, by path
	inEffect func() *Accepted // see [Watch]
	last     *Accepted        // the result of the last read that had one
	resolver resolve.Standalone
}

// file holds the last contents that were read from one manifest file.
type file struct {
	text    []byte
	digest  string // of the text, if it has an error
	info    fs.FileInfo
	content content
	named   map[model.Ref]bool // the objects of the last text that was not refused, also the invalid ones
}

func newReader(dir string, inEffect func() *Accepted) *reader {
	r := &reader{dir: dir, inEffect: inEffect, last: inEffect()}
	if r.last != nil {
		r.resolve(r.last.holders, nil) // the objects that the resolver sees first win its conflicts
	}
	return r
}

// reading is the result of reading the files, before their objects are compared with each other.
type reading struct {
	files        map[string]acceptedFile // by path
	refused, cut []string
	errs         []Error
}

// read reads the directory and returns its current state.
func (r *reader) read() (State, []Error) {
	before := sync.OnceValue(r.inEffect)
	var in reading
	dirErr := r.list()
	if dirErr == nil {
		in = r.readFiles(before)
	} else {
		in.errs = []Error{ioError(r.dir, dirErr, "create the directory, or give another; objects read before remain in effect")}
		in.refused = []string{r.dir}
		in.files = cmp.Or(before(), &Accepted{}).files
	}
	objects, errs := r.unique(in.files)
	admitted := objects
	if len(in.refused) > 0 {
		if before() == nil {
			// The objects are incomplete, so their problems with each other would only mislead.
			state, _ := r.resolve(inOrder(objects), in.files)
			state.Refused = in.refused
			return state, sorted(in.errs)
		}
		errs = append(errs, keepClosed(objects, before().admitted, in.refused[0])...)
		admitted = maps.Clone(before().admitted)
		maps.Copy(admitted, objects)
	}
	list := inOrder(objects)
	state, problems := r.resolve(list, in.files)
	held := holders(list, &state.State, problems, cmp.Or(r.last, &Accepted{}).holders)
	r.last = &Accepted{files: in.files, admitted: admitted, holders: held}
	state.Cut = in.cut
	state.Refused = in.refused
	state.Accepted = r.last
	for _, p := range problems {
		o := objects[p.Object]
		errs = append(errs, Error{Position{o.pos.File, o.outline.LineOf(p.Field)}, p})
	}
	return state, sorted(append(in.errs, errs...))
}

func sorted(errs []Error) []Error {
	slices.SortStableFunc(errs, func(a, b Error) int {
		return cmp.Or(strings.Compare(a.File, b.File), a.Line-b.Line)
	})
	return errs
}

// readFiles reads the listed files. It calls before only if one of them has an error.
func (r *reader) readFiles(before func() *Accepted) reading {
	in := reading{files: make(map[string]acceptedFile, len(r.files))}
	for _, path := range slices.Sorted(maps.Keys(r.files)) {
		f := r.files[path]
		c := &f.content
		if read, err := r.source.Read(path); err != nil {
			c = &content{errors: []Error{ioError(path, err, "make it readable")}, refused: true}
		} else if f.update(path, read) {
			in.cut = append(in.cut, path)
		}
		errs := slices.Clone(c.errors)
		var accepted acceptedFile
		if len(errs) > 0 {
			accepted = before().earlier(path, f.digest, r.files)
		}
		if c.refused {
			in.refused = append(in.refused, path)
			errs[c.reason].Remedy += "; until then " + consequence(before(), accepted)
		} else {
			accepted = accepted.updated(c)
		}
		accepted.digest = f.digest
		in.files[path] = accepted
		in.errs = append(in.errs, errs...)
	}
	return in
}

// consequence tells the user what an agent does about a refused file.
func consequence(before *Accepted, f acceptedFile) string {
	switch {
	case before == nil:
		return "the agent does not start to forward, because the file may hold a policy"
	case len(f.objects) == 0:
		return "the whole file is left out"
	}
	return "the file's last accepted content stays in effect"
}

func ioError(path string, err error, remedy string) Error {
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		err = pe.Err // drop the file's path from the error text, because the returned Error prints the path itself
	}
	return Error{Position{File: path}, model.Problem{Cause: err.Error(), Remedy: remedy, Is: err}}
}

// list updates r.files from the directory listing.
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

// update decodes the file if it has changed. cut is true if the file was rewritten in place and seems incomplete
// (see [State.Cut]).
func (f *file) update(path string, in yamlfile.File) (cut bool) {
	sameFile := f.text != nil && in.Text != nil && os.SameFile(f.info, in.Info)
	f.info = in.Info
	if in.Objects == nil {
		return false
	}
	whole := f.text
	f.text = in.Text
	f.content = decode(path, in.Objects)
	f.digest = ""
	if len(f.content.errors) > 0 && f.text != nil {
		f.digest = digestOf(f.text)
	}
	if f.content.refused {
		return false // it changes nothing
	}
	before := f.named
	f.named = refs(f.content.objects)
	maps.Copy(f.named, f.content.invalid)
	cut = len(f.text) < len(whole) && bytes.HasPrefix(whole, f.text)
	for ref := range before {
		cut = cut || !f.named[ref]
	}
	return sameFile && cut
}

// unique returns the objects of all files, and an error for each duplicate name. If two files define the same
// object, unique prefers the file that the object came from in the previous read. Otherwise it prefers the
// file whose name sorts first.
func (r *reader) unique(files map[string]acceptedFile) (map[model.Ref]*object, []Error) {
	objects := map[model.Ref]*object{}
	last := cmp.Or(r.last, &Accepted{}).admitted
	var list []Error
	for _, path := range slices.Sorted(maps.Keys(files)) {
		for _, o := range files[path].objects {
			first := objects[o.ref]
			if first == nil {
				objects[o.ref] = o
				continue
			}
			loser := o
			if held := last[o.ref]; held != nil && held.pos.File == path {
				objects[o.ref], loser = o, first
			}
			list = append(list, Error{
				Position{loser.pos.File, loser.outline.LineOf("metadata.name")}, duplicate(o.ref, objects[o.ref].pos)})
		}
	}
	return objects, list
}

// neverValid returns the names of the objects of a kind that are invalid and have no earlier valid state.
func neverValid(kind string, valid map[model.Ref]Position, files map[string]acceptedFile) (names []string) {
	for _, f := range files {
		for ref := range f.invalid {
			if _, ok := valid[ref]; ref.Kind == kind && !ok {
				names = append(names, ref.Name)
			}
		}
	}
	return names
}

// inOrder sorts objects by their files, and by their order within a file.
func inOrder(objects map[model.Ref]*object) []*object {
	return slices.SortedFunc(maps.Values(objects), func(a, b *object) int {
		if order := cmp.Or(strings.Compare(a.pos.File, b.pos.File), a.index-b.index); order != 0 {
			return order
		}
		return compareRefs(a.ref, b.ref)
	})
}

func compareRefs(a, b model.Ref) int { return strings.Compare(a.String(), b.String()) }

// resolve checks the objects for conflicts with each other, such as duplicate IDs. It returns the resulting
// state and the problems. The older object wins a conflict. Among objects that are read for the first time,
// the first one in the list counts as the oldest.
func (r *reader) resolve(objects []*object, files map[string]acceptedFile) (State, []model.Problem) {
	c := resolve.Candidates{Namespaces: map[string]*model.Namespace{}}
	state := State{Positions: make(map[model.Ref]Position, len(objects))}
	for _, o := range objects {
		state.Positions[o.ref] = o.pos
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
	c.Refused = neverValid(v1alpha1.KindNetwork, state.Positions, files)
	for _, name := range neverValid(resolve.KindNamespace, state.Positions, files) {
		c.Namespaces[name] = nil
	}
	var problems []model.Problem
	state.State, problems = r.resolver.Resolve(c)
	return state, problems
}

// same reports whether two reads returned equal states and errors.
func same(a, b State, ea, eb []Error) bool {
	return reflect.DeepEqual(a, b) && reflect.DeepEqual(ea, eb)
}
