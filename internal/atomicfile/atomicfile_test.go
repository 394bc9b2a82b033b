// SPDX-License-Identifier: Apache-2.0

package atomicfile

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestReadersSeeOnlyACompleteFile(t *testing.T) {
	for _, c := range []struct {
		failure error
		want    string
		mode    fs.FileMode
	}{{nil, "new, appended", 0o755}, {unix.ENOSPC, "old", 0o600}} {
		path := filepath.Join(t.TempDir(), "10-net.conf")
		if err := Write(path, []byte("old"), Options{}); err != nil {
			t.Fatal(err)
		}
		f, err := Create(path, Options{Mode: 0o755, Sync: true}, func(w io.Writer) error {
			_, err := io.WriteString(w, "new")
			text, _ := os.ReadFile(path)
			if left := Incomplete(path); string(text) != "old" || len(left) != 1 || filepath.Ext(left[0]) != filepath.Base(left[0]) {
				t.Errorf("during the write the file has %q, and the temporary files are %q", text, left)
			}
			return cmp.Or(err, c.failure)
		})
		if err == nil {
			_, err = f.WriteString(", appended")
			err = errors.Join(err, f.Close())
		}
		if !errors.Is(err, c.failure) {
			t.Errorf("got the error %v, want %v", err, c.failure)
		}
		text, _ := os.ReadFile(path)
		if info, err := os.Stat(path); err != nil || string(text) != c.want || info.Mode() != c.mode || len(Incomplete(path)) > 0 {
			t.Errorf("the file has %q, want %q with mode %v and no temporary file; temporary files: %q; error: %v", text, c.want, c.mode, Incomplete(path), err)
		}
	}
}

func TestARepeatedErrorHasTheSameText(t *testing.T) {
	path := filepath.Join(t.TempDir(), "missing", "file")
	first := Write(path, nil, Options{})
	second := Write(path, nil, Options{})
	if !errors.Is(first, fs.ErrNotExist) || first.Error() != second.Error() {
		t.Errorf("the errors are %q and %q", first, second)
	}
}
