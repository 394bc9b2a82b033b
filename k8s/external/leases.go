// SPDX-License-Identifier: Apache-2.0

// Package external reads and writes the Leases that name the holders of the Networks' external ports. Package
// agent/node/election decides what to write.
//
// Its watches start on first use, so a cluster without an external port pays nothing for them. All methods are
// safe for concurrent use, and only [Leases.Run] and [Leases.WriteNow] wait for the API server.
package external

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
)

const (
	// NamePrefix and the name of the Network form the name of a Lease.
	NamePrefix = "picot-external-"

	challengedAnnotation = v1alpha1.Group + "/challenged"
	reasonAnnotation     = v1alpha1.Group + "/reason"

	// writeTimeout limits one write, so that a connection to a dead API server does not block the next attempt.
	writeTimeout = 5 * time.Second
)

// Lease is the content of a network's Lease. Its term is stored as spec.leaseTransitions.
type Lease struct {
	model.Holder
	// Challenged is true if a candidate gets no answer from the holder, and is about to take the Lease.
	Challenged bool
	// Reason tells why a selected node does not take the free Lease, or why the holder passes no traffic. It can be
	// empty.
	Reason  string
	Version string // the resourceVersion; empty if the Lease does not exist
}

// Options configures [Leases].
type Options struct {
	Client *client.Client
	Node   string // the name of this node; only [Leases.Selects] needs it
	// Namespace contains the Leases. It is not that of the nodes' Leases, because the API server would have to
	// check each of their renewals against the watch of each agent.
	Namespace string
	// NetworkUID returns the UID of a Network. The Network owns its Lease, so Kubernetes deletes them together.
	// Only writes need it.
	NetworkUID func(network string) string
	Log        *slog.Logger
}

// Leases caches the Leases of all external ports, and the labels of this node.
type Leases struct {
	o      Options
	leases *client.Informer[*coordinationv1.Lease]
	node   *client.Informer[*corev1.Node]
	// tasks passes watches and writes to Run, which starts a goroutine for each.
	tasks                  chan func(context.Context)
	watchLeases, watchNode sync.Once

	mu      sync.Mutex
	labels  labels.Set // the last labels of this node, which stay if its Node is deleted; nil until they are known
	writers map[string]*writer
}

// writer is the state of the writes of one Lease.
type writer struct {
	busy     bool
	failures int
	err      error
	// stored is the Lease as the API server returned it last. It replaces the cached Lease for as long as that has
	// the version "over", because the watch can lag by many seconds after an outage.
	stored *coordinationv1.Lease
	over   string
}

// maxTasks is the number of writes that can wait for Run. The election repeats a write that finds no room.
const maxTasks = 64

// New returns Leases that send no request until Run is called.
func New(o Options) *Leases {
	l := &Leases{o: o, tasks: make(chan func(context.Context), maxTasks+2), writers: map[string]*writer{}}
	l.leases = client.NewInformer(o.Client.Leases(o.Namespace), client.InformerOptions[*coordinationv1.Lease]{
		LabelSelector: v1alpha1.NetworkLabel, Changed: l.forget, Log: o.Log,
	})
	l.node = client.NewInformer(o.Client.Core().Nodes(), client.InformerOptions[*corev1.Node]{
		FieldSelector: "metadata.name=" + o.Node, Changed: l.setNode, Log: o.Log,
		Trim: func(n *corev1.Node) *corev1.Node {
			return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Labels: n.Labels}}
		},
	})
	return l
}

// Run runs the watches and the writes until ctx ends.
func (l *Leases) Run(ctx context.Context) {
	var group sync.WaitGroup
	defer group.Wait()
	for {
		select {
		case <-ctx.Done():
			return
		case task := <-l.tasks:
			group.Go(func() { task(ctx) })
		}
	}
}

func (l *Leases) setNode(n *corev1.Node, _ bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.labels = labels.Merge(n.Labels, nil)
}

// forget drops the result of the last write of a Lease that was deleted.
func (l *Leases) forget(o *coordinationv1.Lease, deleted bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if w := l.writers[strings.TrimPrefix(o.Name, NamePrefix)]; w != nil && deleted {
		w.stored = nil
	}
}

// Selects reports whether this node matches a [model.External.NodeSelector]. The result "known" is false until
// the node's labels have been read.
func (l *Leases) Selects(selector string) (selected, known bool) {
	if selector == "" {
		return true, true
	}
	l.watchNode.Do(func() { l.tasks <- l.node.Run })
	s, err := labels.Parse(selector)
	l.mu.Lock()
	defer l.mu.Unlock()
	return err == nil && l.labels != nil && s.Matches(l.labels), l.labels != nil
}

