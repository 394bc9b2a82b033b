// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/source"
	"picot.dev/picot/k8s/writer"
)

// multusEvery is how often the controller checks whether Multus' CRD has been installed or deleted.
const multusEvery = 5 * time.Second

// definitions creates the NetworkAttachmentDefinitions that Networks ask for. It never changes or deletes one: a user's
// definition is not picot's, and the garbage collector deletes a generated one with its Network.
//
// It sends no request until a Network asks, and runs a generator only while Multus' CRD exists.
type definitions struct {
	client     *client.Client
	networks   *source.Networks
	namespaces *client.Informer[*corev1.Namespace]
	nat        bool    // the setting nat
	rate       float64 // the maximum number of writes per second
	log        *slog.Logger

	asked   wakeup
	current atomic.Pointer[generator] // nil while no generator runs
}

// wakeup wakes one goroutine. Signals that arrive while it is busy count as one.
type wakeup chan struct{}

func newWakeup() wakeup { return make(wakeup, 1) }

func (w wakeup) signal() {
	select {
	case w <- struct{}{}:
	default:
	}
}

func (d *definitions) noteNetworks(names []string) {
	if g := d.current.Load(); g != nil {
		g.changedNetworks.add(names...)
		g.woken.signal()
		return
	}
	for _, name := range names {
		if n := d.networks.Object(name); n != nil && asksForDefinitions(n, d.nat) {
			d.asked.signal()
		}
	}
}

func (d *definitions) noteNamespace(name string) {
	if g := d.current.Load(); g != nil {
		g.changedNamespaces.add(name)
		g.woken.signal()
	}
}

func (d *definitions) findings() finding.List {
	if g := d.current.Load(); g != nil {
		return g.found.Get()
	}
	return nil
}

// run returns when ctx has ended.
func (d *definitions) run(ctx context.Context) {
	select {
	case <-d.asked:
	case <-ctx.Done():
		return
	}
	for {
		_, err := d.client.Definitions("").List(ctx, metav1.ListOptions{Limit: 1, TimeoutSeconds: new(int64(multusEvery.Seconds()))})
		if !apierrors.IsNotFound(err) { // the generator's watch reports any other error
			d.generate(ctx)
		}
		if !retry.Sleep(ctx, multusEvery) {
			return
		}
	}
}

// generate runs a generator until ctx ends, or until Multus' CRD is deleted.
func (d *definitions) generate(ctx context.Context) {
	g := &generator{networks: d.networks, nat: d.nat, woken: newWakeup()}
	// The status of Networks has another writer, so no ID waits for definitions, or for a slow webhook that checks them.
	g.writer = writer.New[types.NamespacedName](writer.Options{API: d.client, Rate: d.rate, Burst: int(max(d.rate, 1)), Workers: 4, Log: d.log})
	g.stored = client.NewInformer(d.client.Definitions(""), client.InformerOptions[*definition]{
		Trim: trimDefinition, Changed: g.noteDefinition, Optional: true, Log: d.log,
	})
	d.current.Store(g)
	defer d.current.Store(nil)

	ctx, stop := context.WithCancel(ctx)
	var group sync.WaitGroup
	defer group.Wait()
	defer stop()
	group.Go(func() { g.stored.Run(ctx) })
	group.Go(func() { g.writer.Run(ctx, g) })
	group.Go(func() { g.run(ctx, d.namespaces) })
	for !apierrors.IsNotFound(g.stored.Err()) && retry.Sleep(ctx, multusEvery) {
	}
}
