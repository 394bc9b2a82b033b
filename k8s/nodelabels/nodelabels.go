// SPDX-License-Identifier: Apache-2.0

// Package nodelabels follows the labels of the agent's own Node, by which external ports select it.
//
// It keeps them in a file, so that an agent opens the same ports after a restart without the API server. The watch
// starts on first use, so a cluster without a nodeSelector pays nothing for it. All methods are safe for concurrent use.
package nodelabels

import (
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"picot.dev/picot/internal/atomicfile"
	"picot.dev/picot/k8s/client"
)

// Path returns the path of the saved labels in a run directory.
func Path(runDir string) string { return filepath.Join(runDir, "node-labels.json") }

// Labels holds the last known labels of a Node. They stay if the Node is deleted.
type Labels struct {
	path   string
	saver  *atomicfile.Saver
	node   *client.Informer[*corev1.Node]
	needed chan struct{}
	last   atomic.Pointer[labels.Set] // nil until the labels are known
}

// New reads the labels that the previous agent has saved. It sends no request.
func New(api *client.Client, node, runDir string, log *slog.Logger) *Labels {
	l := &Labels{path: Path(runDir), needed: make(chan struct{}, 1)}
	l.saver = atomicfile.NewSaver(atomicfile.Options{}, log, "if the agent restarts while the API server is down, an external port may stay closed")
	l.node = client.NewInformer(api.Core().Nodes(), client.InformerOptions[*corev1.Node]{
		FieldSelector: "metadata.name=" + node, Changed: l.set, Log: log,
		Trim: func(n *corev1.Node) *corev1.Node {
			return &corev1.Node{Labels: n.Labels}
		},
	})
	var saved labels.Set
	text, err := os.ReadFile(l.path)
	if err == nil && json.Unmarshal(text, &saved) == nil {
		l.last.Store(&saved)
	}
	return l
}

// Run watches the Node from the first call of Match until ctx ends.
func (l *Labels) Run(ctx context.Context) {
	defer l.saver.Close()
	select {
	case <-l.needed:
		l.node.Run(ctx)
	case <-ctx.Done():
	}
}

// Match reports whether the labels are known, and match a label selector in its text form. It never blocks.
func (l *Labels) Match(selector string) bool {
	select {
	case l.needed <- struct{}{}:
	default:
	}
	last := l.last.Load()
	s, err := labels.Parse(selector)
	return err == nil && last != nil && s.Matches(*last)
}

func (l *Labels) set(n *corev1.Node, _ bool) {
	next := labels.Set(n.Labels)
	last := l.last.Swap(&next)
	if last != nil && maps.Equal(*last, next) {
		return
	}
	l.saver.Save(l.path, next)
}
