// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"picot.dev/picot/internal/control/status"
)

// apiMetrics holds the descriptions of the metrics about the agent's requests to the API server.
type apiMetrics struct {
	writes, queued, watchFailures *prometheus.Desc
}

func newAPIMetrics(desc describe) apiMetrics {
	return apiMetrics{
		writes:        desc("api_writes_total", "Writes to the Kubernetes API by result: ok, conflict, transport or the API's reason.", "resource", "verb", "result"),
		watchFailures: desc("api_watch_failures", "Failures to list or watch the Kubernetes API that have lasted for 2 minutes; the agent is not ready."),
		queued:        desc("api_queued", "Objects that wait for a write, a retry, or its confirmation by the watch.", "class"),
	}
}

func (m *apiMetrics) collect(s *status.API, counter func(*prometheus.Desc, uint64, ...string), gauge func(*prometheus.Desc, float64, ...string)) {
	if s == nil {
		return
	}
	for _, w := range s.Writes {
		counter(m.writes, w.Count, w.Resource, w.Verb, w.Result)
	}
	gauge(m.watchFailures, float64(s.FailingWatches))
	for class, n := range s.Queued {
		gauge(m.queued, float64(n), class)
	}
}
