// SPDX-License-Identifier: Apache-2.0

// Package atomicfile replaces a file so that a reader sees either its old or its new contents.
//
// It writes a temporary file in the same directory and renames it. After an error, the old file is unchanged and
// no temporary file remains. A [Saver] also retries after an error. Any goroutine may call these functions.
package atomicfile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// Options describes the new file. The zero value gives a file that only its owner can read, and that survives a
// crash of the process but not a power failure.
type Options struct {
	// Mode holds the file's permissions. 0 means 0600.
	Mode fs.FileMode
	// Sync makes a power failure leave either the old or the new contents.
	Sync bool
}

// Write replaces the file at path with data.
func Write(path string, data []byte, o Options) error { return Copy(path, bytes.NewReader(data), o) }

// Copy replaces the file at path with the contents of r.
func Copy(path string, r io.Reader, o Options) error {
	_, err := replace(path, o, false, func(w io.Writer) error {
		_, err := io.Copy(w, r)
		return err
	})
	return err
}

// Create replaces the file at path with the output of fill. It returns the file open for appending, and the
// caller must close it.
func Create(path string, o Options, fill func(io.Writer) error) (*os.File, error) {
	return replace(path, o, true, fill)
}

func replace(path string, o Options, keepOpen bool, fill func(io.Writer) error) (*os.File, error) {
	f, err := os.CreateTemp(filepath.Dir(path), tempPrefix(path))
	if err != nil {
		return nil, describe(path, err)
	}
	err = cmp.Or(fill(f), f.Chmod(cmp.Or(o.Mode, 0o600)))
	if err == nil && o.Sync {
		err = f.Sync()
	}
	if err == nil && !keepOpen {
		// Close before the rename, because the kernel refuses to run a program that is open for writing.
		err = f.Close()
	}
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		_ = f.Close()
		_ = os.Remove(f.Name())
		return nil, describe(path, err)
	}
	return f, nil
}

// describe leaves the random name of the temporary file out of an error, so that a caller can recognise a
// repeated error and report it only once.
func describe(path string, err error) error {
	if errno, ok := errors.AsType[unix.Errno](err); ok {
		err = errno
	}
	return fmt.Errorf("write %s: %w", path, err)
}

// tempPrefix returns the name of a temporary file without its random number. The name is hidden and has no
// extension, so that programs which read the whole directory, such as container runtimes, ignore the file.
func tempPrefix(path string) string {
	return "." + strings.ReplaceAll(filepath.Base(path), ".", "-") + "-"
}

// Incomplete returns the temporary files of path. They remain if a process dies during a write.
func Incomplete(path string) (paths []string) {
	entries, _ := os.ReadDir(filepath.Dir(path)) // a missing directory has no such files
	for _, e := range entries {
		if number, ok := strings.CutPrefix(e.Name(), tempPrefix(path)); ok && strings.Trim(number, "0123456789") == "" {
			paths = append(paths, filepath.Join(filepath.Dir(path), e.Name()))
		}
	}
	return paths
}

// RemoveIncomplete removes all temporary files from a directory that has no other hidden files. No write to that
// directory may be in progress.
func RemoveIncomplete(dir string) (err error) {
	entries, _ := os.ReadDir(dir) // a missing directory has no such files
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), ".") {
			err = errors.Join(err, os.Remove(filepath.Join(dir, e.Name())))
		}
	}
	return err
}
