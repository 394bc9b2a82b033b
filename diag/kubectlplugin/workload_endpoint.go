// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"encoding/json"
	"fmt"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// This file lets an argument name a NetworkEndpoint itself. A tap or a representor has no pod that could stand for it.

func (k workloadKind) isEndpoint() bool { return k.name == v1alpha1.KindNetworkEndpoint }

// version returns the API version in which the kind is read.
func (k workloadKind) version() string {
	if k.isEndpoint() {
		return "v1alpha1"
	}
	return "v1"
}

// setEndpoint sets the only endpoint of a workload that is a NetworkEndpoint. object is its JSON.
func (w *workload) setEndpoint(object []byte) error {
	var e v1alpha1.NetworkEndpoint
	if err := json.Unmarshal(object, &e); err != nil {
		return fmt.Errorf("decode %s: %w", w, err)
	}
	if e.Spec.ReservedFor != "" {
		return model.Fault{
			Cause:  fmt.Sprintf("%s only reserves addresses, and has no device", w),
			Remedy: "name the pod or VM that uses it",
		}
	}
	w.endpoints = []v1alpha1.NetworkEndpoint{e}
	return nil
}
