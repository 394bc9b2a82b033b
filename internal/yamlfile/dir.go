// SPDX-License-Identifier: Apache-2.0

package yamlfile

import (
	"bytes"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"

	"picot.dev/picot/internal/boundedfile"
)

// Dir reads a directory of manifests repeatedly. If its files together exceed a limit, the unchanged files stay, and
// a new or changed one is refused.
type Dir struct {
	files map[string]*fileState // by path
	total size
}

// fileState is what a Dir remembers of a file.
type fileState struct {
	info fs.FileInfo // nil if the file could not be examined
	text []byte      // nil unless the file has been read
	size size        // the file's share of the total
	// crowdedBy is the size of the other files when they left no room for this one, and otherwise nil.
	crowdedBy *size
}

// File is the result of reading one file of a directory.
type File struct {
	Info fs.FileInfo
	Text []byte // nil if the file was too large to read
	// Objects is nil if the previous result for this file still holds. Otherwise the caller must range over it once,
	// before it reads another file.
	Objects iter.Seq[Object]
}

// IsManifest reports whether a file has an extension that kubectl reads in a directory, and is not hidden.
func IsManifest(name string) bool {
	return slices.Contains([]string{".yaml", ".yml", ".json"}, filepath.Ext(name)) && name[0] != '.'
}

// List returns the sorted paths of the manifests in dir, and forgets all other files. It skips what is not a regular
// file, but includes a dangling symbolic link, so that the attempt to read it reports an error.
func (d *Dir) List(dir string) (paths []string, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	files := map[string]*fileState{}
	d.total = size{}
	for _, e := range entries {
		if !IsManifest(e.Name()) {
			continue
		}
		path := filepath.Join(dir, e.Name())
		info, err := os.Stat(path)
		if err == nil && !info.Mode().IsRegular() {
			continue
		}
		f := d.files[path]
		if f == nil || (err == nil && f.text != nil && info.Size() != int64(len(f.text))) {
			f = &fileState{} // free the room of a changed file for the files that are read before it
		}
		f.info = info
		files[path] = f
		d.total = d.total.plus(f.size)
		paths = append(paths, path)
	}
	d.files = files
	return paths, nil
}

// Read reads a file that the last call of List returned.
func (d *Dir) Read(path string) (File, error) {
	f := d.files[path]
	others := d.total.minus(f.size)
	resize := func(s size) {
		f.size = s
		d.total = others.plus(s)
	}
	if f.info != nil {
		if err := others.plus(size{bytes: int(min(f.info.Size(), maxDirBytes+1))}).checkDir(); err != nil {
			f.text = nil
			resize(size{})
			return File{Info: f.info, Objects: slices.Values([]Object{{Err: err}})}, nil
		}
	}
	text, err := boundedfile.Read(path, maxDirBytes)
	if err != nil {
		return File{}, err
	}
	if f.text != nil && bytes.Equal(f.text, text) && (f.crowdedBy == nil || *f.crowdedBy == others) {
		return File{Info: f.info, Text: f.text}, nil
	}
	f.text = append([]byte{}, text...) // without the spare capacity, and never nil
	f.crowdedBy = nil
	return File{Info: f.info, Text: f.text, Objects: func(yield func(Object) bool) {
		total := others.plus(size{bytes: len(f.text)})
		defer func() { resize(total.minus(others)) }()
		for o := range objects(f.text, &total) {
			if total.checkDir() != nil {
				f.crowdedBy = &others
			}
			if o.Err != nil && o.Err.TooLarge {
				total = others.plus(size{bytes: len(f.text)})
			}
			if !yield(o) {
				return
			}
		}
	}}, nil
}
