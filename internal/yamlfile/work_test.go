// SPDX-License-Identifier: Apache-2.0

package yamlfile

import (
	"bytes"
	"fmt"
	"iter"
	"os"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

// If reading one object visited the rest of the file, the work would grow with the square of the file's length.
func TestReadingAnObjectDoesNotVisitTheRestOfTheFile(t *testing.T) {
	testkit.InOwnProcess(t, func() {
		for _, c := range []struct{ name, object, filler string }{
			{"plain JSON", `{"a":"/"}` + "\n", ""},
			{"an escaped slash", `{"a":"\/"}` + "\n", ""},
			{"a surrogate pair", `{"a":"\ud83d\ude00"}`, ""},
			{"a character that YAML forbids", "{\"a\":\"\x7f\"}\n", ""},
			{"a duplicate key", `{"a":"\/","a":1}` + "\n", ""},
			{"white space at the end", `{"a":1}` + "\n", " "},
			{"broken YAML", "a: [\n---\n", ""},
		} {
			const rest, step = 2 << 20, 2
			if c.filler == "" {
				c.filler = c.object
			}
			text := strings.Repeat(c.object, 100) + strings.Repeat(c.filler, rest/len(c.filler))
			next, stop := iter.Pull(Documents([]byte(text)))
			pages := testkit.PagesVisited(t, func(int) {
				for range step {
					if _, ok := next(); !ok {
						t.Fatalf("%s: the documents end too early", c.name)
					}
				}
			})
			stop()
			t.Logf("%s: %d pages", c.name, pages)
			if limit := rest / os.Getpagesize() / 2; pages > limit {
				t.Errorf("%s: reading %d objects visits %d pages of memory, want at most %d", c.name, step, pages, limit)
			}
		}
	})
}

// Each item of a list may have an error that needs its line.
func TestFindingAnItemDoesNotVisitTheOthers(t *testing.T) {
	testkit.InOwnProcess(t, func() {
		const items = 50_000
		for d := range Documents(fmt.Appendf(nil, `{"a":[%s1]}`, bytes.Repeat([]byte("1,\n"), items))) {
			pages := testkit.PagesVisited(t, func(int) {
				if line := d.Outline.LineOf("a[1]"); line != 2 {
					t.Errorf("got line %d, want 2", line)
				}
			})
			if limit := items * 32 / os.Getpagesize(); pages > limit {
				t.Errorf("finding an item visits %d pages of memory, want at most %d", pages, limit)
			}
		}
	})
}
