// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"bytes"
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/savedtest"
	"picot.dev/picot/internal/testkit"
)

// saved returns a store with the content of a directory, which then gets a refused file.
func saved(t *testing.T, text string) (Store, *Accepted) {
	t.Helper()
	store := Store{Path: StorePath(t.TempDir(), "node1"), Dir: t.TempDir()}
	write(t, store.Dir, "lab.yaml", text)
	s, _ := Load(store.Dir)
	testkit.Must(t, store.Save(s.Accepted))
	write(t, store.Dir, "lab.yaml", "kind: [")
	return store, s.Accepted
}

func TestADamagedStoreIsNotUsed(t *testing.T) {
	store, _ := saved(t, dbPolicy)
	whole, err := os.ReadFile(store.Path)
	testkit.Must(t, err)
	for at := range whole {
		flipped := bytes.Clone(whole)
		flipped[at] ^= 1
		for _, data := range [][]byte{flipped, whole[:at]} {
			if a, err := store.decode(data); a != nil || err == nil {
				t.Fatalf("%s is used, or has no error: %v", data, err)
			}
		}
	}
	testkit.Must(t, os.Truncate(store.Path, 100))
	if a, err := store.Load(); a != nil || err == nil || !strings.Contains(err.Error(), store.Path) {
		t.Errorf("got %v and the error %v, want only an error that names the file", a, err)
	}
}

func TestAStoreServesOnlyItsOwnDirectory(t *testing.T) {
	store, _ := saved(t, dbPolicy)
	t.Chdir(store.Dir)
	for dir, want := range map[string]bool{store.Dir + "/": true, ".": true, t.TempDir(): false} {
		a, err := Store{Path: store.Path, Dir: dir}.Load()
		testkit.Must(t, err)
		if s, _ := LoadAfter(dir, a); (a != nil) != want || (len(s.Policies) == 1) != want {
			t.Errorf("%s: the stored content is used: %t, want %t; policies: %v", dir, a != nil, want, s.Policies)
		}
	}
}

func TestTheStoreIsPrivateAndHoldsNoForeignObject(t *testing.T) {
	store, accepted := saved(t, lab+"---\n{apiVersion: v1, kind: Secret, metadata: {name: a}, stringData: {password: sesame}}")
	testkit.Must(t, store.Remove())
	write(t, filepath.Dir(store.Path), ".node1-manifests-1", "an incomplete copy")
	testkit.Must(t, store.Save(accepted))
	data, err := os.ReadFile(store.Path)
	testkit.Must(t, err)
	info, err := os.Stat(store.Path)
	testkit.Must(t, err)
	entries, err := os.ReadDir(filepath.Dir(store.Path))
	testkit.Must(t, err)
	if info.Mode() != 0o600 || len(entries) != 1 || bytes.Contains(data, []byte("sesame")) {
		t.Errorf("the directory has %v, and the file has the mode %v and the content %s", entries, info.Mode(), data)
	}
}

func TestAFailedSaveLeavesNoOutdatedCopy(t *testing.T) {
	store, _ := saved(t, lab)
	write(t, store.Dir, "lab.yaml", lab+"---\n"+dbPolicy)
	s, _ := Load(store.Dir)
	// The name of the temporary file is longer than that of the file, and so exceeds the limit of the file system.
	long := filepath.Join(filepath.Dir(store.Path), strings.Repeat("a", 255))
	testkit.Must(t, os.Rename(store.Path, long))
	store.Path = long
	if err := store.Save(s.Accepted); err == nil {
		t.Fatal("the write has succeeded")
	}
	if a, err := store.Load(); a != nil || err != nil {
		t.Errorf("a copy without the policy remains: %v, %v", a, err)
	}
}

// everyStoredField returns a stored file for /etc/picot in which each field has a value.
func everyStoredField(t testing.TB) []byte {
	t.Helper()
	r := running(t.TempDir())
	for _, text := range []string{dbPolicy + "---\n" + teamA, strings.Replace(dbPolicy, "5432", "0", 1) + "---\n" + teamA, "kind: ["} {
		testkit.Must(t, os.WriteFile(filepath.Join(r.dir, "lab.yaml"), []byte(lab), 0o600))
		testkit.Must(t, os.WriteFile(filepath.Join(r.dir, "policy.yaml"), []byte(text), 0o600))
		r.read()
	}
	data, err := Store{Dir: "/etc/picot"}.encode(r.last)
	testkit.Must(t, err)
	return data
}

func TestSavedManifests(t *testing.T) {
	store := Store{Path: StorePath("/state", "node1"), Dir: "/etc/picot"}
	savedtest.Check(t, "manifests", everyStoredField(t), func(data []byte) (any, error) {
		a, err := store.decode(data)
		if err != nil {
			return nil, err
		}
		// Encoding the result again shows what the reader has understood.
		data, err = store.encode(a)
		if err != nil {
			return nil, err
		}
		var content map[string]any
		_, body, _ := bytes.Cut(data, []byte("\n"))
		err = json.Unmarshal(body, &content)
		return map[string]any{"file": store.Path, "paths": slices.Sorted(maps.Keys(a.files)), "content": content}, err
	})
}
