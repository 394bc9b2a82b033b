// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"maps"
	"reflect"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"picot.dev/picot/internal/control/status"
)

// learningCollector collects the metrics of one status.
type learningCollector struct {
	m learningMetrics
	s *status.Learning
}

func (c learningCollector) Describe(ch chan<- *prometheus.Desc) { prometheus.DescribeByCollect(c, ch) }

func (c learningCollector) Collect(ch chan<- prometheus.Metric) {
	c.m.collect(c.s, func(d *prometheus.Desc, v uint64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v), labels...)
	}, func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	})
}

// gathered scrapes the metrics of a status, and returns their values by metric name and label value.
func gathered(t *testing.T, s *status.Learning) map[string]float64 {
	t.Helper()
	r := prometheus.NewPedanticRegistry()
	r.MustRegister(learningCollector{newLearningMetrics(func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("picot_"+name, help, labels, nil)
	}), s})
	families, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]float64{}
	for _, f := range families {
		for _, m := range f.Metric {
			name := f.GetName()
			for _, l := range m.Label {
				name += " " + l.GetValue()
			}
			out[name] = m.GetCounter().GetValue() + m.GetGauge().GetValue()
		}
	}
	return out
}

// Every counter in the learning status has a metric.
func TestLearningMetrics(t *testing.T) {
	s := &status.Learning{
		Open: true, Entries: 2, Reported: 3, RingFull: 4, Limited: 5, Observations: 6,
		Refused: map[string]uint64{"static": 7, "weak": 8}, Writes: map[string]uint64{"create": 9, "delete": 10},
		Conflicts: 11, Failures: 12, Events: map[string]uint64{"moved": 13}, Probes: 14, RefreshesWaiting: 15,
	}
	want := map[string]float64{
		"picot_learning_ready": 1, "picot_learning_entries": 2,
		"picot_learning_observations_total reported": 3, "picot_learning_observations_total ring_full": 4,
		"picot_learning_observations_total limited": 5, "picot_learning_observations_total processed": 6,
		"picot_learning_ignored_total static": 7, "picot_learning_ignored_total weak": 8,
		"picot_learning_writes_total create": 9, "picot_learning_writes_total delete": 10,
		"picot_learning_write_failures_total conflict": 11, "picot_learning_write_failures_total failure": 12,
		"picot_learning_events_total moved": 13, "picot_learning_probes_total": 14, "picot_learning_refreshes_waiting": 15,
	}
	if got := gathered(t, s); !maps.Equal(got, want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}
	v := reflect.ValueOf(*s)
	for i := range v.NumField() {
		if v.Field(i).IsZero() {
			t.Errorf("the test does not set the field %s, so its metric is not checked", v.Type().Field(i).Name)
		}
	}
	if got := gathered(t, nil); len(got) != 0 {
		t.Errorf("a node without learning has the metrics %v, want none", got)
	}
}
