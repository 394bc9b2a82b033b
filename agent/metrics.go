// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"errors"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"

	"picot.dev/picot/agent/metrics"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding/publish"
	"picot.dev/picot/internal/metricshttp"
)

// collector returns a Prometheus collector that asks the event loop for the agent's status at each scrape.
func (a *Agent) collector() prometheus.Collector {
	return metrics.NewCollector(func(ctx context.Context) (status.Status, error) {
		var s status.Status
		if err := a.askAside(ctx, "GET /metrics", func() { s = a.status() }); err != nil {
			return status.Status{}, err
		}
		a.completeStatus(ctx, &s)
		return s, nil
	}, a.timings)
}

// serveMetrics serves /metrics and the health probes on --metrics-addr until the caller calls stop. Every pod can
// reach that port, so no answer may name a workload or its address.
func (a *Agent) serveMetrics(ctx context.Context) (stop func(), err error) {
	if a.config.MetricsAddr == "" {
		return func() {}, nil
	}
	l, err := metricshttp.Listen(ctx, a.config.MetricsAddr)
	if err != nil {
		return nil, err
	}
	scrape, err := metricshttp.Handler(a.collector())
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	costly := http.NewServeMux()
	costly.Handle("GET /metrics", scrape)
	cheap := http.NewServeMux()
	a.health(cheap, publish.Verdict)
	server := metricshttp.NewServer(cheap, costly)
	go func() { _ = server.Serve(l) }()
	return func() { _ = server.Close() }, nil
}
