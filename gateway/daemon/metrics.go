// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"picot.dev/picot/gateway"
)

// collector converts the controller's samples to Prometheus metrics at each scrape.
type collector struct {
	daemon *daemon
	descs  map[string]*prometheus.Desc // maps the name of each gateway.Metric to its Prometheus description
}

func newCollector(d *daemon) *collector {
	c := &collector{daemon: d, descs: map[string]*prometheus.Desc{}}
	for _, m := range gateway.Metrics() {
		c.descs[m.Name] = prometheus.NewDesc("picot_gateway_"+m.Name, m.Help, m.Labels, nil)
	}
	return c
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(ch chan<- *prometheus.Desc) {
	for _, desc := range c.descs {
		ch <- desc
	}
}

// Collect implements prometheus.Collector.
func (c *collector) Collect(ch chan<- prometheus.Metric) {
	ready := gateway.Sample{Name: "ready"}
	if c.daemon.findings().Ready() {
		ready.Value = 1
	}
	for _, s := range append(c.daemon.controller.Samples(), ready) {
		kind := prometheus.GaugeValue
		if strings.HasSuffix(s.Name, "_total") {
			kind = prometheus.CounterValue
		}
		m, err := prometheus.NewConstMetric(c.descs[s.Name], kind, s.Value, s.Labels...)
		if err != nil {
			m = prometheus.NewInvalidMetric(c.descs[s.Name], err)
		}
		ch <- m
	}
}
