// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/client"
)

func ownedPod(namespace string, owner types.UID, node string, created int64) *corev1.Pod {
	p := &corev1.Pod{Spec: corev1.PodSpec{NodeName: node}}
	p.Namespace = namespace
	p.CreationTimestamp = metav1.Unix(created, 0)
	p.OwnerReferences = []metav1.OwnerReference{{UID: owner, Controller: new(true)}}
	return p
}

func evictionsAt(t *testing.T, server *evictionServer) *evictions {
	t.Helper()
	server.stored.Name = evictionsName
	api, err := client.New(&rest.Config{Host: "http://api", Transport: server})
	testkit.Must(t, err)
	return &evictions{client: api, namespace: "picot-system"}
}

func TestUselessEvictionBlocksOnlyItsOwnerOnItsNode(t *testing.T) {
	for name, c := range map[string]struct {
		next    *corev1.Pod
		blocked bool
	}{
		"the replacement":   {ownedPod("shop", "web", "n1", 2), true},
		"another namespace": {ownedPod("bank", "web", "n1", 2), false},
		"another owner":     {ownedPod("shop", "db", "n1", 2), false},
		"another node":      {ownedPod("shop", "web", "n2", 2), false},
	} {
		server := &evictionServer{}
		server.pods.Items = []corev1.Pod{*ownedPod("shop", "unrelated", "n1", 3)}
		e := evictionsAt(t, server)
		if o := e.admit(t.Context(), ownedPod("shop", "web", "n1", 1)); o.Cause != "" {
			t.Fatalf("the first eviction: %s", o.Cause)
		}
		if o := e.admit(t.Context(), c.next); (o.Cause != "") != c.blocked {
			t.Errorf("%s: the obstacle is %q", name, o.Cause)
		}
	}
}

func TestEachNamespaceHasItsOwnLimitOfEvictions(t *testing.T) {
	server := &evictionServer{}
	server.stored.Data = map[string]string{}
	for i := range maxEvictions {
		server.stored.Data[entryKey(ownedPod("shop2", "web", fmt.Sprint("n", i), 1))] = "2020-01-01T00:00:00Z"
	}
	e := evictionsAt(t, server)
	for namespace, blocked := range map[string]bool{"shop2": true, "shop": false} {
		if o := e.admit(t.Context(), ownedPod(namespace, "db", "n1", 1)); (o.Cause != "") != blocked {
			t.Errorf("%s: the obstacle is %q", namespace, o.Cause)
		}
	}
}

func TestStartingPodKeepsOnlyTheEvictionsOfItsOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		web := ownedPod("shop", "web", "n1", 1)
		server := &evictionServer{}
		server.pods.Items = []corev1.Pod{*web}
		e := evictionsAt(t, server)
		for _, p := range []*corev1.Pod{web, ownedPod("shop", "db", "n1", 1)} {
			if o := e.admit(t.Context(), p); o.Cause != "" {
				t.Fatal(o.Cause)
			}
		}
		for range 2 {
			time.Sleep(settledAfter)
			testkit.Must(t, e.forgetSettled(t.Context(), nil))
		}
		if left := server.stored.Data; len(left) != 1 || left[entryKey(web)] == "" {
			t.Errorf("got the entries %v, want only %s", left, entryKey(web))
		}
	})
}
