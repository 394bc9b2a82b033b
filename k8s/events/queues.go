// SPDX-License-Identifier: Apache-2.0

package events

import (
	"maps"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/record"
	"k8s.io/klog/v2"
)

const (
	// maxQueues limits the memory of a Recorder. Each queue holds up to 1000 Events.
	maxQueues = 64
	// cacheSize is the number of objects, and of Events, that a queue remembers for its limits and counts.
	cacheSize = 1024
)

// tenant identifies the Events that share a queue.
type tenant struct {
	namespace string // empty for the Events of Nodes and Networks
	traffic   bool   // true for the Events of [Recorder.Traffic]
}

// queue is one recorder of client-go, which writes its Events in order.
type queue struct {
	record.EventRecorder
	emptyAt time.Time // when the queue would have written all its Events at maxRate
}

// queues gives each tenant a queue, so that a flood of one tenant's Events displaces no Event of another.
type queues struct {
	sink   sink
	source corev1.EventSource

	mu       sync.Mutex
	byTenant map[tenant]*queue
}

// forEvent returns the queue for a tenant's next Event.
func (qs *queues) forEvent(t tenant) record.EventRecorder {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q := qs.byTenant[t]
	if q == nil {
		q = qs.vacant()
		qs.byTenant[t] = q
	}
	if now := time.Now(); q.emptyAt.Before(now) {
		q.emptyAt = now
	}
	q.emptyAt = q.emptyAt.Add(time.Second / maxRate)
	return q
}

// vacant returns a new queue, or at the limit takes the least busy queue from its tenant. The Events in that queue
// are still written.
//
// client-go's recorder has one queue, which a tenant with many pods could fill. So each namespace has a recorder, and
// the limit of 64 bounds their memory. Tests: TestFloodOfOneTenantDoesNotDelayAnother,
// TestManyTenantsLoseNoEventDuringAFlood.
func (qs *queues) vacant() *queue {
	if len(qs.byTenant) < maxQueues {
		return qs.start()
	}
	idlest := slices.MinFunc(slices.Collect(maps.Keys(qs.byTenant)), func(a, b tenant) int {
		return qs.byTenant[a].emptyAt.Compare(qs.byTenant[b].emptyAt)
	})
	q := qs.byTenant[idlest]
	delete(qs.byTenant, idlest)
	return q
}

// start returns a queue that runs until the sink's context ends.
func (qs *queues) start() *queue {
	broadcaster := record.NewBroadcaster(record.WithContext(qs.sink.ctx), record.WithCorrelatorOptions(record.CorrelatorOptions{
		LRUCacheSize: cacheSize,
		// client-go combines Events once ten of them differ only in the second key. Each of picot's messages names
		// another flow or address, so constant keys keep the Events apart.
		KeyFunc: func(*corev1.Event) (string, string) { return "", "" },
	}))
	broadcaster.StartRecordingToSink(qs.sink)
	// The recorder needs no scheme, because it gets only object references.
	recorder := broadcaster.NewRecorder(nil, qs.source)
	return &queue{EventRecorder: recorder.WithLogger(klog.FromContext(qs.sink.ctx))}
}
