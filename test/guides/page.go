// SPDX-License-Identifier: Apache-2.0

// Package guides reads the commands of the README and of docs/guides. Each block of commands is either pasted by
// TestGuides in test/e2ecluster, as [Plans] describes, or is one of the [Exceptions]. The tests of this package check
// that without a cluster.
//
// A guide is a whole page, such as "backup.md", or one task of a page, such as "networks.md#set-the-mtu". A task is a
// section of the second level, and its own sections are of the third level.
//
// Every code block counts as commands, unless it is marked yaml, json, diff or text.
package guides

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/samples"
)

// README is the name of the repository's first page. The other pages have their names in docs/guides.
const README = "README.md"

// root is the path of the repository, relative to the packages in test.
const root = "../.."

// PageOf returns the page of a guide.
func PageOf(guide string) string {
	page, _, _ := strings.Cut(guide, "#")
	return page
}

// Path returns the file of a guide.
func Path(guide string) string {
	page := PageOf(guide)
	if page == README {
		return filepath.Join(root, page)
	}
	return filepath.Join(root, "docs", "guides", page)
}

// Block is a code block with shell commands.
type Block struct {
	// Page and Line are the block's place.
	Page string
	Line int
	// Heading and Subheading are the headings of the second and third level above the block.
	Heading, Subheading string
	// Script has the commands, without indentation, prompts or recorded output.
	Script string
	// Sample is true for a block with recorded output (package samples).
	Sample bool
}

// In reports whether the block belongs to a guide.
func (b Block) In(guide string) bool {
	return guide == b.Page || guide == b.Page+"#"+testkit.Anchor(b.Heading)
}

// Section returns the heading of the guide's section that has the block. It is empty before the first section.
func (b Block) Section(guide string) string {
	if guide == b.Page {
		return b.Heading
	}
	return b.Subheading
}

// Read returns the blocks of a guide, in their order.
func Read(t *testing.T, guide string) []Block {
	t.Helper()
	text, err := os.ReadFile(Path(guide))
	testkit.Must(t, err)
	blocks := parse(PageOf(guide), string(text))
	return slices.DeleteFunc(blocks, func(b Block) bool { return !b.In(guide) })
}

var (
	// fence matches the first line of a fenced block. Its groups are the margin, the fence and the language.
	fence = regexp.MustCompile("^([ \t>]*(?:[-*+] +|\\d+[.)] +)?)(`{3,}|~{3,}) *([^\\s`]*)[^`]*$")
	// item matches the beginning of an item of a list, up to its text.
	item = regexp.MustCompile(`^ *([-*+]|\d+[.)]) `)

	otherLanguages = []string{"yaml", "json", "diff", "text"}
)

func parse(page, text string) (blocks []Block) {
	lines := strings.Split(text, "\n")
	place := Block{Page: page}
	margin := 0 // of the text of the current item of a list
	for i := 0; i < len(lines); i++ {
		line := lines[i]
		if isBlank(line) {
			continue
		}
		place.Line = i + 1
		beginsParagraph := i == 0 || isBlank(lines[i-1]) || strings.HasPrefix(lines[i-1], "#")
		if beginsParagraph && indentation(line) < margin {
			margin = 0
		}
		if m := fence.FindStringSubmatch(line); m != nil {
			code := until(lines[i+1:], func(l string) bool { return strings.HasPrefix(strings.TrimLeft(l, " \t>"), m[2]) })
			i += len(code) + 1
			if !slices.Contains(otherLanguages, m[3]) {
				blocks = append(blocks, newBlock(place, m[3], code, len(m[1])))
			}
			continue
		}
		switch {
		case beginsParagraph && indentation(line) >= margin+4:
			code := until(lines[i:], func(l string) bool { return isBlank(l) || indentation(l) < margin+4 })
			i += len(code) - 1
			blocks = append(blocks, newBlock(place, "", code, margin+4))
		case strings.HasPrefix(line, "## "):
			place.Heading = line[len("## "):]
			place.Subheading = ""
		case strings.HasPrefix(line, "### "):
			place.Subheading = line[len("### "):]
		case item.MatchString(line):
			margin = len(item.FindString(line))
		}
	}
	return blocks
}

func isBlank(line string) bool { return strings.TrimSpace(line) == "" }

func indentation(line string) int {
	line = strings.ReplaceAll(line, "\t", "    ")
	return len(line) - len(strings.TrimLeft(line, " "))
}

// until returns the lines before the first one that ends a block.
func until(lines []string, ends func(string) bool) []string {
	if i := slices.IndexFunc(lines, ends); i >= 0 {
		return lines[:i]
	}
	return lines
}

// newBlock removes the margin from the lines of a block.
func newBlock(place Block, language string, lines []string, margin int) Block {
	b := place
	b.Sample = language == "console"
	for _, line := range lines {
		width := len(line) - len(strings.TrimLeft(line, " \t>"))
		b.Script += line[min(width, margin):] + "\n"
	}
	if b.Sample {
		b.Script = strings.Join(samples.Commands(b.Script), "")
	}
	return b
}

// assignments matches a line that only assigns constants to variables.
var assignments = regexp.MustCompile(`(?m)^(\w+=("[^"$]*"|[^\s"$]+) *)+(#.*)?\n`)

// Assignments returns the lines of a script that only assign constants to variables.
func Assignments(script string) string {
	return strings.Join(assignments.FindAllString(script, -1), "")
}

// Assign returns a script in which the variables have other constants. values is a list such as "node=node2 card=eth1".
func Assign(script, values string) string {
	return assignments.ReplaceAllStringFunc(script, func(line string) string {
		for value := range strings.FieldsSeq(values) {
			name, _, _ := strings.Cut(value, "=")
			line = regexp.MustCompile(`\b`+name+`=("[^"]*"|\S+)`).ReplaceAllLiteralString(line, value)
		}
		return line
	})
}
