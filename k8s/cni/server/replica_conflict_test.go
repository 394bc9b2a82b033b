// SPDX-License-Identifier: Apache-2.0

package server

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestCollisionWithinAWorkloadNamesItsSetting(t *testing.T) {
	for _, c := range []struct {
		kind, ours, theirs, node string
		deleted                  *metav1.Time
		want                     string
	}{
		{"ReplicaSet", "my-web-2", "my-web-1", "there", nil, "Deployment my-web the strategy Recreate"},
		{"ReplicaSet", "web-1", "web-1", "there", nil, "replicas to 1"},
		{"ReplicaSet", "web-1", "web-1", "there", new(metav1.Now()), "starts afterwards"},
		{"ReplicaSet", "web-1", "db-1", "there", nil, ""},
		{"StatefulSet", "db", "db", "there", nil, "replicas to 1, list an IP address for each in the annotation picot.dev/allocate-from"},
		{"StatefulSet", "db-a", "db-b", "there", nil, ""},
		{"DaemonSet", "dns", "dns", "here", nil, "maxSurge 0"},
		{"DaemonSet", "dns", "dns", "there", nil, "select one node"},
		{"Job", "sync", "sync", "there", nil, "parallelism"},
		{"Job", "sync-2", "sync-1", "there", nil, "concurrencyPolicy"},
	} {
		ownedBy := func(name string) metav1.ObjectMeta {
			return metav1.ObjectMeta{OwnerReferences: []metav1.OwnerReference{{Kind: c.kind, Name: name, Controller: new(true)}}}
		}
		other := &corev1.Pod{ObjectMeta: ownedBy(c.theirs), Spec: corev1.PodSpec{NodeName: c.node}}
		other.DeletionTimestamp = c.deleted
		if got := adviceFor(new(ownedBy(c.ours)), other, "here"); !strings.Contains(got, c.want) || (c.want == "" && got != "") {
			t.Errorf("%+v: got the wrong advice %q", c, got)
		}
	}
}
