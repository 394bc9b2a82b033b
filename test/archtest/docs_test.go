// SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

// The threat model and the design decisions cite tests as evidence. Each cited test must exist.
func TestDocumentsNameExistingTests(t *testing.T) {
	var tests []byte
	pages := map[string][]byte{}
	for _, path := range sourceFiles(t) {
		switch {
		case strings.HasSuffix(path, "_test.go"):
			src, _ := os.ReadFile(filepath.Join(root(), path))
			tests = append(tests, src...)
		case path == "docs/reference/security.md" || path == "test/policies/README.md" || strings.HasPrefix(path, "docs/design/decisions/"):
			pages[path], _ = os.ReadFile(filepath.Join(root(), path))
		}
	}
	if len(pages["docs/reference/security.md"]) == 0 {
		t.Fatal("docs/reference/security.md is missing")
	}
	for path, page := range pages {
		for _, name := range regexp.MustCompile(`\b(Test|Fuzz)[A-Z]\w+`).FindAll(page, -1) {
			if !bytes.Contains(tests, fmt.Appendf(nil, "func %s(", name)) {
				t.Errorf("%s names %s, which does not exist", path, name)
			}
		}
	}
}

// Each relative link in a Markdown file leads to a file and a heading that exist.
func TestLinksLeadToFilesAndHeadings(t *testing.T) {
	link := regexp.MustCompile(`\]\(([^):#]*)(?:#([^)]*))?\)`) // URLs contain a colon, so they do not match
	for _, path := range sourceFiles(t) {
		if filepath.Ext(path) != ".md" {
			continue
		}
		page, _ := os.ReadFile(filepath.Join(root(), path))
		for _, m := range link.FindAllStringSubmatch(string(page), -1) {
			target := filepath.Join(root(), filepath.Dir(path), m[1])
			anchor := m[2]
			if m[1] == "" {
				target = filepath.Join(root(), path)
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s links to %s, which does not exist", path, m[1])
			} else if anchor != "" && !slices.Contains(anchors(target), anchor) {
				t.Errorf("%s links to %s#%s, but that page has no such heading", path, m[1], anchor)
			}
		}
	}
}

// Error messages, comments and manifests name pages by their path. Each of these pages must exist.
func TestOtherFilesNameExistingPages(t *testing.T) {
	page := regexp.MustCompile(`\b(docs/[\w/-]+\.md)(?:#([\w-]+))?`)
	found := 0
	for _, path := range sourceFiles(t) {
		if filepath.Ext(path) == ".md" {
			continue
		}
		text, _ := os.ReadFile(filepath.Join(root(), path))
		for _, m := range page.FindAllStringSubmatch(string(text), -1) {
			found++
			target := filepath.Join(root(), m[1])
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s names %s, which does not exist", path, m[1])
			} else if m[2] != "" && !slices.Contains(anchors(target), m[2]) {
				t.Errorf("%s names %s, but that page has no such heading", path, m[0])
			}
		}
	}
	if found == 0 {
		t.Error("no file names a page: correct the pattern in this test")
	}
}

// anchors returns the names that GitHub gives to the headings of a Markdown file.
func anchors(path string) (names []string) {
	page, _ := os.ReadFile(path)
	for _, m := range regexp.MustCompile(`(?m)^#+ (.+)$`).FindAllStringSubmatch(string(page), -1) {
		names = append(names, testkit.Anchor(m[1]))
	}
	return names
}
