// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"picot.dev/picot/internal/atomicfile"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/yamlfile"
)

// StorePath returns the file in an agent's state directory that holds the accepted content of its manifests. The name is
// not that of a manifest, so both directories may be the same.
func StorePath(stateDir, node string) string { return filepath.Join(stateDir, node+".manifests") }

// Store keeps the accepted content of a directory in a file that only its owner can read.
//
// The file's first line is the SHA-256 of the rest, which is a storedDir in JSON. Without that sum, a damaged label or
// name could take a pod out of a policy.
type Store struct {
	Path string // the file; see [StorePath]
	Dir  string // the directory of manifests
}

// storedDir is the saved form of [Accepted]. Its numbers are indexes into Objects.
type storedDir struct {
	Dir      string         `json:"dir"` // an absolute path
	Objects  []storedObject `json:"objects"`
	Files    []storedFile   `json:"files"`
	Admitted []int          `json:"admitted"`
	Holders  []int          `json:"holders"`
}

type storedFile struct {
	Name    string      `json:"name"`
	Objects []int       `json:"objects"`
	Invalid []model.Ref `json:"invalid,omitempty"`
	Digest  string      `json:"digest,omitempty"`
}

// storedObject has the object as its author wrote it, so that the format does not depend on package model.
type storedObject struct {
	Ref          model.Ref       `json:"ref"`
	File         string          `json:"file"`
	Line         int             `json:"line"`
	Index        int             `json:"index"`
	WithoutRules bool            `json:"withoutRules,omitempty"`
	Manifest     json.RawMessage `json:"manifest"`
}

// Save replaces the file atomically. If that fails, Save removes the file, because the next agent would lift each policy
// that it lacks. Only one process at a time may call Save or Remove.
func (s Store) Save(a *Accepted) error {
	data, err := s.encode(a)
	if err == nil {
		if old, _ := os.ReadFile(s.Path); bytes.Equal(old, data) {
			return nil
		}
		err = cmp.Or(s.removeIncomplete(), atomicfile.Write(s.Path, data, atomicfile.Options{Sync: true}))
	}
	if err == nil {
		return nil
	}
	if stays := s.Remove(); stays != nil {
		return fmt.Errorf("%w, and the outdated file stays: %w", err, stays)
	}
	return err
}

// Remove removes the file, if it exists.
func (s Store) Remove() error {
	// A read-only file system also refuses to remove a file that does not exist.
	if _, err := os.Lstat(s.Path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return os.Remove(s.Path)
}

// removeIncomplete removes the copies that an agent left when it died during a write.
func (s Store) removeIncomplete() (err error) {
	for _, path := range atomicfile.Incomplete(s.Path) {
		err = errors.Join(err, os.Remove(path))
	}
	return err
}

// Load returns the saved content. It returns nil if the file is missing or describes another directory, and nil with an
// error if any part of the file is unusable.
func (s Store) Load() (*Accepted, error) {
	data, err := os.ReadFile(s.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	a, err := s.decode(data)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", s.Path, err)
	}
	return a, nil
}

func digestOf(text []byte) string {
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:])
}

// encode returns equal bytes for equal content.
func (s Store) encode(a *Accepted) ([]byte, error) {
	dir, err := filepath.Abs(s.Dir)
	if err != nil {
		return nil, err
	}
	d := storedDir{Dir: dir}
	known := map[*object]int{}
	indexes := func(objects []*object) (list []int) {
		for _, o := range objects {
			if _, ok := known[o]; !ok {
				known[o] = len(d.Objects)
				d.Objects = append(d.Objects, storedObject{Ref: o.ref, File: filepath.Base(o.pos.File), Line: o.pos.Line,
					Index: o.index, WithoutRules: o.policy != nil && o.policy.Invalid, Manifest: o.json})
			}
			list = append(list, known[o])
		}
		return list
	}
	for _, path := range slices.Sorted(maps.Keys(a.files)) {
		f := a.files[path]
		d.Files = append(d.Files, storedFile{Name: filepath.Base(path), Objects: indexes(f.objects),
			Invalid: slices.SortedFunc(maps.Keys(f.invalid), compareRefs), Digest: f.digest})
	}
	d.Admitted = indexes(inOrder(a.admitted))
	d.Holders = indexes(a.holders)
	body, err := json.Marshal(d)
	return slices.Concat([]byte(digestOf(body)+"\n"), body), err
}

func (s Store) decode(data []byte) (*Accepted, error) {
	sum, body, _ := bytes.Cut(data, []byte("\n"))
	if string(sum) != digestOf(body) {
		return nil, errors.New("the checksum is wrong")
	}
	var d storedDir
	if err := json.Unmarshal(body, &d); err != nil {
		return nil, err
	}
	if dir, err := filepath.Abs(s.Dir); err != nil || dir != d.Dir {
		return nil, err
	}
	all := make([]*object, len(d.Objects))
	for i := range d.Objects {
		var err error
		all[i], err = d.Objects[i].parse(s.Dir)
		if err != nil {
			return nil, err
		}
	}
	var err error
	pick := func(indexes []int) (list []*object) {
		for _, i := range indexes {
			if i < 0 || i >= len(all) {
				err = fmt.Errorf("object %d is missing", i)
				return nil
			}
			list = append(list, all[i])
		}
		return list
	}
	a := &Accepted{files: map[string]acceptedFile{}, admitted: byRef(pick(d.Admitted)), holders: pick(d.Holders)}
	for _, f := range d.Files {
		invalid := map[model.Ref]bool{}
		for _, ref := range f.Invalid {
			invalid[ref] = true
		}
		a.files[filepath.Join(s.Dir, f.Name)] = acceptedFile{objects: pick(f.Objects), invalid: invalid, digest: f.Digest}
	}
	if err != nil {
		return nil, err
	}
	return a, nil
}

// parse fails if this build does not accept the object, as may happen if another version stored it.
func (s *storedObject) parse(dir string) (*object, error) {
	o := &object{ref: s.Ref, pos: Position{filepath.Join(dir, s.File), s.Line}, index: s.Index,
		outline: yamlfile.Outline{Line: s.Line}, json: s.Manifest}
	k, ok := kinds()[o.ref.Kind]
	if !ok {
		return nil, fmt.Errorf("%s: unknown kind", o.ref)
	}
	if problems := k.parse(o.json, o.ref, o); len(problems) > 0 && o.policy == nil {
		return nil, errors.New(problems[0].Error())
	}
	if s.WithoutRules {
		return o.withoutRules(), nil
	}
	return o, nil
}

func byRef(list []*object) map[model.Ref]*object {
	m := make(map[model.Ref]*object, len(list))
	for _, o := range list {
		m[o.ref] = o
	}
	return m
}
