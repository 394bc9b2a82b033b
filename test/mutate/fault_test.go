// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestFaultsOfEachKind(t *testing.T) {
	dir := t.TempDir()
	source := `package p

func f(a, b int) (n int) {
	if a < b && true {
		n = 7
		return
	}
	g()
	_ = 1500
}
`
	if err := os.WriteFile(filepath.Join(dir, "f.go"), []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}
	all, err := faults(area{dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, f := range all {
		got = append(got, f.after)
	}
	want := []string{
		"if !(a < b && true) {", "if false && (a < b && true) {", "if a < b || true {", "if a <= b && true {", "if a < b && false {",
		"", "n = 8", "", "", "_ = 3000",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A line of equivalent.txt that matches no fault excuses nothing.
func TestEquivalentFaultsExist(t *testing.T) {
	t.Chdir("../..")
	reasons, err := readEquivalent("test/mutate/equivalent.txt")
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range areas {
		all, err := faults(a)
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range all {
			delete(reasons, f.key())
		}
	}
	for key := range reasons {
		t.Errorf("no fault %q", key)
	}
}
