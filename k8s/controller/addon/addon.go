// SPDX-License-Identifier: Apache-2.0

// Package addon runs a replica of an optional controller that has its own Deployment and service account, such as
// picot-names. Of several replicas, only the holder of a Lease works.
package addon

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/finding/publish"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/events"
)

// Controller describes an optional controller.
type Controller struct {
	Name       string       // of the Deployment, of its service account and of its Lease
	WithoutAPI finding.Code // reported while a replica cannot use its Lease or a watch
	NewTerm    func(Options) Term
}

// Term is the work of a replica from its election until it loses the Lease. Its methods are safe for concurrent use.
type Term interface {
	// Run returns when ctx has ended and all writes have stopped.
	Run(ctx context.Context)
	Findings() finding.List
	// UID returns the UID of a finding's object for its Event, or "".
	UID(object model.Ref) string
}

// Options configures a [Replica]. All fields are required.
type Options struct {
	Client    *client.Client
	Node      string // the name of the node on which the replica runs
	Namespace string // the namespace in which picot is installed
	Log       *slog.Logger
}

// Elector chooses the active replica. Package election implements it. This package does not import that one, because
// kubectl picot would then link the clients of all API groups.
type Elector interface {
	Run(ctx context.Context, lead func(ctx context.Context))
	Holder() (identity string, err error)
}

// Replica is one process of a Controller. Its methods are safe for concurrent use.
type Replica struct {
	controller Controller
	o          Options
	elector    Elector
	events     *events.Recorder
	term       atomic.Pointer[Term] // nil while the replica stands by
}

// New returns a Replica that sends no request until Run is called.
func New(c Controller, o Options, elector Elector) *Replica {
	return &Replica{controller: c, o: o, elector: elector, events: events.New(o.Client, c.Name, o.Node, o.Log)}
}

// Deployment returns the object of the findings about a controller itself.
func Deployment(namespace, name string) model.Ref {
	return model.Ref{Kind: "Deployment", Namespace: namespace, Name: name}
}

// Run runs the replica until ctx ends, and then releases the Lease. Call it once.
func (r *Replica) Run(ctx context.Context) {
	var group sync.WaitGroup
	defer group.Wait()
	group.Go(func() { r.events.Run(ctx) })
	group.Go(func() { publish.New(publish.Options{Log: r.o.Log, Event: r.recordEvent}).Run(ctx, r.Findings) })
	r.elector.Run(ctx, func(ctx context.Context) {
		t := r.controller.NewTerm(r.o)
		r.term.Store(&t)
		defer r.term.Store(nil)
		t.Run(ctx)
	})
}

// Findings returns the findings of this replica. Only the active one has those of a Term.
func (r *Replica) Findings() (list finding.List) {
	_, err := r.elector.Holder()
	if t := r.term.Load(); t != nil && err == nil {
		list = (*t).Findings()
		err = r.o.Client.WatchError()
	}
	if err != nil {
		list = append(list, finding.Finding{
			Code: r.controller.WithoutAPI, Object: Deployment(r.o.Namespace, r.controller.Name), Severity: finding.Unready,
			Cause:  fmt.Sprintf("the replica on node %s cannot use its Lease or a watch: %v", r.o.Node, err),
			Remedy: Remedy(r.controller.Name, err),
		})
	}
	return list
}

// Remedy returns the remedy for a failed request of a service account.
func Remedy(account string, err error) string {
	return cmp.Or(client.RefusalRemedy(err), "check the API server, and the rights of the service account "+account)
}

func (r *Replica) recordEvent(f finding.Finding) {
	uid := ""
	if t := r.term.Load(); t != nil {
		uid = (*t).UID(f.Object)
	}
	r.events.Finding(f, uid)
}
