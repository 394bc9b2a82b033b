// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"cmp"
	"slices"
	"sync"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/k8s/writer"
)

// writes counts this agent's write requests to the API server. It is safe for concurrent use.
type writes struct {
	mu sync.Mutex
	// counts holds the number of API write requests for each combination of resource, verb and result. The
	// Count field of the map's keys is always 0.
	counts map[status.APIWrites]uint64
}

func newWrites() *writes { return &writes{counts: map[status.APIWrites]uint64{}} }

// observe counts one write request to the API server.
func (w *writes) observe(resource string, v writer.Verb, result string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.counts[status.APIWrites{Resource: resource, Verb: v.String(), Result: result}]++
}

// status returns the counts of this node's API writes and the lengths of its write queues.
func (k *kube) status() *status.API {
	s := &status.API{FailingWatches: len(k.source.WatchFindings(true).Only(finding.Unready)), Queued: map[string]int{
		"static": k.writer.Len(writer.Static), "learned": k.writer.Len(writer.Learned), "refresh": k.writer.Len(writer.Refresh),
	}}
	k.writes.mu.Lock()
	defer k.writes.mu.Unlock()
	for key, n := range k.writes.counts {
		key.Count = n
		s.Writes = append(s.Writes, key)
	}
	slices.SortFunc(s.Writes, func(a, b status.APIWrites) int {
		return cmp.Or(cmp.Compare(a.Resource, b.Resource), cmp.Compare(a.Verb, b.Verb), cmp.Compare(a.Result, b.Result))
	})
	return s
}
