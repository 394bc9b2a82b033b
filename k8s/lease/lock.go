// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"errors"
	"log/slog"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/client"
)

// errHeld means that another process holds the Lease.
var errHeld = errors.New("held by another process")

// lock acquires, renews and releases a node's Lease for this process. Only one goroutine may use it.
type lock struct {
	api             *client.Client
	namespace, name string
	id              string // the holder's name that this process writes
	duration        time.Duration
	now             func() time.Time // clock for the timestamps in the Lease
	// annotate, if set, updates the annotations of the Lease before each write. Its argument "held" is false
	// for the write that releases the Lease.
	annotate func(m *metav1.ObjectMeta, held bool)

	seen   observer
	holder string                // the holder of the Lease when this process last read or wrote it
	lease  *coordinationv1.Lease // the Lease as this process last wrote it; nil if the Lease must be read again

	written  uint64          // the version of this process's last write
	restored <-chan struct{} // the result of Client.Restored before that write
	logged   time.Time       // when a refusal was last logged
}

// refusedEvery is how often a lasting refusal of the Lease is logged. Only the log then has the cause.
const refusedEvery = 20 * time.Second

// Refusal returns why the API server keeps refusing a Lease, or nil if it does not.
func Refusal(api *client.Client, namespace, name string) error {
	for _, r := range api.Refusals() {
		if r.Resource == "leases" && r.Namespace == namespace && (r.Name == name || r.Name == "") {
			return r
		}
	}
	return nil
}

// logRefusal logs a lasting refusal of the Lease. Call it after each failed attempt.
func (k *lock) logRefusal(log *slog.Logger) {
	err := Refusal(k.api, k.namespace, k.name)
	if err != nil && time.Since(k.logged) >= refusedEvery {
		k.logged = time.Now()
		log.Warn("the API server refuses the Lease", "lease", k.name, "error", err.Error())
	}
}

// try makes one attempt to acquire or renew the Lease. If force is true, it takes the Lease even from
// another process that still holds it.
func (k *lock) try(ctx context.Context, force bool) error {
	l := k.lease
	if l == nil {
		read, r, err := k.get(ctx)
		if err != nil {
			return err
		}
		k.holder = r.holder
		// Only a restore of etcd lowers the version of an object.
		if r.version != "" && model.Revision(r.version) < k.written {
			k.api.NoteRestore(k.restored)
		}
		if age := k.seen.unchangedFor(r, time.Now()); !force && !free(r, k.id, age, k.duration) {
			return errHeld
		}
		l = read
	}
	k.lease = nil // if the update below fails, the next attempt must read the Lease again
	stamp := metav1.NewMicroTime(k.now())
	seconds := int32((k.duration + time.Second - 1) / time.Second)
	if h := l.Spec.HolderIdentity; h == nil || *h != k.id {
		l.Spec.AcquireTime = &stamp
	}
	l.Spec.HolderIdentity = &k.id
	l.Spec.RenewTime = &stamp
	l.Spec.LeaseDurationSeconds = &seconds
	restored := k.api.Restored()
	stored, err := k.put(ctx, l)
	if err != nil {
		return err
	}
	k.lease, k.holder = stored, k.id
	k.written = model.Revision(stored.ResourceVersion)
	k.restored = restored
	return nil
}

// release clears the holder of the Lease, so that the next process need not wait for it to expire.
func (k *lock) release() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	for range 2 { // try twice to release the Lease, because the cached copy may be out of date
		l := k.lease
		if l == nil {
			read, r, err := k.get(ctx)
			if err != nil || r.holder != k.id {
				return
			}
			l = read
		}
		k.lease = nil
		l.Spec.HolderIdentity = new("")
		if _, err := k.put(ctx, l); !apierrors.IsConflict(err) {
			return
		}
	}
}

// get reads the Lease. If it does not exist, get returns an empty Lease that put can create.
func (k *lock) get(ctx context.Context) (*coordinationv1.Lease, record, error) {
	l, err := k.api.Leases(k.namespace).Get(ctx, k.name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return &coordinationv1.Lease{Namespace: k.namespace, Name: k.name}, record{}, nil
	}
	if err != nil {
		return nil, record{}, err
	}
	return l, recordOf(l), nil
}

func recordOf(l *coordinationv1.Lease) record {
	r := record{version: l.ResourceVersion}
	if h := l.Spec.HolderIdentity; h != nil {
		r.holder = *h
	}
	if d := l.Spec.LeaseDurationSeconds; d != nil {
		r.duration = time.Duration(*d) * time.Second
	}
	return r
}

// put creates or updates the Lease and returns the stored object. It fails if the Lease has changed since l
// was read.
func (k *lock) put(ctx context.Context, l *coordinationv1.Lease) (*coordinationv1.Lease, error) {
	if k.annotate != nil {
		k.annotate(&l.ObjectMeta, *l.Spec.HolderIdentity == k.id)
	}
	if l.ResourceVersion == "" {
		return k.api.Leases(k.namespace).Create(ctx, l, metav1.CreateOptions{})
	}
	return k.api.Leases(k.namespace).Update(ctx, l, metav1.UpdateOptions{})
}
