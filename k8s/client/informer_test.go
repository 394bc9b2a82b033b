// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/k8s/apisim"
)

func node(name string, uid types.UID) *corev1.Node {
	return &corev1.Node{Name: name, UID: uid}
}

func clientOf(t *testing.T, api *apisim.Server) *Client {
	c, err := New(api.Link().Config())
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// The informer reports an outage of the API server, and catches up soon after the outage ends. client-go's own informer
// would wait 30 to 60 s between attempts after a long outage.
func TestInformerReportsAnOutageAndCatchesUpSoon(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		api := apisim.New()
		api.Put(node("deleted", "1"), node("replaced", "2"))
		changes := make(chan string, 10)
		i := NewInformer(clientOf(t, api).Core().Nodes(), InformerOptions[*corev1.Node]{
			Trim:    func(*corev1.Node) *corev1.Node { return &corev1.Node{} },
			Changed: func(n *corev1.Node, deleted bool) { changes <- fmt.Sprint(n.Name, " ", n.UID, " ", deleted) },
		})
		go i.Run(t.Context())
		expect := func(after time.Duration, watching bool, want ...string) {
			t.Helper()
			time.Sleep(after)
			var got []string
			for len(changes) > 0 {
				got = append(got, <-changes)
			}
			slices.Sort(got)
			if !slices.Equal(got, want) || i.Watching() != watching {
				t.Fatalf("got the changes %q, and Watching is %v; want %q and %v", got, i.Watching(), want, watching)
			}
		}
		expect(2*time.Second, true, "deleted 1 false", "replaced 2 false")
		start := api.Stop()
		api.Delete(node("deleted", ""))
		api.Put(node("replaced", "3"))
		expect(10*time.Minute, false)
		start()
		expect(24*time.Second, true, "deleted 1 true", "replaced 2 true", "replaced 3 false")
	})
}

func TestInformerStopsAtOnceDuringAnOutage(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		api := apisim.New()
		api.Stop()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		began := time.Now()
		var group sync.WaitGroup
		group.Go(func() { NewInformer(clientOf(t, api).Core().Nodes(), InformerOptions[*corev1.Node]{}).Run(ctx) })
		group.Wait()
		if time.Since(began) != time.Minute {
			t.Errorf("the informer stopped %v after its context ended, want no delay", time.Since(began)-time.Minute)
		}
	})
}

func TestInformerLogsFailedRequestsAtDebugLevel(t *testing.T) {
	for level, want := range map[slog.Level]bool{slog.LevelDebug: true, slog.LevelInfo: false} {
		apisim.Test(t, func(t *testing.T) {
			api := apisim.New()
			api.Stop()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			var out strings.Builder
			log := slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: level}))
			NewInformer(clientOf(t, api).Core().Nodes(), InformerOptions[*corev1.Node]{Log: log}).Run(ctx)
			// client-go sends its list request in a goroutine that outlives Run. Wait for that goroutine, because it
			// writes the log.
			synctest.Wait()
			if got := strings.Contains(out.String(), "connection refused"); got != want {
				t.Errorf("at level %v the log names the error: %v, want %v\n%s", level, got, want, &out)
			}
		})
	}
}

func TestInformerDropsObjectsThatARestoreHasRemoved(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		api := apisim.New()
		api.Put(node("kept", "1"), node("lost", "2"))
		c := clientOf(t, api)
		i := NewInformer(c.Core().Nodes(), InformerOptions[*corev1.Node]{})
		go i.Run(t.Context())
		time.Sleep(time.Minute)
		api.Lose(node("lost", "2"))
		time.Sleep(10 * time.Second)
		c.NoteRestore(c.Restored())
		time.Sleep(10 * time.Second)
		if got := i.List(); len(got) != 1 || got[0].Name != "kept" {
			t.Errorf("the cache has %d Nodes, want only the Node kept", len(got))
		}
	})
}

func TestInformerReportsWatchesThatEndWithAnError(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		link := apisim.New().Link()
		link.Set(apisim.Faults{BrokenWatches: "nodes"})
		c, err := New(link.Config())
		if err != nil {
			t.Fatal(err)
		}
		i := NewInformer(c.Core().Nodes(), InformerOptions[*corev1.Node]{})
		go i.Run(t.Context())
		time.Sleep(time.Minute)
		if i.Err() == nil {
			t.Error("the informer reports no error")
		}
		link.Set(apisim.Faults{OldEtcd: true})
		time.Sleep(2 * time.Minute)
		if !i.Watching() {
			t.Errorf("plain watches work again, but the informer reports %v", i.Err())
		}
	})
}
