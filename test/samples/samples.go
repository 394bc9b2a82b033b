// SPDX-License-Identifier: Apache-2.0

// Package samples replays the recorded output in the documents. A sample is a code block of the language "console":
// its lines that begin with "$ " are commands, and the other lines are their output.
//
// To add a sample, write only its commands, add a [Sample] to the page's test, and run that test with PICOT_UPDATE=1.
package samples

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

// Page is a Markdown file or one section of it, with one Sample for each of its console blocks, in their order.
type Page struct {
	Path string
	// Section is the anchor of a heading of the second level. It is empty for the whole file.
	Section string
	Samples []Sample
}

// Sample describes the situation in which the commands of a console block run.
type Sample struct {
	// Prepare is a script that creates the situation. It runs once.
	Prepare string
	// Refresh is a script that runs before each attempt, for output that depends on recent traffic.
	Refresh string
	// Shows is a pattern that the block must match. It keeps PICOT_UPDATE from recording a state that has not settled.
	Shows string
	// Varies is a pattern for the counters and names that differ between runs of this sample, in addition to those of
	// all samples. Text that no longer matches is not ignored, so the pattern may include the words around a number.
	Varies string
}

// Shell runs a script with bash, stops at the first error, and returns standard output and standard error.
type Shell func(script string) (string, error)

// block matches a console block, which may be indented in a list. Its groups are the indentation and the text.
var block = regexp.MustCompile("(?ms)^( *)```console\n(.*?)^ *```$")

// Blocks returns the texts of the console blocks in a file, without their indentation.
func Blocks(t *testing.T, path string) []string {
	t.Helper()
	_, section, _ := Page{Path: path}.read(t)
	return blocksIn(section)
}

var heading = regexp.MustCompile(`(?m)^## (.+)$`)

// read returns the text of the page's section, and the parts of the file before and after it.
func (p Page) read(t *testing.T) (before, section, after string) {
	t.Helper()
	file, err := os.ReadFile(p.Path)
	testkit.Must(t, err)
	text := string(file)
	if p.Section == "" {
		return "", text, ""
	}
	end := len(text)
	for _, at := range slices.Backward(heading.FindAllStringSubmatchIndex(text, -1)) {
		start := at[0]
		if testkit.Anchor(text[at[2]:at[3]]) == p.Section {
			return text[:start], text[start:end], text[end:]
		}
		end = start
	}
	t.Fatalf("%s has no section #%s", p.Path, p.Section)
	return "", "", ""
}

func blocksIn(markdown string) (texts []string) {
	for _, m := range block.FindAllStringSubmatch(markdown, -1) {
		text := ""
		for line := range strings.Lines(m[2]) {
			text += strings.TrimPrefix(line, m[1])
		}
		texts = append(texts, text)
	}
	return texts
}

// Commands returns the commands in the text of a block. Each ends with a newline.
func Commands(text string) (commands []string) {
	for line := range strings.Lines(text) {
		if command, ok := strings.CutPrefix(line, "$ "); ok {
			commands = append(commands, command)
		}
	}
	return commands
}

// Blocks returns the texts of the page's console blocks. It fails the test unless each has a Sample.
func (p Page) Blocks(t *testing.T) []string {
	t.Helper()
	_, section, _ := p.read(t)
	texts := blocksIn(section)
	if len(texts) != len(p.Samples) {
		t.Fatalf("%s#%s has %d console blocks, but its test replays %d", p.Path, p.Section, len(texts), len(p.Samples))
	}
	return texts
}

// Replay runs the commands of each block until they print the recorded output, and fails the test if they never do.
// With PICOT_UPDATE=1 it rewrites the blocks that differ instead.
func (p Page) Replay(t *testing.T, shell Shell) {
	t.Helper()
	update := os.Getenv("PICOT_UPDATE") != ""
	for i, recorded := range p.Blocks(t) {
		s := p.Samples[i]
		if out, err := shell(s.Prepare); err != nil {
			t.Fatalf("%s\n%v\n%s", s.Prepare, err, out)
		}
		var printed string
		// Counters and findings lag behind a fault.
		testkit.Eventually(t, p.Path, func() (err error) {
			printed, err = s.run(shell, Commands(recorded))
			if err == nil && !update && !s.same(recorded, printed) {
				return fmt.Errorf("the page has\n%s\nbut the commands print\n%s\nif that is right, run the test with PICOT_UPDATE=1", recorded, printed)
			}
			return err
		})
		if !s.same(recorded, printed) {
			p.rewrite(t, i, printed)
		}
	}
}

// separator divides the output of one command from that of the next.
const separator = "--next-command--"

var trailingSpaces = regexp.MustCompile(`(?m)[ \t]+$`)

// run runs the commands in one shell, and returns the text of a block. A command may fail, as "status" does at a fault.
func (s Sample) run(shell Shell, commands []string) (string, error) {
	const mark = "printf %s " + separator + "\n"
	out, err := shell(s.Refresh + "\nset +e\n" + mark + strings.Join(commands, mark) + mark)
	outputs := strings.Split(out, separator)
	if err != nil {
		return "", fmt.Errorf("%w\n%s", err, out)
	}
	text := ""
	for i, command := range commands {
		text += strings.TrimRight("$ "+command+outputs[i+1], "\n") + "\n"
	}
	text = trailingSpaces.ReplaceAllString(text, "")
	if !regexp.MustCompile(s.Shows).MatchString(text) {
		return "", fmt.Errorf("no %q in\n%s", s.Shows, text)
	}
	return text, nil
}

// varies matches the text that differs between the runs of any sample.
var varies = regexp.MustCompile(strings.Join([]string{
	`\b([0-9a-f]{2}:){5}[0-9a-f]{2}\b`,               // a MAC
	`\b\d\d:\d\d:\d\d(\.\d+)?\b`,                     // a time of day
	`\b10(\.\d+){3}\b|\bfd00:[0-9a-f:]+`,             // a pod's address
	`\b\d[\d./]*(µs| ?ms)\b|\b(\d+(\.\d+)?[smh])+\b`, // a round trip time or an age
	`(-[bcdfghj-np-tv-xz24-9]{5,10}){1,2}\b`,         // the end of a name that Kubernetes has generated
	`\bpod-template-hash=\w+`,                        // the generated label of a Deployment's pods
	`\bpicot[0-9a-f]{10}\b`,                          // the device of a pod's port
}, "|"))

// same reports whether two texts of the block have the same words, apart from those that vary. It ignores spaces and
// line breaks, because they depend on the lengths of those words.
func (s Sample) same(a, b string) bool {
	mask := func(text string) string {
		text = strings.Join(strings.Fields(text), " ")
		if s.Varies != "" {
			text = regexp.MustCompile(s.Varies).ReplaceAllString(text, "")
		}
		return varies.ReplaceAllString(text, "*")
	}
	return mask(a) == mask(b)
}

// rewrite replaces the text of the page's console block with this index.
func (p Page) rewrite(t *testing.T, index int, text string) {
	t.Helper()
	before, section, after := p.read(t)
	at := block.FindAllStringSubmatchIndex(section, -1)[index]
	indent := section[at[2]:at[3]]
	file := before + section[:at[4]]
	for line := range strings.Lines(text) {
		if line != "\n" {
			file += indent
		}
		file += line
	}
	file += section[at[5]:] + after
	testkit.Must(t, os.WriteFile(p.Path, []byte(file), 0o644))
}
