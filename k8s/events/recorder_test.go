// SPDX-License-Identifier: Apache-2.0

package events

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/klog/v2"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/client"
)

// rig is a running Recorder with a simulated API server. TestEvents in test/integration uses a real server, with the
// rights of an agent.
type rig struct {
	*Recorder
	server *apisim.Server
	link   *apisim.Link
	stop   func()

	mu      sync.Mutex
	methods string // of all requests so far
	refuse  bool
}

func withRig(t *testing.T, test func(*testing.T, *rig)) {
	apisim.Test(t, func(t *testing.T) {
		r := &rig{server: apisim.New()}
		r.link = r.server.Link()
		config := r.link.Config()
		config.Transport = r
		api, err := client.New(config)
		testkit.Must(t, err)
		r.Recorder = New(api, "picot-agent", "n1", slog.New(slog.DiscardHandler))
		ctx, stop := context.WithCancel(t.Context())
		r.stop = stop
		go r.Run(ctx)
		synctest.Wait()
		test(t, r)
	})
}

func (r *rig) RoundTrip(req *http.Request) (*http.Response, error) {
	r.mu.Lock()
	r.methods += req.Method + " "
	refuse := r.refuse
	r.mu.Unlock()
	if refuse {
		return &http.Response{StatusCode: http.StatusForbidden, Body: http.NoBody}, nil
	}
	return r.link.RoundTrip(req)
}

func (r *rig) sent() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.methods
}

func (r *rig) refuseAll() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.refuse = true
}

// warn records a warning about a pod. It advances the clock, because the name of an Event contains its time.
func (r *rig) warn(namespace, pod, message string) {
	r.Pod(&corev1.Pod{Namespace: namespace, Name: pod}, true, "Broken", message)
	time.Sleep(time.Microsecond)
}

// storedAfter waits, and returns the Events in the API server.
func (r *rig) storedAfter(d time.Duration) []*corev1.Event {
	time.Sleep(d)
	return apisim.All[*corev1.Event](r.server)
}

func TestRepetitionsAreCounted(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		for range 100 {
			r.warn("shop", "web", "again")
		}
		time.Sleep(6 * time.Minute)
		if got, want := r.sent(), "POST "+strings.Repeat("PATCH ", 24); got != want {
			t.Errorf("sent %q, want %q", got, want)
		}
		r.warn("shop", "web", "again")
		stored := r.storedAfter(time.Second)
		if len(stored) != 1 || stored[0].Count != 101 || !stored[0].FirstTimestamp.Before(&stored[0].LastTimestamp) {
			t.Errorf("got %v, want one Event that also counts the repetitions beyond the limit", stored)
		}
	})
}

func TestDifferentMessagesAreNotCombined(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		var got, want []string
		for i := range 25 {
			want = append(want, fmt.Sprint("port ", i))
			r.warn("shop", "web", want[i])
		}
		for _, e := range r.storedAfter(time.Second) {
			got = append(got, e.Message)
		}
		if !slices.Equal(got, want) {
			t.Errorf("got the messages %q, want %q", got, want)
		}
	})
}

func TestExpiredEventIsCreatedAgain(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.warn("shop", "web", "again")
		r.server.Delete(r.storedAfter(time.Hour)[0])
		r.warn("shop", "web", "again")
		if stored := r.storedAfter(time.Second); len(stored) != 1 || stored[0].Count != 2 {
			t.Errorf("got %v, want one Event with the count 2", stored)
		}
	})
}

func TestRefusalIsFinal(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.refuseAll()
		r.warn("shop", "web", "refused")
		time.Sleep(time.Hour)
		if got := r.sent(); got != "POST " {
			t.Errorf("sent %q, want one POST", got)
		}
	})
}

func TestOnlyALongOutageDropsAnEvent(t *testing.T) {
	for outage, want := range map[time.Duration]int{time.Minute: 1, time.Hour: 0} {
		withRig(t, func(t *testing.T, r *rig) {
			r.link.Set(apisim.Faults{Cut: true})
			r.warn("shop", "web", "during the outage")
			time.Sleep(outage)
			r.link.Set(apisim.Faults{})
			if got := len(r.storedAfter(time.Minute)); got != want {
				t.Errorf("got %d Events after an outage of %v, want %d", got, outage, want)
			}
		})
	}
}

// The simulated clock advances only while the caller is blocked.
func TestStalledServerDoesNotBlockTheCaller(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.link.Set(apisim.Faults{Delay: time.Hour})
		start := time.Now()
		for i := range 3000 {
			r.Node(fmt.Sprint("node-", i), "Broken", "stalled")
		}
		for i := range 200 {
			r.VM(fmt.Sprint("tenant-", i), metav1.OwnerReference{Name: "vm"}, "Broken", "stalled")
		}
		synctest.Wait()
		r.stop()
		r.Node("n1", "Broken", "stopped")
		if waited := time.Since(start); waited != 0 {
			t.Errorf("the caller waited for %v", waited)
		}
	})
}

func TestClientGoWritesNoLogOfItsOwn(t *testing.T) {
	defer klog.CaptureState().Restore()
	var log bytes.Buffer
	klog.SetSlogLogger(slog.New(slog.NewTextHandler(&log, nil)))
	withRig(t, func(_ *testing.T, r *rig) {
		r.link.Set(apisim.Faults{Cut: true})
		for i := range 3000 {
			r.Node(fmt.Sprint("node-", i), "Broken", "the queue overflows")
		}
		time.Sleep(5 * time.Minute)
		r.refuseAll()
		time.Sleep(time.Minute)
		r.stop()
		r.Node("n1", "Broken", "stopped")
	})
	if log.Len() > 0 {
		t.Errorf("client-go wrote to klog: %.500s", &log)
	}
}

func TestLongNameAndMessageAreShortened(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.warn("shop", strings.Repeat("a", 253), strings.Repeat("€", 1000))
		e := r.storedAfter(time.Second)[0]
		if problems := validation.IsDNS1123Subdomain(e.Name); len(problems) > 0 {
			t.Errorf("the Event's name is invalid: %q", problems)
		}
		if len(e.Message) != 1023 || !utf8.ValidString(e.Message) {
			t.Errorf("got a message of %d bytes, want the whole characters in the first 1024", len(e.Message))
		}
	})
}

func TestEventIsStoredInTheNamespaceOfItsObject(t *testing.T) {
	for object, want := range map[model.Ref]string{
		{Kind: "Pod", Namespace: "shop", Name: "web"}: "shop",
		{Kind: "Pod", Namespace: "bank", Name: "web"}: "bank",
		{Kind: "Network", Name: "red"}:                "default",
	} {
		withRig(t, func(t *testing.T, r *rig) {
			r.Finding(finding.Finding{Object: object}, "")
			if got := r.storedAfter(time.Second)[0].Namespace; got != want {
				t.Errorf("the Event of %s is in the namespace %q, want %q", object, got, want)
			}
		})
	}
}
