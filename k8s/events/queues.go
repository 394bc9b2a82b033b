// SPDX-License-Identifier: Apache-2.0

package events

import (
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/record"
	"k8s.io/klog/v2"
	"k8s.io/utils/lru"
)

const (
	// maxQueues limits the memory of a pool. Each queue holds up to 1000 Events.
	maxQueues = 64
	// maxNamespaces is the number of namespaces whose queue a pool remembers.
	maxNamespaces = 4096
	// cacheSize is the number of objects, and of Events, that a queue remembers for its limits and counts.
	cacheSize = 1024
)

// queue is one recorder of client-go, which writes its Events in order.
type queue struct {
	record.EventRecorder
	emptyAt time.Time // when the queue would have written all its Events at maxRate
}

// queues holds one pool for each kind of Event. The kinds share no queue, because a queue keeps one limit for each object.
type queues struct{ ordinary, traffic *pool }

// pool gives each namespace a queue, so that a flood of one tenant's Events displaces no Event of another. A namespace
// keeps its queue, because the queue holds the limits and counts of its Events.
type pool struct {
	sink   sink
	source corev1.EventSource

	mu          sync.Mutex
	all         []*queue
	byNamespace *lru.Cache // of *queue; the Events of Nodes and Networks have the empty namespace
}

func newPool(s sink, source corev1.EventSource) *pool {
	return &pool{sink: s, source: source, byNamespace: lru.New(maxNamespaces)}
}

// forEvent returns the queue for a namespace's next Event.
func (p *pool) forEvent(namespace string) record.EventRecorder {
	p.mu.Lock()
	defer p.mu.Unlock()
	cached, _ := p.byNamespace.Get(namespace)
	q, ok := cached.(*queue)
	if !ok {
		q = p.leastBusy()
		p.byNamespace.Add(namespace, q)
	}
	if now := time.Now(); q.emptyAt.Before(now) {
		q.emptyAt = now
	}
	q.emptyAt = q.emptyAt.Add(time.Second / maxRate)
	return q
}

// leastBusy returns a new queue, or at the limit the least busy one, which several namespaces then share.
//
// client-go's recorder has one queue, which a tenant with many pods could fill. So each namespace has a recorder, and
// the limit of 64 bounds their memory. Tests: TestFloodOfOneTenantDoesNotDelayAnother,
// TestManyTenantsLoseNoEventDuringAFlood.
func (p *pool) leastBusy() *queue {
	if len(p.all) < maxQueues {
		q := p.start()
		p.all = append(p.all, q)
		return q
	}
	return slices.MinFunc(p.all, func(a, b *queue) int { return a.emptyAt.Compare(b.emptyAt) })
}

// start returns a queue that runs until the sink's context ends.
func (p *pool) start() *queue {
	broadcaster := record.NewBroadcaster(record.WithContext(p.sink.ctx), record.WithCorrelatorOptions(record.CorrelatorOptions{
		LRUCacheSize: cacheSize,
		// client-go combines Events once ten of them differ only in the second key. Each of picot's messages names
		// another flow or address, so constant keys keep the Events apart.
		KeyFunc: func(*corev1.Event) (string, string) { return "", "" },
	}))
	broadcaster.StartRecordingToSink(p.sink)
	// The recorder needs no scheme, because it gets only object references.
	recorder := broadcaster.NewRecorder(nil, p.source)
	return &queue{EventRecorder: recorder.WithLogger(klog.FromContext(p.sink.ctx))}
}
