// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/controller/addon"
	"picot.dev/picot/k8s/controller/names"
)

// checkNames reports the Services that name a Network while picot-names does not run. No other program
// watches Services.
func (c *cluster) checkNames(ctx context.Context) (finding.List, error) {
	pods, err := c.replicasOf(ctx, names.Name)
	if err != nil || slices.ContainsFunc(pods, isRunning) {
		return nil, err
	}
	var services []string
	err = client.Each(ctx, c.core.Services(""), metav1.ListOptions{}, func(s *corev1.Service) error {
		if names.Wanted(s) {
			services = append(services, s.Namespace+"/"+s.Name)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list Services: %w", err)
	}
	if len(services) == 0 {
		return nil, nil
	}
	// Any tenant can write such a Service, so a cluster without picot-names still counts as ready.
	x := finding.Finding{
		Code: finding.NamesNotRunning, Object: addon.Deployment(c.system, names.Name), Severity: finding.Note,
		Cause:  "it is not installed or has no pods, so DNS gets no addresses for Service " + someOf(services),
		Remedy: "set the chart's value names.enabled=true, or apply deploy/options/names.yaml",
	}
	if len(pods) > 0 {
		p := &pods[0]
		x.Severity = finding.Problem
		x.Cause = fmt.Sprintf("DNS gets no new addresses for Service %s, because %s", someOf(services), c.warnings.notRunning(p))
		x.Remedy = c.warnings.startRemedy(p)
	}
	return finding.List{x}, nil
}
