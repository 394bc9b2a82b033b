// SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"picot.dev/picot/test/lab/testnet"
)

// floors reads the floor of each top-level folder from the table in CONTRIBUTING.md, so that the table
// that people read is the rule that is checked.
func floors(t *testing.T) map[string]int {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(root(), "CONTRIBUTING.md"))
	testnet.Must(t, err)
	floor := map[string]int{}
	for _, row := range regexp.MustCompile("(?m)^\\| (\\d) \\| `(\\w+)` \\|").FindAllStringSubmatch(string(page), -1) {
		floor[row[2]], _ = strconv.Atoi(row[1])
	}
	return floor
}

// upwards returns the imports of p that lead to another top-level folder on the same or a higher floor.
func upwards(p pkg, floor map[string]int) (bad []string) {
	from, _, _ := strings.Cut(p.rel(), "/")
	if floor[from] == 0 {
		return []string{fmt.Sprintf("folder %s has no floor: add it to the table in CONTRIBUTING.md", from)}
	}
	for _, path := range p.Imports {
		rel, ours := strings.CutPrefix(path, module+"/")
		if to, _, _ := strings.Cut(rel, "/"); ours && to != from && floor[to] >= floor[from] {
			bad = append(bad, fmt.Sprintf("%s (floor %d) imports %s (floor %d)", p.rel(), floor[from], rel, floor[to]))
		}
	}
	return bad
}

func TestFoldersImportOnlyLowerFloors(t *testing.T) {
	floor := floors(t)
	for _, p := range slices.DeleteFunc(slices.Clone(list(t)), func(p pkg) bool { return support(p.ImportPath) }) {
		for _, bad := range upwards(p, floor) {
			t.Error(bad)
		}
	}
}

func TestFloorRuleCanFail(t *testing.T) {
	floor := floors(t)
	for _, c := range []struct {
		from, to string
		allowed  bool
	}{
		{"internal/model", "k8s/api/v1alpha1", false},
		{"fastpath/walk", "learning", false},
		{"k8s/source", "fastpath/table", false}, // the same floor
		{"agent", "diag/doctor", false},
		{"tools", "internal/packet", false}, // not in the table
		{"agent", "agent/node/ports", true},
		{"agent", "k8s/source", true},
	} {
		bad := upwards(pkg{ImportPath: module + "/" + c.from, Imports: ours(c.to)}, floor)
		if (len(bad) == 0) != c.allowed {
			t.Errorf("%s imports %s: %q, want allowed: %v", c.from, c.to, bad, c.allowed)
		}
	}
}
