// SPDX-License-Identifier: Apache-2.0

package yamlfile

import (
	"bytes"
	"fmt"

	"picot.dev/picot/internal/boundedfile"
	"picot.dev/picot/internal/model"
)

// The limits keep a reader below 1 GiB of memory. docs/reference/limits.md states them. A value is a field of a
// mapping or an item of a list. An alias counts as a copy of the bytes and values that it refers to.
const (
	maxDepth          = 100
	maxDocumentBytes  = 12 * boundedfile.MiB
	maxDocumentValues = 300_000
	// maxDocumentMarks limits the punctuation that can begin a value. Values can be counted only after parsing,
	// and the parser allocates up to 400 bytes for each mark.
	maxDocumentMarks = 750_000

	maxDirBytes   = 64 * boundedfile.MiB
	maxDirValues  = 1_000_000
	maxDirObjects = 64_000
)

const dirRemedy = "move the files and objects that picot does not need out of the directory"

// remedies holds the advice that depends on whether a file may have several documents.
type remedies struct{ split, alias, duplicate, separator, unseparated string }

func forManifests() *remedies {
	return &remedies{
		split:       "if the file is meant for picot, split it into smaller documents with ---; otherwise, remove it",
		alias:       "use fewer aliases, or split the document with ---",
		duplicate:   "delete one of the two, or put --- between two objects",
		separator:   "write nothing but a comment after ---, and end lines with LF or CRLF",
		unseparated: "separate the documents with ---, and end lines with LF or CRLF",
	}
}

func forSettings() *remedies {
	const oneDocument = "write all settings in one document, without lines that begin with three dots or dashes, and end lines with LF or CRLF"
	return &remedies{
		split:       "give a file that contains only settings",
		alias:       "use fewer aliases",
		duplicate:   "delete one of the two",
		separator:   oneDocument,
		unseparated: oneDocument,
	}
}

// Error explains why a document or file is refused.
type Error struct {
	Line int // the line in the file, from 1; 0 if the error concerns the whole file
	model.Fault
	TooLarge bool // true if a limit is exceeded; the rest of the file is then not read
}

// Error returns "line N: cause: remedy".
func (e *Error) Error() string {
	if e.Line == 0 {
		return e.Fault.Error()
	}
	return e.In(fmt.Sprint("line ", e.Line)).Error()
}

func tooLarge(line int, what string, limit int, unit, remedy string) *Error {
	return &Error{Line: line, Cause: fmt.Sprintf("%s exceeds the limit of %d %s", what, limit, unit), Remedy: remedy, TooLarge: true}
}

// size is the amount of input that counts toward the limits.
type size struct{ bytes, values, objects int }

func (s size) plus(t size) size {
	return size{s.bytes + t.bytes, s.values + t.values, s.objects + t.objects}
}

func (s size) minus(t size) size {
	return size{s.bytes - t.bytes, s.values - t.values, s.objects - t.objects}
}

func (s size) checkDocument(line int, what, remedy string) *Error {
	switch {
	case s.bytes > maxDocumentBytes:
		return tooLarge(line, what, maxDocumentBytes/boundedfile.MiB, "MiB", remedy)
	case s.values > maxDocumentValues:
		return tooLarge(line, what, maxDocumentValues, "values", remedy)
	}
	return nil
}

func (s size) checkDir() *Error {
	const what = "with this file, the directory"
	switch {
	case s.bytes > maxDirBytes:
		return tooLarge(0, what, maxDirBytes/boundedfile.MiB, "MiB", dirRemedy)
	case s.values > maxDirValues:
		return tooLarge(0, what, maxDirValues, "values", dirRemedy)
	case s.objects > maxDirObjects:
		return tooLarge(0, what, maxDirObjects, "objects and documents", dirRemedy)
	}
	return nil
}

// meter passes text to the YAML parser, and fails as soon as the parser has read more than a document may contain.
type meter struct {
	text         *bytes.Reader
	line         int
	remedy       string
	bytes, marks int
	exceeded     *Error
}

func (m *meter) Read(p []byte) (int, error) {
	n, err := m.text.Read(p)
	m.bytes += n
	for _, c := range p[:n] {
		switch c {
		case '-', '?', ':', ',', '[', '{':
			m.marks++
		}
	}
	m.exceeded = size{bytes: m.bytes}.checkDocument(m.line, "the document", m.remedy)
	if m.marks > maxDocumentMarks {
		m.exceeded = tooLarge(m.line, "the document", maxDocumentMarks, "punctuation marks", m.remedy)
	}
	if m.exceeded != nil {
		return 0, m.exceeded
	}
	return n, err
}
