// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

// The reader reports a file as truncated (State.Cut) if it was overwritten in place and has lost content.
func TestCutNamesFilesThatLostSomethingInPlace(t *testing.T) {
	blue := strings.ReplaceAll(red(2), "red", "blue")
	for _, c := range []struct {
		name   string
		change func(t *testing.T, path string)
		want   bool
	}{
		{"emptied", func(t *testing.T, p string) { testkit.Must(t, os.Truncate(p, 0)) }, true},
		{"nothing but a comment", inPlace("# soon\n"), true},
		{"one object less", inPlace(blue), true},
		{"cut off within the last object", inPlace(red(1) + "---\n" + blue[:len(blue)-len("spec: {id: 2}\n")]), true},
		{"changed", inPlace(red(3) + "---\n" + blue), false},
		{"one object more", inPlace(red(1) + "---\n" + blue + "---\n" + strings.ReplaceAll(red(3), "red", "green")), false},
		{"written again", inPlace(red(1) + "---\n" + blue), false},
		{"unreadable", inPlace("kind: ["), false},
		{"another file is renamed over it", func(t *testing.T, p string) {
			write(t, filepath.Dir(p), "new", blue)
			testkit.Must(t, os.Rename(filepath.Join(filepath.Dir(p), "new"), p))
		}, false},
		{"removed", func(t *testing.T, p string) { testkit.Must(t, os.Remove(p)) }, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			write(t, dir, "f.yaml", red(1)+"---\n"+blue, "other.yaml", strings.ReplaceAll(red(9), "red", "other"))
			r := running(dir)
			if s, errs := r.read(); len(errs) > 0 || len(s.Cut) > 0 || len(s.Networks) != 3 {
				t.Fatalf("first read: errors %v, truncated files %q, %d networks; want only 3 networks", errs, s.Cut, len(s.Networks))
			}
			path := filepath.Join(dir, "f.yaml")
			c.change(t, path)
			var want []string
			if c.want {
				want = []string{path}
			}
			if s, _ := r.read(); !slices.Equal(s.Cut, want) {
				t.Errorf("the truncated files are %q, want %q", s.Cut, want)
			}
			if s, _ := r.read(); len(s.Cut) > 0 {
				t.Errorf("the next read reports %q as truncated again", s.Cut)
			}
		})
	}
}

func inPlace(text string) func(*testing.T, string) {
	return func(t *testing.T, path string) { testkit.Must(t, os.WriteFile(path, []byte(text), 0o600)) }
}
