// SPDX-License-Identifier: Apache-2.0

package events

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/client"
)

func countMessage(stored []*corev1.Event, message string) int {
	return len(slices.DeleteFunc(stored, func(e *corev1.Event) bool { return e.Message != message }))
}

// flood records more Events in one namespace than a queue holds, each about another pod.
func (r *rig) flood(namespace string) {
	for i := range 1500 {
		r.warn(namespace, fmt.Sprint("pod-", i), "flood")
	}
}

func TestEventsOfOneSubjectDoNotSilenceAnother(t *testing.T) {
	web := metav1.OwnerReference{APIVersion: "v1", Kind: "Pod", Name: "web"}
	db := metav1.OwnerReference{APIVersion: "v1", Kind: "Pod", Name: "db"}
	for name, record := range map[string]func(*rig){
		"another namespace": func(r *rig) { r.Traffic("bank", web, true, "Denied", "other") },
		"another pod":       func(r *rig) { r.Traffic("shop", db, true, "Denied", "other") },
		"another type":      func(r *rig) { r.Traffic("shop", web, false, "Denied", "other") },
		"not about traffic": func(r *rig) { r.warn("shop", "web", "other") },
	} {
		withRig(t, func(t *testing.T, r *rig) {
			for range 100 {
				r.Traffic("shop", web, true, "Denied", "loud")
			}
			time.Sleep(time.Second)
			record(r)
			if countMessage(r.storedAfter(time.Second), "other") != 1 {
				t.Errorf("%s: the Event is missing", name)
			}
		})
	}
}

func TestFloodOfOneTenantDoesNotDelayAnother(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.flood("default")
		time.Sleep(time.Second)
		r.warn("bank", "db", "other")
		r.Node("n1", "Broken", "other")
		if got := countMessage(r.storedAfter(time.Second), "other"); got != 2 {
			t.Errorf("got %d Events of the other tenant and of the Node, want 2", got)
		}
		if got, limit := len(r.storedAfter(8*time.Second)), maxBurst+10*maxRate; got > limit {
			t.Errorf("the node wrote %d Events in 10 s, want at most %d", got, limit)
		}
	})
}

func TestManyTenantsLoseNoEventDuringAFlood(t *testing.T) {
	const tenants = 200
	withRig(t, func(t *testing.T, r *rig) {
		r.flood("shop")
		for i := range tenants {
			r.warn(fmt.Sprint("tenant-", i), "web", "other")
		}
		if got := countMessage(r.storedAfter(time.Minute), "other"); got != tenants {
			t.Errorf("got %d Events of the other tenants, want %d", got, tenants)
		}
		if got := len(r.queues.Load().ordinary.all); got > maxQueues {
			t.Errorf("the Recorder has %d queues, want at most %d", got, maxQueues)
		}
	})
}

func TestTrafficSilencesNoWarningAmongManyTenants(t *testing.T) {
	web := metav1.OwnerReference{APIVersion: "v1", Kind: "Pod", Name: "web"}
	withRig(t, func(t *testing.T, r *rig) {
		for range 30 {
			r.Traffic("shop", web, true, "Denied", "loud")
		}
		time.Sleep(10 * time.Second)
		for i := range maxQueues - 1 {
			r.warn(fmt.Sprint("tenant-", i), "web", "other")
		}
		r.warn("shop", "web", "quiet")
		if countMessage(r.storedAfter(time.Minute), "quiet") != 1 {
			t.Error("the Event is missing")
		}
	})
}

func TestRepetitionsAreCountedAmongManyTenants(t *testing.T) {
	const tenants = maxQueues + 5
	withRig(t, func(t *testing.T, r *rig) {
		for i := range 2 * tenants {
			r.warn(fmt.Sprint("tenant-", i%tenants), "web", "again")
		}
		stored := r.storedAfter(time.Minute)
		if len(stored) != tenants || slices.ContainsFunc(stored, func(e *corev1.Event) bool { return e.Count != 2 }) {
			t.Errorf("got %d Events, want %d with a count of 2", len(stored), tenants)
		}
	})
}

// The Events of a Node or a Network are stored in the namespace default, so its users read them.
func TestNoEventNamesAnotherNamespace(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		other := model.Ref{Kind: "NetworkEndpoint", Namespace: "bank", Name: "db"}
		for _, object := range []model.Ref{{Kind: "Pod", Namespace: "shop", Name: "web"}, {Kind: "Network", Name: "red"}, finding.Device("eth0")} {
			r.Finding(finding.Finding{Code: finding.ObjectConflict, Object: object, Cause: "it is in use", Private: other.String()}, "")
		}
		for _, f := range client.RefusalFindings([]client.Refusal{
			{Namespace: "bank", Message: `"db" is forbidden: exceeded quota: bank`},
			{Namespace: "bank", Message: `"db" is forbidden: User "agent" cannot create it in the namespace "bank"`},
		}, finding.Node("n1"), "picot-system") {
			time.Sleep(time.Second)
			r.Finding(f, "")
		}
		stored := r.storedAfter(time.Second)
		if len(stored) != 4 {
			t.Errorf("got %d Events, want 4: one for each finding except that of the quota", len(stored))
		}
		for _, e := range stored {
			if strings.Contains(e.Message, "bank") || strings.Contains(e.Message, "db") {
				t.Errorf("the Event of %s %s has the message %q", e.InvolvedObject.Kind, e.InvolvedObject.Name, e.Message)
			}
		}
	})
}