// Get returns the last known state of a network's Lease. The result "listed" is false until the Leases have been
// read once.
func (l *Leases) Get(network string) (lease Lease, listed bool) {
	l.watchLeases.Do(func() { l.tasks <- l.leases.Run })
	listed = l.leases.HasSynced()
	o := l.object(network)
	lease = Lease{Challenged: o.Annotations[challengedAnnotation] != "", Reason: o.Annotations[reasonAnnotation], Version: o.ResourceVersion}
	if h := o.Spec.HolderIdentity; h != nil {
		lease.Node = *h
	}
	if term := o.Spec.LeaseTransitions; term != nil {
		lease.Term = uint64(max(*term, 0))
	}
	return lease, listed
}

// cached returns the Lease from the watch, or an empty one.
func (l *Leases) cached(network string) *coordinationv1.Lease {
	if o, ok := l.leases.Get(l.o.Namespace + "/" + NamePrefix + network); ok {
		return o
	}
	return &coordinationv1.Lease{}
}

// object returns the newest known Lease of a network, or an empty one.
func (l *Leases) object(network string) *coordinationv1.Lease {
	o := l.cached(network)
	l.mu.Lock()
	defer l.mu.Unlock()
	if w := l.writers[network]; w != nil && w.stored != nil && w.over == o.ResourceVersion {
		return w.stored
	}
	return o
}

// Err returns why the Leases cannot be watched, or why the last write of a network's Lease failed. It is nil if
// both work.
func (l *Leases) Err(network string) error {
	if err := l.leases.Err(); err != nil {
		return fmt.Errorf("watch the Leases in the namespace %s: %w", l.o.Namespace, err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if w := l.writers[network]; w != nil && w.busy {
		return w.err
	}
	return nil
}

// Write starts [Leases.WriteNow] in the background. It does nothing while an earlier write of this Lease is in
// progress, and for up to two seconds after one has failed.
func (l *Leases) Write(network string, lease Lease) {
	l.mu.Lock()
	defer l.mu.Unlock()
	w := l.writerOf(network)
	if w.busy || len(l.tasks) >= maxTasks {
		return
	}
	w.busy = true
	l.tasks <- func(ctx context.Context) {
		err := l.WriteNow(ctx, network, lease)
		l.mu.Lock()
		w.err = err
		w.failures = w.failures + 1
		if err == nil {
			w.failures = 0
		}
		failures := w.failures
		l.mu.Unlock()
		if err != nil {
			retry.Sleep(ctx, retry.Backoff{Min: 250 * time.Millisecond, Max: 2 * time.Second}.Jittered(failures))
		}
		l.mu.Lock()
		w.busy = false
		l.mu.Unlock()
	}
}

// writerOf returns the state of the writes of a network's Lease. The caller must hold l.mu.
func (l *Leases) writerOf(network string) *writer {
	if l.writers[network] == nil {
		l.writers[network] = &writer{}
	}
	return l.writers[network]
}

// WriteNow stores the Lease, if the stored one still has lease.Version. It is no error if another node wrote
// first; Get then returns what that node wrote.
func (l *Leases) WriteNow(ctx context.Context, network string, lease Lease) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	api := l.o.Client.Leases(l.o.Namespace)
	over := l.cached(network).ResourceVersion
	o := l.object(network).DeepCopy()
	if o.ResourceVersion != lease.Version {
		return nil
	}
	l.fill(o, network, lease)
	var err error
	if lease.Version == "" {
		o, err = api.Create(ctx, o, metav1.CreateOptions{})
	} else {
		o, err = api.Update(ctx, o, metav1.UpdateOptions{})
	}
	if apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err) || (apierrors.IsNotFound(err) && lease.Version != "") {
		o, err = api.Get(ctx, NamePrefix+network, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			o, err = &coordinationv1.Lease{}, nil
		}
	}
	if err != nil {
		return fmt.Errorf("write Lease %s/%s: %w", l.o.Namespace, NamePrefix+network, err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	w := l.writerOf(network)
	w.stored, w.over = o, over
	return nil
}

// fill sets the content of the Lease object o.
func (l *Leases) fill(o *coordinationv1.Lease, network string, lease Lease) {
	if uid := l.o.NetworkUID(network); lease.Version == "" && uid != "" {
		o.OwnerReferences = []metav1.OwnerReference{{APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindNetwork, Name: network, UID: types.UID(uid)}}
	}
	o.Namespace = l.o.Namespace
	o.Name = NamePrefix + network
	metav1.SetMetaDataLabel(&o.ObjectMeta, v1alpha1.NetworkLabel, network)
	delete(o.Annotations, challengedAnnotation)
	delete(o.Annotations, reasonAnnotation)
	if lease.Reason != "" {
		metav1.SetMetaDataAnnotation(&o.ObjectMeta, reasonAnnotation, lease.Reason)
	}
	if lease.Challenged {
		metav1.SetMetaDataAnnotation(&o.ObjectMeta, challengedAnnotation, "true")
		return
	}
	o.Spec = coordinationv1.LeaseSpec{HolderIdentity: &lease.Node, LeaseTransitions: new(int32(lease.Term)), RenewTime: new(metav1.NowMicro())}
}
