// SPDX-License-Identifier: Apache-2.0

package e2ebrowser

import (
	"bytes"
	"encoding/json"
	"math"
	"os"
	"testing"

	"github.com/grafana/grafana-foundation-sdk/go/bargauge"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/prometheus"
	"github.com/grafana/grafana-foundation-sdk/go/stat"
	"github.com/grafana/grafana-foundation-sdk/go/statetimeline"
	"github.com/grafana/grafana-foundation-sdk/go/table"
	"github.com/grafana/grafana-foundation-sdk/go/timeseries"

	"picot.dev/picot/internal/testkit"
)

func readDashboard(t *testing.T) []byte {
	t.Helper()
	text, err := os.ReadFile("../../deploy/chart/monitoring/dashboard.json")
	testkit.Must(t, err)
	return text
}

// dashboardPanel keeps the parts raw whose schema depends on the panel's type.
type dashboardPanel struct {
	Title, Type string
	Targets     []prometheus.Dataquery
	Options     json.RawMessage
	FieldConfig struct {
		Defaults struct {
			Custom     json.RawMessage
			Thresholds struct {
				Steps []struct {
					Color string
					Value *float64
				}
			}
		}
	}
}

func readPanels(t *testing.T) []dashboardPanel {
	t.Helper()
	var d struct{ Panels []dashboardPanel }
	testkit.Must(t, json.Unmarshal(readDashboard(t), &d))
	return d.Panels
}

// The dashboard's JSON passes the validation of Grafana's own Go types: no field is unknown or missing, and no value is
// out of range.
func TestDashboardFitsGrafanasSchema(t *testing.T) {
	var d dashboard.Dashboard                                                            //nolint:staticcheck // version 1, which every Grafana imports
	if err := d.UnmarshalJSONStrict(readDashboard(t)); err != nil && err.Error() != "" { // on success the function returns an empty list of errors, not nil
		t.Fatal(err)
	}
	if err := d.Validate(); (err != nil && err.Error() != "") || len(d.Panels) == 0 {
		t.Errorf("the dashboard has %d panels, and its validation returned %v", len(d.Panels), err)
	}
}

// Grafana ignores an unknown option, so a misspelled one would silently keep its default.
func TestPanelsHaveOnlyKnownOptions(t *testing.T) {
	schemas := map[string]struct{ options, custom any }{
		"row":            {&struct{}{}, &struct{}{}},
		"stat":           {&stat.Options{}, &struct{}{}},
		"bargauge":       {&bargauge.Options{}, &struct{}{}},
		"table":          {&table.Options{}, &table.FieldConfig{}},
		"timeseries":     {&timeseries.Options{}, &timeseries.FieldConfig{}},
		"state-timeline": {&statetimeline.Options{}, &statetimeline.FieldConfig{}},
	}
	for _, p := range readPanels(t) {
		schema, known := schemas[p.Type]
		if !known {
			t.Fatalf("%s: add the schema of the type %q to this test", p.Title, p.Type)
		}
		check := func(text json.RawMessage, into any) {
			d := json.NewDecoder(bytes.NewReader(text))
			d.DisallowUnknownFields()
			if err := d.Decode(into); err != nil && len(text) > 0 {
				t.Errorf("%s: %v", p.Title, err)
			}
		}
		check(p.Options, schema.options)
		check(p.FieldConfig.Defaults.Custom, schema.custom)
	}
}

// A panel without a time axis must not show a value of the past, as it would with a range query.
func TestPanelsWithoutATimeAxisShowThePresent(t *testing.T) {
	for _, p := range readPanels(t) {
		hasAxis := p.Type == "timeseries" || p.Type == "state-timeline"
		for _, q := range p.Targets {
			if instant := q.Instant != nil && *q.Instant; instant == hasAxis {
				t.Errorf("%s, a %s panel, has a query with instant=%t", p.Title, p.Type, instant)
			}
		}
	}
}

// color returns the colour of the last threshold that a value reaches. Without thresholds, Grafana's defaults are
// green, and red from 80.
func (p *dashboardPanel) color(value float64) (color string) {
	for _, step := range p.FieldConfig.Defaults.Thresholds.Steps {
		if step.Value == nil || value >= *step.Value {
			color = step.Color
		}
	}
	return color
}

// Green means good, and a panel without data is never green.
func TestColorsTellGoodFromBad(t *testing.T) {
	noData := math.Inf(-1) // Grafana takes the base colour
	want := map[string]map[float64]string{
		"picot now":                    {1: "green", 0: "red"},
		"Controller":                   {1: "green", 0: "red"},
		"Agents not ready":             {0: "green", 1: "red"},
		"Problems now":                 {0: "green", 1: "red"},
		"Failing paths to other nodes": {0: "green", 1: "red"},
		"Ports down":                   {0: "green", 1: "orange"},
		"Restarts in the last hour":    {0: "green", 1: "orange"},
		"Use of address pools":         {0: "green", 0.8: "orange", 1: "red"},
	}
	for _, p := range readPanels(t) {
		var options stat.Options
		_ = json.Unmarshal(p.Options, &options) // a panel without options has colours
		if (p.Type != "stat" && p.Type != "bargauge") || options.ColorMode == "none" {
			continue
		}
		colors := want[p.Title]
		if colors == nil {
			t.Errorf("%s has colours: turn them off, or add their meaning to this test", p.Title)
			continue
		}
		colors[noData] = "#808080"
		for value, color := range colors {
			if got := p.color(value); got != color {
				t.Errorf("%s shows %v in the colour %q, want %q", p.Title, value, got, color)
			}
		}
	}
}
