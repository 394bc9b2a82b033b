// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"embed"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

//go:embed *.go
var sources embed.FS

// doc.go promises that a file's name tells which thread runs it.
func TestNoFileHasMethodsOfTheOtherThread(t *testing.T) {
	files, err := sources.ReadDir(".")
	testkit.Must(t, err)
	for _, file := range files {
		name := file.Name()
		text, err := sources.ReadFile(name)
		testkit.Must(t, err)
		other := "func (e *Engine)"
		if strings.HasPrefix(name, "engine") {
			other = "func (w *worker)"
		}
		if strings.Contains(string(text), other) && !strings.HasSuffix(name, "_test.go") {
			t.Errorf("%s has a %s: see the threads in doc.go", name, other)
		}
	}
}
