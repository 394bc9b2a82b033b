// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/k8s/clusterwide"
	"picot.dev/picot/k8s/lease"
)

// If the controller sees no Lease renewal from any node, the controller's own watch may have stalled. So the controller
// deletes nothing, not even the FDBEntries and Neighbors of a node whose Node object is deleted.
func TestControllerThatSeesNoRenewalDeletesNothing(t *testing.T) {
	t.Parallel()
	s := server(t)
	f := startFleet(t, s, "deaf", 2, true)
	b := f.settle(f.names[1], "red")
	f.lead(clusterwide.Settings{})
	f.alive(metav1.ConditionTrue, f.names...)
	f.silence(f.names...)
	s.Delete(t, "/api/v1/nodes/"+b.node)
	f.still(b, "lnshfL", metav1.ConditionTrue)
	f.silence(b.node)
	f.untilHas(b, "shfL")
}

// One agent reports that it cannot hear another node. This single report must not make the controller delete that
// node's FDBEntries and Neighbors. In this test the reported node has lost its connection to the API server, and its
// Node object is deleted.
func TestOneAgentsNotesDeleteNoBindings(t *testing.T) {
	t.Parallel()
	s := server(t)
	f := startFleet(t, s, "notes", 4, true)
	b := f.settle(f.names[3], "red")
	others := func(second, third string) {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.notes = map[string]string{f.names[1]: second, f.names[2]: third}
	}
	others("no-note", "no-note")
	f.lead(clusterwide.Settings{})
	f.alive(metav1.ConditionTrue, f.names...)
	f.silence(b.node)
	s.Delete(t, "/api/v1/nodes/"+b.node)
	f.alive(metav1.ConditionFalse, b.node)
	f.still(b, "lnshfL", metav1.ConditionFalse)
	others(lease.SilentAnnotation, lease.AnsweringAnnotation)
	f.still(b, "lnshfL", metav1.ConditionFalse)
	others(lease.SilentAnnotation, "no-note")
	f.untilHas(b, "shfL")
}
