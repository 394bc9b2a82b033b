// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"cmp"
	"hash/maphash"
	"maps"
	"slices"
	"strings"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// These annotations of a node's Lease hold its agent's [Notes], as names that are separated by commas.
const (
	SilentAnnotation    = "picot.dev/silent-nodes"
	AnsweringAnnotation = "picot.dev/answering-nodes"
)

// maxNotes limits the names in each annotation, because every agent writes its Lease every few seconds. If more
// nodes are stale, each agent notes its own random sample.
const maxNotes = 32

// Notes are the results of an agent's probes of the nodes whose Leases are stale. The controller has no data
// path, so it learns from them whether such a node still forwards.
type Notes struct{ Silent, Answering []string }

// NotesOf returns the notes in the annotations of a node's Lease. Any agent may be hostile, so NotesOf drops
// repeated names and those beyond the limit.
func NotesOf(annotations map[string]string) Notes {
	parse := func(key string) (names []string) {
		for name := range strings.SplitSeq(annotations[key], ",") {
			if len(names) < maxNotes && name != "" && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
		return names
	}
	return Notes{Silent: parse(SilentAnnotation), Answering: parse(AnsweringAnnotation)}
}

// NoteSilent records whether a stale node has stopped answering this agent's probes. The next renewal writes the
// note. Any goroutine may call it.
func (n *Node) NoteSilent(node string, silent bool) { n.notes.set(SilentAnnotation, node, silent) }

// NoteAnswering is like NoteSilent, for a stale node that answers.
func (n *Node) NoteAnswering(node string, answers bool) {
	n.notes.set(AnsweringAnnotation, node, answers)
}

// notebook collects the notes of this agent.
type notebook struct {
	seed maphash.Seed // chooses the sample

	mu    sync.Mutex
	names map[string]map[string]bool // the noted nodes of each annotation
}

func newNotebook() *notebook {
	return &notebook{seed: maphash.MakeSeed(), names: map[string]map[string]bool{SilentAnnotation: {}, AnsweringAnnotation: {}}}
}

func (b *notebook) set(annotation, node string, noted bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if noted {
		b.names[annotation][node] = true
	} else {
		delete(b.names[annotation], node)
	}
}

// annotate writes the notes into a Lease, or removes them if the Lease is being released.
func (b *notebook) annotate(m *metav1.ObjectMeta, held bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for annotation, set := range b.names {
		delete(m.Annotations, annotation)
		if !held || len(set) == 0 {
			continue
		}
		names := slices.SortedFunc(maps.Keys(set), func(x, y string) int {
			return cmp.Compare(maphash.String(b.seed, x), maphash.String(b.seed, y))
		})
		metav1.SetMetaDataAnnotation(m, annotation, strings.Join(names[:min(len(names), maxNotes)], ","))
	}
}
