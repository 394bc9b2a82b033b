// SPDX-License-Identifier: Apache-2.0

package atomicfile

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"picot.dev/picot/internal/testkit"
)

// saverRig has a Saver whose file cannot be updated until repair is called, because its directory is a regular file.
type saverRig struct {
	*Saver
	t    *testing.T
	path string
	log  bytes.Buffer
}

func withBrokenSaver(t *testing.T, test func(*saverRig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &saverRig{t: t, path: filepath.Join(t.TempDir(), "dir", "state.json")}
		r.Saver = NewSaver(Options{}, slog.New(slog.NewTextHandler(&r.log, nil)), "state may be lost")
		defer r.Close()
		testkit.Must(t, os.WriteFile(filepath.Dir(r.path), nil, 0o600))
		test(r)
	})
}

func (r *saverRig) repair() { testkit.Must(r.t, os.Remove(filepath.Dir(r.path))) }

func (r *saverRig) wait() {
	time.Sleep(3 * RetryInterval)
	synctest.Wait()
}

// want checks the contents of the file. A missing file counts as empty.
func (r *saverRig) want(contents string) {
	r.t.Helper()
	if got, _ := os.ReadFile(r.path); string(got) != contents {
		r.t.Errorf("the file contains %q, want %q", got, contents)
	}
}

func TestFailedSaveIsRepeatedWithoutAFurtherChange(t *testing.T) {
	withBrokenSaver(t, func(r *saverRig) {
		r.Save(r.path, 1)
		r.Save(r.path, 2)
		r.Save(r.path+".other", 3)
		r.wait()
		r.repair()
		r.wait()
		r.want("2")
		r.path += ".other"
		r.want("3")
		if n := strings.Count(r.log.String(), "state may be lost"); n != 2 {
			r.t.Errorf("the log has %d warnings, want one for each file:\n%s", n, &r.log)
		}
	})
}

func TestRetryNeverUndoesALaterUpdate(t *testing.T) {
	for want, update := range map[string]func(*saverRig){
		"2": func(r *saverRig) { r.Save(r.path, 2) },
		"":  func(r *saverRig) { r.Remove(r.path) },
	} {
		withBrokenSaver(t, func(r *saverRig) {
			r.Save(r.path, 1)
			r.repair()
			update(r)
			r.want(want)
			r.wait()
			r.want(want)
		})
	}
}

func TestFailedRemovalIsRepeated(t *testing.T) {
	withBrokenSaver(t, func(r *saverRig) {
		r.Remove(r.path)
		r.repair()
		testkit.Must(r.t, os.Mkdir(filepath.Dir(r.path), 0o700), os.WriteFile(r.path, []byte("1"), 0o600))
		r.wait()
		r.want("")
	})
}

func TestCloseRetriesOnce(t *testing.T) {
	withBrokenSaver(t, func(r *saverRig) {
		r.Save(r.path, 1)
		r.repair()
		r.Close()
		r.want("1")
	})
}

func TestClosedSaverLeavesTheFileToTheNextProcess(t *testing.T) {
	withBrokenSaver(t, func(r *saverRig) {
		r.Save(r.path, 1)
		r.Close()
		r.Save(r.path, 2)
		r.repair()
		r.wait()
		r.want("")
	})
}
