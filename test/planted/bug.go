// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// A bug is one patch file.
type bug struct {
	name  string // the file's name without ".patch"
	patch []byte
	files []string // the files that the patch changes, from the root of the checkout
	tests []test   // each of these must fail with the patch
}

// A test is one "Test:" line of a patch.
type test struct {
	pkg, name string
	flags     []string
}

// readBugs reads all patches in a directory.
func readBugs(dir string) ([]bug, error) {
	paths, _ := filepath.Glob(filepath.Join(dir, "*.patch"))
	if len(paths) == 0 {
		return nil, fmt.Errorf("find patches in %s: there are none; run scripts/planted", dir)
	}
	var bugs []bug
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		b := parseBug(strings.TrimSuffix(filepath.Base(path), ".patch"), text)
		if len(b.tests) == 0 || len(b.files) == 0 {
			return nil, fmt.Errorf(`parse %s: want a line "Test: ./PACKAGE TestName" and the output of git diff`, path)
		}
		bugs = append(bugs, b)
	}
	return bugs, nil
}

func parseBug(name string, patch []byte) bug {
	b := bug{name: name, patch: patch}
	for line := range strings.Lines(string(patch)) {
		switch words := strings.Fields(line); {
		case strings.HasPrefix(line, "Test: ") && len(words) >= 3:
			b.tests = append(b.tests, test{pkg: words[1], name: words[2], flags: words[3:]})
		case strings.HasPrefix(line, "--- a/"):
			b.files = append(b.files, strings.TrimPrefix(words[1], "a/"))
		}
	}
	return b
}

// apply copies the bug's files from the checkout at root into the empty directory dir, and patches the copies.
// It returns the path of a file for the flag -overlay of the go command.
func (b bug) apply(root, dir string) (overlay string, err error) {
	replace := map[string]string{}
	for _, file := range b.files {
		original, err := filepath.Abs(filepath.Join(root, file))
		if err != nil {
			return "", err
		}
		text, err := os.ReadFile(original)
		if err != nil {
			return "", err
		}
		patched := filepath.Join(dir, file)
		if err := errors.Join(os.MkdirAll(filepath.Dir(patched), 0o700), os.WriteFile(patched, text, 0o600)); err != nil {
			return "", err
		}
		replace[original] = patched
	}
	git := exec.Command("git", "apply")
	git.Dir = dir
	git.Stdin = bytes.NewReader(b.patch)
	// Keep git from finding a repository above dir. It would then skip the patch's files without an error.
	git.Env = append(os.Environ(), "GIT_DIR="+os.DevNull)
	if out, err := git.CombinedOutput(); err != nil {
		return "", fmt.Errorf("git apply: %w: %s", err, strings.Join(strings.Fields(string(out)), " "))
	}
	text, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	overlay = filepath.Join(dir, "overlay.json")
	return overlay, os.WriteFile(overlay, text, 0o600)
}
