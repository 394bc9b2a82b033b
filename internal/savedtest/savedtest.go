// SPDX-License-Identifier: Apache-2.0

// Package savedtest compares data that outlives a process with recordings in the folder testdata/saved of
// the calling package. A round trip cannot notice a change of both the writer and the reader, but a recording does.
// Only tests may import it.
package savedtest

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

const remedy = `another build reads or writes this: restore the format, or raise its number (see "Saved formats" in CONTRIBUTING.md)`

// Check fails the test unless read finds the recorded meaning both in the recorded data and in the data
// that this build has written.
func Check(t testing.TB, name string, written []byte, read func(data []byte) (any, error)) {
	t.Helper()
	for _, data := range [][]byte{recorded(t, name, written), written} {
		meaning, err := read(data)
		if err != nil {
			t.Fatalf("read %s: %v\n%s", name, err, remedy)
		}
		Want(t, name, meaning)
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

// Want ends the test unless the exported fields of got have the recorded names and values.
func Want(t testing.TB, name string, got any) {
	t.Helper()
	lines := describe("", reflect.ValueOf(got))
	text := recorded(t, name+".txt", []byte(strings.Join(lines, "")))
	want := slices.Collect(strings.Lines(string(text)))
	lost := without(want, lines)
	added := without(lines, want)
	if lost != "" {
		t.Fatalf("%s has changed\n%s\nrecorded:\n%.2000s\nnow:\n%.2000s", name, remedy, lost, added)
	}
	if added != "" {
		t.Fatalf("%s has new values, which an older build lacks:\n%.2000s\nIf that is safe, record it again. If not, %s", name, added, remedy)
	}
}

func without(lines, others []string) string {
	rest := slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return slices.Contains(others, line) })
	return strings.Join(rest, "")
}

// recorded returns a file of testdata/saved. With PICOT_UPDATE=1 it creates a missing file, but never changes one.
func recorded(t testing.TB, name string, current []byte) []byte {
	t.Helper()
	path := filepath.Join("testdata", "saved", name)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) && os.Getenv("PICOT_UPDATE") != "" {
		testkit.Must(t, os.MkdirAll(filepath.Dir(path), 0o755))
		testkit.Must(t, os.WriteFile(path, current, 0o644))
		return current
	}
	if err != nil {
		t.Fatalf("%v: record a new format with PICOT_UPDATE=1", err)
	}
	return data
}
