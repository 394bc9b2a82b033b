// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/savedtest"
	"picot.dev/picot/k8s/api/wellknown"
)

func podOfReplicaSet() *corev1.Pod {
	owner := metav1.OwnerReference{Kind: "ReplicaSet", Name: "db", UID: "owner", Controller: new(true)}
	return &corev1.Pod{
		Namespace: "shop", Name: "db-1", UID: "own-uid", OwnerReferences: []metav1.OwnerReference{owner},
		Spec: corev1.PodSpec{NodeName: "node"},
	}
}

func TestNameOfAPodDoesNotBlameADisruptionBudget(t *testing.T) {
	if o := evictionFailed(apierrors.NewNotFound(corev1.Resource("pods"), "disruptionbudget-exporter")); o.Cause != "" {
		t.Errorf("a pod that is gone has the obstacle %v", o)
	}
}

func TestCopiedLabelGetsNoPodEvicted(t *testing.T) {
	for label, want := range map[string]bool{"own-uid": true, "other-uid": false, "": false} {
		p := podOfReplicaSet()
		p.Labels = map[string]string{wellknown.ReplaceLabel: label}
		if got := awaitsEviction(p); got != want {
			t.Errorf("with the label %q, the pod awaits its eviction: %t, want %t", label, got, want)
		}
	}
}

func TestSavedEvictions(t *testing.T) {
	p := podOfReplicaSet()
	savedtest.Want(t, "eviction-keys", map[string]string{"on a node": entryKey(p), "last": lastKey(p)})
	savedtest.JSON(t, "last-eviction.json", savedtest.Filled[lastEviction]())
}
