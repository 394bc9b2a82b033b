// SPDX-License-Identifier: Apache-2.0

package packages

import (
	"os"
	"testing"

	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
)

// Grafana's own types read the dashboard strictly: no unknown field, none missing, no value out of range.
func TestDashboardFitsGrafanasSchema(t *testing.T) {
	text, err := os.ReadFile("../../deploy/chart/monitoring/dashboard.json")
	if err != nil {
		t.Fatal(err)
	}
	var d dashboard.Dashboard                                                //nolint:staticcheck // version 1, which every Grafana imports
	if err := d.UnmarshalJSONStrict(text); err != nil && err.Error() != "" { // success is an empty list of errors
		t.Fatal(err)
	}
	if err := d.Validate(); (err != nil && err.Error() != "") || len(d.Panels) == 0 {
		t.Errorf("%d panels: %v", len(d.Panels), err)
	}
}
