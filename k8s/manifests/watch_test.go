// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
)

// follower runs Watch and keeps the latest result.
type follower struct {
	dir string

	mu    sync.Mutex
	state State
	errs  []Error
	calls int
}

func follow(t *testing.T, dir string) *follower {
	t.Helper()
	f := &follower{dir: dir}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		done <- Watch(ctx, dir, func() *Accepted { return f.state.Accepted }, func(s State, e []Error) {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.state, f.errs = s, e
			f.calls++
		})
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-done; !errors.Is(err, context.Canceled) {
			t.Errorf("Watch ended with %v", err)
		}
	})
	f.until(t, "the first result", func(State, []Error) bool { return true })
	return f
}

// until waits until Watch delivers a result for which ok returns true.
func (f *follower) until(t *testing.T, what string, ok func(State, []Error) bool) {
	t.Helper()
	deadline := time.Now().Add(testkit.Patience)
	for {
		f.mu.Lock()
		good := f.calls > 0 && ok(f.state, f.errs)
		state, errs := f.state, f.errs
		f.mu.Unlock()
		if good {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s: got %d networks and the errors %v", what, len(state.Networks), errs)
		}
		time.Sleep(5 * time.Millisecond)
	}
}

func (f *follower) untilID(t *testing.T, what string, id uint32) {
	t.Helper()
	f.until(t, what, func(s State, _ []Error) bool { return s.Networks["red"].ID == id })
}

func red(id int) string {
	return fmt.Sprintf("apiVersion: picot.dev/v1alpha1\nkind: Network\nmetadata: {name: red}\nspec: {id: %d}\n", id)
}

// replace replaces a file atomically. The helper write is not atomic, so Watch could see an empty file for a moment.
func replace(t *testing.T, dir, name, text string) {
	t.Helper()
	write(t, dir, ".new", text)
	testkit.Must(t, os.Rename(filepath.Join(dir, ".new"), filepath.Join(dir, name)))
}

func TestWatchFollowsEditors(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "red.yaml", red(1))
	f := follow(t, dir)
	path := filepath.Join(dir, "red.yaml")

	write(t, dir, "red.yaml", red(2)) // some editors overwrite the file in place
	f.untilID(t, "a write in place", 2)

	write(t, dir, ".red.yaml.swp", red(3)) // some editors write a second file and rename it over the first
	testkit.Must(t, os.Rename(filepath.Join(dir, ".red.yaml.swp"), path))
	f.untilID(t, "a rename over the file", 3)

	testkit.Must(t, os.Rename(path, path+"~")) // some editors rename the file to a backup and write a new file
	write(t, dir, "red.yaml", red(4))
	f.untilID(t, "a backup and a new file", 4)

	testkit.Must(t, os.Remove(path))
	f.untilID(t, "the removal", 0)
}

func TestWatchKeepsTheLastGoodState(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "red.yaml", red(1))
	f := follow(t, dir)
	replace(t, dir, "red.yaml", red(2)+"spec: [\n")
	f.until(t, "the error", func(s State, errs []Error) bool {
		return len(errs) == 1 && errs[0].Line > 0 && s.Networks["red"].ID == 1
	})
	write(t, dir, "red.yaml", red(2))
	f.until(t, "the repaired file", func(s State, errs []Error) bool { return len(errs) == 0 && s.Networks["red"].ID == 2 })
}

// Watch notices the update of a ConfigMap volume, in which the kubelet swaps a symbolic link.
func TestWatchFollowsVolumeSwaps(t *testing.T) {
	dir := t.TempDir()
	version := func(n int) {
		name := fmt.Sprintf("..2026_%02d", n)
		testkit.Must(t, os.Mkdir(filepath.Join(dir, name), 0o700))
		write(t, filepath.Join(dir, name), "red.yaml", red(n))
		testkit.Must(t, os.Symlink(name, filepath.Join(dir, "..data_tmp")))
		testkit.Must(t, os.Rename(filepath.Join(dir, "..data_tmp"), filepath.Join(dir, "..data")))
		if n > 1 {
			testkit.Must(t, os.RemoveAll(filepath.Join(dir, fmt.Sprintf("..2026_%02d", n-1))))
		}
	}
	version(1)
	testkit.Must(t, os.Symlink("..data/red.yaml", filepath.Join(dir, "red.yaml")))
	f := follow(t, dir)
	f.untilID(t, "the first version", 1)
	for n := 2; n <= 4; n++ {
		version(n)
		f.untilID(t, "a swap", uint32(n))
	}
}

func TestWatchSurvivesItsDirectory(t *testing.T) {
	parent := t.TempDir()
	dir := filepath.Join(parent, "manifests")
	f := follow(t, dir) // the directory does not exist yet
	f.until(t, "the error of a missing directory", func(_ State, errs []Error) bool {
		return len(errs) == 1 && errors.Is(errs[0], os.ErrNotExist)
	})
	testkit.Must(t, os.Mkdir(dir, 0o700))
	write(t, dir, "red.yaml", red(1))
	f.untilID(t, "the new directory", 1)

	testkit.Must(t, os.Rename(dir, dir+".old"))
	f.until(t, "the error of a directory moved away", func(s State, errs []Error) bool {
		return len(errs) > 0 && s.Networks["red"].ID == 1
	})
	write(t, dir+".old", "red.yaml", red(9)) // Watch must ignore the moved directory
	testkit.Must(t, os.Mkdir(dir, 0o700))
	write(t, dir, "red.yaml", red(2))
	f.untilID(t, "a directory in the old one's place", 2)

	// RemoveAll deletes the file first, and Watch may or may not read the empty directory.
	testkit.Must(t, os.RemoveAll(dir))
	f.until(t, "the error of a removed directory", func(_ State, errs []Error) bool {
		return len(errs) == 1 && errors.Is(errs[0], os.ErrNotExist)
	})
	testkit.Must(t, os.Mkdir(dir, 0o700))
	write(t, dir, "red.yaml", red(3))
	f.untilID(t, "the third directory", 3)
	write(t, dir, "red.yaml", red(4))
	f.untilID(t, "a change in it", 4)
}

// A manifest may be a symbolic link to a file in another directory. Watch notices a change of that file, although
// inotify does not report the change.
func TestWatchLooksWhereInotifyIsBlind(t *testing.T) {
	dir, elsewhere := t.TempDir(), t.TempDir()
	write(t, elsewhere, "target", red(1))
	testkit.Must(t, os.Symlink(filepath.Join(elsewhere, "target"), filepath.Join(dir, "red.yaml")))
	f := follow(t, dir)
	write(t, elsewhere, "target", red(20))
	f.untilID(t, "the target's change", 20)
}

// Watch delivers no new result for file changes that change no object.
func TestWatchIsQuiet(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "red.yaml", red(1))
	f := follow(t, dir)
	write(t, dir, "note.txt", "x", ".hidden.yaml", "[")
	replace(t, dir, "red.yaml", red(1))
	replace(t, dir, "blue.yaml", strings.ReplaceAll(red(2), "red", "blue"))
	f.until(t, "the second network", func(s State, _ []Error) bool { return len(s.Networks) == 2 })
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.calls != 2 {
		t.Errorf("%d results, want 2", f.calls)
	}
	if at := f.state.At(model.Ref{Kind: "Network", Name: "blue"}); at != filepath.Join(dir, "blue.yaml")+":1" {
		t.Errorf("the position of blue is %s, want line 1 of blue.yaml", at)
	}
}
