// SPDX-License-Identifier: Apache-2.0

package server

import (
	"fmt"
	"testing"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
)

func TestEndpointStoresFewLabelsButThoseOfTheGrants(t *testing.T) {
	labels := map[string]string{"zone": "edge"}
	for i := range 5000 {
		labels[fmt.Sprint("label", i)] = "x"
	}
	got := storedLabels(object(labels, nil), &model.Network{Grants: []model.Grant{{PodLabels: map[string]string{"zone": "edge", "absent": ""}}}})
	if _, invented := got["absent"]; len(got) != v1alpha1.MaxPodLabels || got["zone"] != "edge" || invented {
		t.Errorf("got %v", got)
	}
}
