// SPDX-License-Identifier: Apache-2.0

package nodelabels

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/savedtest"
	"picot.dev/picot/internal/testkit"
)

func TestSavedLabels(t *testing.T) {
	dir := t.TempDir()
	l := newLabels(t, dir)
	l.set(&corev1.Node{Labels: map[string]string{"edge": "yes"}}, false)
	text, err := os.ReadFile(l.path)
	testkit.Must(t, err)
	savedtest.Want(t, "labels", map[string]json.RawMessage{strings.TrimPrefix(l.path, dir): text})
	savedtest.Check(t, "node-labels.json", text, func(data []byte) (any, error) {
		testkit.Must(t, os.WriteFile(l.path, data, 0o600))
		return newLabels(t, dir).last.Load(), nil
	})
}
