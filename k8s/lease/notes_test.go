// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"fmt"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestNotesAreBoundedAndEndWithTheLease(t *testing.T) {
	n := &Node{notes: newNotebook()}
	for i := range 1000 {
		n.NoteSilent(fmt.Sprint("node", i), true)
	}
	n.NoteAnswering("a", true)
	n.NoteAnswering("b", true)
	n.NoteAnswering("a", false)
	var m metav1.ObjectMeta
	n.notes.annotate(&m, true)
	if silent := strings.Split(m.Annotations[SilentAnnotation], ","); len(silent) != maxNotes || m.Annotations[AnsweringAnnotation] != "b" {
		t.Errorf("the Lease has the annotations %v, want maxNotes silent nodes and the answering node b", m.Annotations)
	}
	n.notes.annotate(&m, false)
	if len(m.Annotations) > 0 {
		t.Errorf("a released Lease has the annotations %v", m.Annotations)
	}
}

// If an annotation lists a node name twice, the name counts once. Otherwise one agent's report could count as the
// reports of two agents.
func TestRepeatedNameIsOneNote(t *testing.T) {
	if notes := NotesOf(map[string]string{SilentAnnotation: "a,a,,a"}); len(notes.Silent) != 1 || len(notes.Answering) != 0 {
		t.Errorf("got the notes %+v, want one silent node", notes)
	}
}
