// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"picot.dev/picot/internal/metricshttp"
	"picot.dev/picot/internal/retry"
)

// Metrics describes the metrics that only the controller has.
type Metrics struct{ active, pool *prometheus.Desc }

// NewMetrics describes the metrics with desc, which must add the prefix "picot_" to their names.
func NewMetrics(desc func(name, help string, labels ...string) *prometheus.Desc) Metrics {
	return Metrics{
		active: desc("controller_active", "1 for the active replica of the controller, and 0 for one that stands by."),
		pool: desc("pool_addresses", "Addresses that a network allocates, by state: allocated or free. Learned ones count as free. "+
			"The active replica of the controller reports them.", "network", "family", "state"),
	}
}

// collector is the prometheus.Collector of a replica.
type collector struct {
	*Replica
	Metrics
}

// Describe implements prometheus.Collector.
func (c collector) Describe(ch chan<- *prometheus.Desc) {
	c.publisher.Describe(ch)
	ch <- c.active
	ch <- c.pool
}

// Collect implements prometheus.Collector.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	c.publisher.Collect(ch)
	gauge := func(desc *prometheus.Desc, value uint64, labels ...string) {
		if metric, err := prometheus.NewConstMetric(desc, prometheus.GaugeValue, float64(value), labels...); err == nil {
			ch <- metric
		}
	}
	t := c.term.Load()
	if t == nil {
		gauge(c.active, 0)
		return
	}
	gauge(c.active, 1)
	for _, u := range t.networks.pools.all() {
		gauge(c.pool, u.Taken, u.Network, u.Family, "allocated")
		gauge(c.pool, u.Size-u.Taken, u.Network, u.Family, "free")
	}
}

// ServeMetrics serves the replica's metrics at a TCP address until ctx ends.
//
// Replicas on one node share that address. So a replica stops listening while another one on its node is
// active, because otherwise a scrape could miss the active one.
func (r *Replica) ServeMetrics(ctx context.Context, address string) error {
	handler, err := metricshttp.Handler(collector{r, NewMetrics(func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("picot_"+name, help, labels, nil)
	})})
	if err != nil {
		return err
	}
	var group sync.WaitGroup
	defer group.Wait()
	for r.waitBesideActive(ctx, false) {
		listener, err := metricshttp.Listen(ctx, address)
		if err != nil {
			return err
		}
		server := metricshttp.NewServer(http.NewServeMux(), handler)
		group.Go(func() { _ = server.Serve(listener) })
		r.waitBesideActive(ctx, true)
		_ = server.Close()
	}
	return nil
}

// waitBesideActive waits until besideActive has the given result. It returns false if ctx has ended.
func (r *Replica) waitBesideActive(ctx context.Context, want bool) bool {
	for ctx.Err() == nil && r.besideActive() != want {
		retry.Sleep(ctx, time.Second)
	}
	return ctx.Err() == nil
}
