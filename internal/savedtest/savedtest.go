// SPDX-License-Identifier: Apache-2.0

// Package savedtest compares data that outlives a process with recordings in the folder testdata/saved of
// the calling package. A round trip cannot notice a change of both the writer and the reader, but a recording does.
// Only tests may import it.
//
//	testdata/saved/0.1.0/NAME      the data, as that version wrote it
//	testdata/saved/0.1.0/NAME.txt  its meaning, with one line for each value
//	testdata/saved/NAME.txt        values that all versions must agree on, such as names and constants
package savedtest

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

const (
	folder = "testdata/saved"
	remedy = `another build reads or writes this: restore the format, or raise its number (see "Saved formats" in CONTRIBUTING.md)`
)

// Check fails the test unless all of the following hold:
//
//   - read finds a value other than zero in every field of the data that this build has written. A reader that ignores
//     a field also returns zero, so a recorded zero proves nothing. zeros lists the fields that must be zero instead.
//   - read finds the recorded meaning in the recording of each version.
//   - The written data has the same meaning as the newest recording.
//
// The fields are those of picot's structs, and the keys of each map[string]any. With PICOT_UPDATE=1, Check records the
// written data for the newest version in the changelog, unless that version has a recording.
func Check(t testing.TB, name string, written []byte, read func(data []byte) (any, error), zeros ...string) {
	t.Helper()
	meaningOf := func(what string, data []byte) values {
		t.Helper()
		meaning, err := read(data)
		if err != nil {
			t.Fatalf("read %s: %v\n%s", what, err, remedy)
		}
		return describe(meaning)
	}
	current := meaningOf(name, written)
	if unset := without(current.unsetFields(), zeros); len(unset) > 0 {
		t.Fatalf("%s has no value for %s: set each field in the test's data, and make sure that it is written and read",
			name, strings.Join(unset, ", "))
	}
	paths := recordings(t, name, written)
	for _, path := range paths {
		data, err := os.ReadFile(path)
		testkit.Must(t, err)
		if added := compare(t, path, meaningOf(path, data)).nonZero(); len(added) > 0 {
			t.Fatalf("%s has values that its version did not write:\n%.2000s\n%s", path, added, remedy)
		}
	}
	newest := paths[len(paths)-1]
	if added := compare(t, newest, current); len(added) > 0 {
		t.Fatalf("this build writes values that %s lacks:\n%.2000s\nIf an older build may ignore them, record this version with PICOT_UPDATE=1. If not, %s",
			newest, added, remedy)
	}
}

// JSON is Check for a type that is saved as JSON.
func JSON[T any](t testing.TB, name string, value T) {
	t.Helper()
	written, err := json.Marshal(value)
	testkit.Must(t, err)
	Check(t, name, written, func(data []byte) (any, error) {
		var got T
		err := json.Unmarshal(data, &got)
		return got, err
	})
}

// Want ends the test unless the exported fields of got have the recorded names and values. Use it for values that each
// build computes or declares, and Check for data that a build reads.
func Want(t testing.TB, name string, got any) {
	t.Helper()
	if added := compare(t, filepath.Join(folder, name), describe(got)); len(added) > 0 {
		t.Fatalf("%s has new values, which an older build lacks:\n%.2000s\nIf that is safe, add these lines to %s/%[1]s.txt. If not, %[4]s",
			name, added, folder, remedy)
	}
}

// compare ends the test unless got has each value of the meaning of the recording at path. It returns the other values.
func compare(t testing.TB, path string, got values) (added values) {
	t.Helper()
	path += ".txt"
	record(t, path, []byte(got.String()))
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatalf("%v: record a new format with PICOT_UPDATE=1", err)
	}
	want := slices.Collect(strings.Lines(string(text)))
	added = got.except(func(v value) bool { return v.line == "" || slices.Contains(want, v.line) })
	if lost := without(want, slices.Collect(strings.Lines(got.String()))); len(lost) > 0 {
		t.Fatalf("the values in %s have changed\n%s\nrecorded:\n%.2000s\nnow:\n%.2000s", path, remedy, strings.Join(lost, ""), added)
	}
	return added
}

func without(list, others []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(s string) bool { return slices.Contains(others, s) })
}

// recordings returns the paths of a format's recordings, oldest first. Each version since the first one with the format
// must have a recording, except the version that is being developed.
func recordings(t testing.TB, name string, written []byte) (paths []string) {
	t.Helper()
	all := versions(t)
	newest := all[len(all)-1]
	record(t, filepath.Join(folder, newest, name), written)
	for _, version := range all {
		path := filepath.Join(folder, version, name)
		if _, err := os.Stat(path); err == nil {
			paths = append(paths, path)
		} else if len(paths) > 0 && version != newest {
			t.Fatalf("%v: restore the file, or record it in a checkout of version %s", err, version)
		}
	}
	if len(paths) == 0 {
		t.Fatalf("%s has no recording: record a new format with PICOT_UPDATE=1", name)
	}
	return paths
}

// versions returns the versions in the changelog, oldest first.
func versions(t testing.TB) (all []string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(testkit.Root(), "CHANGELOG.md"))
	testkit.Must(t, err)
	for _, heading := range regexp.MustCompile(`(?m)^## (\d+\.\d+\.\d+)`).FindAllSubmatch(text, -1) {
		all = append(all, string(heading[1]))
	}
	if len(all) == 0 {
		t.Fatal("CHANGELOG.md has no heading with a version")
	}
	slices.Reverse(all)
	return all
}

// record creates a missing file if PICOT_UPDATE is set. It never changes a file.
func record(t testing.TB, path string, data []byte) {
	t.Helper()
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) && os.Getenv("PICOT_UPDATE") != "" {
		testkit.Must(t, os.MkdirAll(filepath.Dir(path), 0o755))
		testkit.Must(t, os.WriteFile(path, data, 0o644))
	}
}
