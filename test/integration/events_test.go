// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"context"
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/client-go/rest"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/events"
)

// eventsOf lists the Events of an object, with an administrator's rights.
func eventsOf(t *testing.T, s *apitest.Server, ref model.Ref) []corev1.Event {
	t.Helper()
	scheme := runtime.NewScheme()
	testkit.Must(t, corev1.AddToScheme(scheme))
	c := s.Config()
	c.GroupVersion = &corev1.SchemeGroupVersion
	c.APIPath = "/api"
	c.NegotiatedSerializer = serializer.NewCodecFactory(scheme).WithoutConversion()
	r, err := rest.RESTClientFor(c)
	testkit.Must(t, err)
	var list corev1.EventList
	testkit.Must(t, r.Get().Resource("events").Do(ctx()).Into(&list))
	var out []corev1.Event
	for _, e := range list.Items {
		if o := e.InvolvedObject; o.Kind == ref.Kind && o.Namespace == ref.Namespace && o.Name == ref.Name {
			out = append(out, e)
		}
	}
	return out
}

// TestEvents writes Events with an agent's token. Equal Events are merged and counted. An object with too many Events
// is rate-limited, without affecting other objects.
func TestEvents(t *testing.T) {
	t.Parallel()
	s := server(t)
	r := events.New(agentClient(t, s, "node-a"), "picot-agent", "node-a", testLog(t))
	run, stop := context.WithCancel(ctx())
	done := make(chan struct{})
	go func() {
		defer close(done)
		r.Run(run)
	}()
	defer func() {
		stop()
		<-done
	}()

	loud := model.EndpointRef{Namespace: "default", Name: "loud", UID: "u1"}
	calm := model.EndpointRef{Namespace: "default", Name: "calm", UID: "u2"}
	ref := func(e model.EndpointRef) model.Ref {
		return model.Ref{Kind: v1alpha1.KindNetworkEndpoint, Namespace: e.Namespace, Name: e.Name}
	}
	testkit.Eventually(t, "a first Event", func() error { // the recorder drops Events until Run has started
		r.Object(model.Ref{Kind: v1alpha1.KindFDBEntry, Name: "red.02-00-00-00-00-01"}, "u3", false, "Released", "moves again")
		if len(eventsOf(t, s, model.Ref{Kind: v1alpha1.KindFDBEntry, Name: "red.02-00-00-00-00-01"})) == 0 {
			return errNotYet
		}
		return nil
	})
	for i := range 100 {
		r.Endpoint(loud, true, "MACLimit", "%d MACs: %s", i%2, strings.Repeat("x", 2000))
	}
	r.Endpoint(calm, true, "DuplicateAddress", "moved %d times", 6)
	testkit.Eventually(t, "the Event of the object with few Events", func() error {
		list := eventsOf(t, s, ref(calm))
		if len(list) != 1 {
			return fmt.Errorf("%d events", len(list))
		}
		e := list[0]
		rightText := e.Type == "Warning" && e.Reason == "DuplicateAddress" && e.Message == "moved 6 times"
		if !rightText || e.InvolvedObject.UID != "u2" || e.Source.Host != "node-a" || e.Namespace != "default" {
			t.Fatalf("the Event has a wrong field: %+v", e)
		}
		return nil
	})
	list := eventsOf(t, s, ref(loud))
	count := int32(0)
	for _, e := range list {
		count += e.Count
		if len(e.Message) > 1024 {
			t.Errorf("an Event's message has %d bytes, want at most 1024", len(e.Message))
		}
	}
	if len(list) == 0 || len(list) > 3 || count < 20 || count > 40 {
		t.Errorf("got %d Events with a total count of %d for 100 reports, want 1 to 3 Events and a count of 20 to 40", len(list), count)
	}
}
