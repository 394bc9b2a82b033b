// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/fsnotify/fsnotify"

	"picot.dev/picot/internal/yamlfile"
)

const (
	// debounce is how long the directory must be unchanged before it is read. Saving a file in an editor or
	// updating a ConfigMap volume causes several events.
	debounce = 100 * time.Millisecond
	// maxDebounce is the longest time that Watch postpones reading a manifest directory that keeps changing.
	maxDebounce = 5 * time.Second
	// pollInterval is how often the directory is checked for changes that inotify does not report.
	pollInterval = 2 * time.Second
)

// Watch reads dir and calls apply with the result, first at once and then whenever the result changes. It
// calls apply from the calling goroutine. Watch returns ctx's error when ctx ends, or an error if it cannot
// create an inotify instance.
//
// inEffect returns the [State.Accepted] of the latest result that the caller has put into effect. Before the first one,
// it returns that of an earlier process, or nil. A result that the caller delays must not count, because it may come from
// a half-written file. Watch calls inEffect at its start, and then only when a file has an error.
func Watch(ctx context.Context, dir string, inEffect func() *Accepted, apply func(State, []Error)) error {
	fsw, err := fsnotify.NewWatcher()
	if err != nil {
		return fmt.Errorf("watch %s: %w: raise fs.inotify.max_user_instances", dir, err)
	}
	defer fsw.Close()
	w := watcher{dir: filepath.Clean(dir), fsw: fsw, reader: newReader(dir, inEffect)}
	w.follow()
	w.lastFingerprint = w.fingerprint()
	state, errs := w.reader.read()
	apply(state, errs)

	look := time.NewTicker(pollInterval)
	defer look.Stop()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case ev, ok := <-fsw.Events:
			if !ok || !w.concerns(ev) {
				continue
			}
			if err := w.waitUntilQuiet(ctx); err != nil {
				return err
			}
		case <-fsw.Errors:
			// The inotify queue overflowed and events were lost, so read the manifest directory again.
		case <-look.C:
			w.follow()
			if w.fingerprint() == w.lastFingerprint {
				continue
			}
		}
		w.follow()
		w.lastFingerprint = w.fingerprint()
		s, e := w.reader.read()
		if same(state, s, errs, e) {
			continue
		}
		state, errs = s, e
		apply(state, errs)
	}
}

// watcher keeps an inotify watch on a directory, even if the directory is deleted and recreated.
type watcher struct {
	dir             string
	fsw             *fsnotify.Watcher
	reader          *reader
	inode           uint64 // the inode of the watched directory; 0 if none is watched
	lastFingerprint string
}

// follow moves the inotify watch to the new directory if the directory at w.dir has been replaced.
// It also watches the parent directory, to notice such a replacement. It ignores errors, because the next
// poll calls it again.
func (w *watcher) follow() {
	_ = w.fsw.Add(filepath.Dir(w.dir))
	inode := inodeOf(w.dir)
	if inode == w.inode {
		return
	}
	_ = w.fsw.Remove(w.dir)
	w.inode = 0
	if inode != 0 && w.fsw.Add(w.dir) == nil {
		w.inode = inode
	}
}

func inodeOf(path string) uint64 {
	st, err := os.Stat(path)
	if err != nil {
		return 0
	}
	if sys, ok := st.Sys().(*syscall.Stat_t); ok {
		return sys.Ino
	}
	return 0
}

// concerns reports whether an inotify event may affect the manifests.
func (w *watcher) concerns(ev fsnotify.Event) bool {
	name := filepath.Clean(ev.Name)
	if name == w.dir {
		return true
	}
	// Events for hidden files are relevant too, because the kubelet updates a ConfigMap volume by replacing
	// the hidden symbolic link "..data".
	return filepath.Dir(name) == w.dir && !strings.HasSuffix(name, "~")
}

// waitUntilQuiet waits until the manifest directory has had no inotify event for the duration debounce. It
// waits no longer than maxDebounce in total.
func (w *watcher) waitUntilQuiet(ctx context.Context) error {
	end := time.After(maxDebounce)
	still := time.NewTimer(debounce)
	defer still.Stop()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case ev := <-w.fsw.Events:
			if w.concerns(ev) {
				still.Reset(debounce)
			}
		case <-w.fsw.Errors:
		case <-still.C:
			return nil
		case <-end:
			return nil
		}
	}
}

// fingerprint returns a string that changes when the name, size, modification time or inode of a manifest
// changes.
func (w *watcher) fingerprint() string {
	entries, err := os.ReadDir(w.dir)
	if err != nil {
		return err.Error()
	}
	var b strings.Builder
	for _, e := range entries {
		if !yamlfile.IsManifest(e.Name()) {
			continue
		}
		st, err := os.Stat(filepath.Join(w.dir, e.Name()))
		if err != nil {
			fmt.Fprintf(&b, "%s %v\n", e.Name(), err)
			continue
		}
		fmt.Fprintf(&b, "%s %d %d %d\n", e.Name(), st.Size(), st.ModTime().UnixNano(), inodeOf(filepath.Join(w.dir, e.Name())))
	}
	return b.String()
}
