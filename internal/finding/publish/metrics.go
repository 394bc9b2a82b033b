// SPDX-License-Identifier: Apache-2.0

package publish

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"picot.dev/picot/internal/finding"
)

// maxDetails limits the number of time series of the metric picot_finding.
const maxDetails = 100

// Metrics turns findings into the metrics picot_findings and picot_finding.
type Metrics struct{ count, detail *prometheus.Desc }

// NewMetrics describes the metrics with desc, which must add the prefix "picot_" to their names.
func NewMetrics(desc func(name, help string, labels ...string) *prometheus.Desc) Metrics {
	return Metrics{
		count:  desc("findings", "Current findings by code and severity, see docs/findings.md.", "code", "severity"),
		detail: desc("finding", "1 for each of the 100 most severe findings. The text has its object, cause and remedy.", "code", "severity", "text"),
	}
}

func describe(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("picot_"+name, help, labels, nil)
}

// Collect sends the metrics of the findings.
func (m Metrics) Collect(ch chan<- prometheus.Metric, list finding.List) {
	counts, details := map[[2]string]float64{}, map[[3]string]bool{}
	for i, f := range list.Sorted() {
		counts[[2]string{string(f.Code), string(f.Severity)}]++
		if i < maxDetails {
			details[[3]string{string(f.Code), string(f.Severity), strings.ToValidUTF8(f.String(), "?")}] = true
		}
	}
	gauge := func(desc *prometheus.Desc, value float64, labels []string) {
		if metric, err := prometheus.NewConstMetric(desc, prometheus.GaugeValue, value, labels...); err == nil {
			ch <- metric
		}
	}
	for labels, n := range counts {
		gauge(m.count, n, labels[:])
	}
	for labels := range details {
		gauge(m.detail, 1, labels[:])
	}
}

// Describe implements prometheus.Collector.
func (p *Publisher) Describe(ch chan<- *prometheus.Desc) {
	ch <- p.metrics.count
	ch <- p.metrics.detail
}

// Collect implements prometheus.Collector. It sends the findings that Run read last.
func (p *Publisher) Collect(ch chan<- prometheus.Metric) { p.metrics.Collect(ch, p.latest.Get()) }
