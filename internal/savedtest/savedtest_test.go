// SPDX-License-Identifier: Apache-2.0

package savedtest

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
)

func TestEveryKindOfFieldNeedsAValue(t *testing.T) {
	type part struct{ A, B int }
	type stored struct {
		Flag    bool
		Time    time.Time
		Names   []string
		Labels  map[string]string
		Pointer *part
		Parts   []part
		ByKey   map[part]*part
	}
	for want, change := range map[string]func(*stored){
		"":            func(*stored) {},
		"Flag":        func(s *stored) { s.Flag = false },
		"Time":        func(s *stored) { s.Time = time.Time{} },
		"Names":       func(s *stored) { s.Names = []string{""} },
		"Labels":      func(s *stored) { s.Labels = map[string]string{} },
		"Pointer":     func(s *stored) { s.Pointer = nil },
		"Pointer.B":   func(s *stored) { s.Pointer.B = 0 },
		"Parts":       func(s *stored) { s.Parts = nil },
		"Parts.B":     func(s *stored) { s.Parts = []part{{A: 1}, {A: 2}} },
		"ByKey.key.A": func(s *stored) { s.ByKey = map[part]*part{{B: 1}: {1, 2}} },
		"ByKey.A":     func(s *stored) { s.ByKey = map[part]*part{{1, 2}: {B: 1}} },
	} {
		s := Filled[stored]()
		change(&s)
		if got := strings.Join(describe(s).unsetFields(), " "); got != want {
			t.Errorf("the unset fields are %q, want %q", got, want)
		}
	}
}

func TestOneElementWithAValueIsEnough(t *testing.T) {
	type part struct{ A int }
	meaning := map[string]any{
		"list":   []struct{ Allow, Deny *part }{{Allow: &part{1}}, {Deny: &part{2}}},
		"flow 0": map[string]any{"outbound": false, "answered": false},
		"flow 1": map[string]any{"outbound": true, "answered": false},
	}
	if got := describe(meaning).unsetFields(); !slices.Equal(got, []string{"answered"}) {
		t.Errorf("the unset fields are %q, want only answered", got)
	}
}

// fatalTB keeps the message with which a helper ends the test.
type fatalTB struct {
	testing.TB
	message string
}

func (f *fatalTB) Fatalf(format string, args ...any) {
	f.message = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestCheckComparesWithEveryVersion(t *testing.T) {
	type stored struct{ Old, New int }
	// A recording is its data and its meaning.
	type recording [2]string
	before := recording{`{"Old":1}`, "Old = 1\n"}
	whole := recording{`{"Old":1,"New":2}`, "Old = 1\nNew = 2\n"}
	for _, c := range []struct {
		name          string
		oldest, later recording
		written       stored
		want          string
	}{
		{"a recorded new field", before, whole, stored{1, 2}, ""},
		{"a field that is always zero", before, before, stored{1, 0}, "no value for New"},
		{"a field that is no longer written", before, whole, stored{0, 2}, "no value for Old"},
		{"a field without a recording", before, before, stored{1, 2}, "this build writes values"},
		{"a renamed field", recording{`{"Former":1}`, "Old = 1\n"}, whole, stored{1, 2}, "have changed"},
		{"a value from nowhere", recording{whole[0], before[1]}, whole, stored{1, 2}, "did not write"},
		{"another written value", before, whole, stored{1, 3}, "have changed"},
		{"a release without a recording", whole, recording{}, stored{1, 2}, "checkout of version 0.10.0"},
		{"a format that began later", recording{}, whole, stored{1, 2}, ""},
		{"no recording", recording{}, recording{}, stored{1, 2}, "has no recording"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Setenv("PICOT_UPDATE", "")
			t.Chdir(t.TempDir())
			testkit.Must(t, os.WriteFile("go.mod", nil, 0o644))
			testkit.Must(t, os.WriteFile("CHANGELOG.md", []byte("## 0.11.0\n## 0.10.0\n## 0.9.0\n"), 0o644))
			for version, r := range map[string]recording{"0.9.0": c.oldest, "0.10.0": c.later} {
				if r == (recording{}) {
					continue
				}
				path := filepath.Join(folder, version, "data")
				testkit.Must(t, os.MkdirAll(filepath.Dir(path), 0o755))
				testkit.Must(t, os.WriteFile(path, []byte(r[0]), 0o644), os.WriteFile(path+".txt", []byte(r[1]), 0o644))
			}
			f := &fatalTB{TB: t}
			var checking sync.WaitGroup
			checking.Go(func() { JSON(f, "data", c.written) })
			checking.Wait()
			if !strings.Contains(f.message, c.want) || (f.message == "") != (c.want == "") {
				t.Errorf("the check says %q, want %q", f.message, c.want)
			}
		})
	}
}
