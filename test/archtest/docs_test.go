// SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

// Documents and comments cite tests as evidence. Each cited test must exist. A pattern of "go test -run" may name only
// the beginning of a test.
func TestDocumentsAndCommentsNameExistingTests(t *testing.T) {
	declaration := regexp.MustCompile(`(?m)^func ((?:Test|Fuzz)\w+)\(`)
	comment := regexp.MustCompile(`(?m)(?:^|\s)// .*`)
	var tests []string
	prose := map[string]string{}
	for _, path := range sourceFiles(t) {
		text, _ := os.ReadFile(filepath.Join(root(), path))
		switch filepath.Ext(path) {
		case ".md":
			prose[path] = string(text)
		case ".go":
			prose[path] = strings.Join(comment.FindAllString(string(text), -1), "\n")
			for _, m := range declaration.FindAllStringSubmatch(string(text), -1) {
				tests = append(tests, m[1])
			}
		}
	}
	citation := regexp.MustCompile(`(-run \W*|\|)?\b((?:Test|Fuzz)[A-Z]\w+)`)
	found := 0
	for path, text := range prose {
		for _, m := range citation.FindAllStringSubmatch(text, -1) {
			found++
			isPattern := m[1] != ""
			name := m[2]
			matches := func(test string) bool { return test == name || (isPattern && strings.HasPrefix(test, name)) }
			if !slices.ContainsFunc(tests, matches) {
				t.Errorf("%s names %s, which does not exist", path, name)
			}
		}
	}
	if found == 0 {
		t.Error("nothing names a test: correct the pattern in this test")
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
