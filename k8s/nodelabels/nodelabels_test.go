// SPDX-License-Identifier: Apache-2.0

package nodelabels

import (
	"log/slog"
	"os"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/client"
)

// newLabels returns Labels whose client sends no request, because nothing calls Run.
func newLabels(t *testing.T, dir string) *Labels {
	api, err := client.New(&rest.Config{Host: "http://127.0.0.1:1"})
	testkit.Must(t, err)
	return New(api, "n1", dir, slog.Default())
}

func TestTheNextAgentKnowsTheLabelsWithoutTheAPIServer(t *testing.T) {
	dir := t.TempDir()
	first := newLabels(t, dir)
	if first.Match("!edge") {
		t.Error("unknown labels match a selector")
	}
	first.set(&corev1.Node{Labels: map[string]string{"edge": "yes"}}, false)
	next := newLabels(t, dir)
	for selector, want := range map[string]bool{"edge=yes": true, "edge=no": false} {
		if got := next.Match(selector); got != want {
			t.Errorf("%s matches: %t, want %t", selector, got, want)
		}
	}
}

func TestFailedSaveIsRepeatedWithoutAFurtherChange(t *testing.T) {
	dir := t.TempDir()
	first := newLabels(t, dir)
	synctest.Test(t, func(t *testing.T) {
		testkit.Must(t, os.Mkdir(Path(dir), 0o700))
		first.set(&corev1.Node{Labels: map[string]string{"edge": "yes"}}, false)
		testkit.Must(t, os.Remove(Path(dir)))
		time.Sleep(time.Minute)
		synctest.Wait()
	})
	if !newLabels(t, dir).Match("edge=yes") {
		t.Error("the next agent does not know the labels")
	}
}
