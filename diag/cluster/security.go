// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"fmt"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/resolve"
)

// openPorts returns a note for each Network whose pods share it with a handwritten endpoint for which no level of
// port security is set.
func (f *facts) openPorts() (all finding.List) {
	hasPods := map[string]bool{}
	byHand := map[string][]*v1alpha1.NetworkEndpoint{}
	for i := range f.endpoints {
		switch e := &f.endpoints[i]; {
		case e.Labels[cniapi.Label] != "":
			hasPods[string(e.Spec.Network)] = true
		case e.Spec.ReservedFor == "":
			byHand[string(e.Spec.Network)] = append(byHand[string(e.Spec.Network)], e)
		}
	}
	for i := range f.networks {
		n, _ := resolve.ParseNetwork(&f.networks[i]) // the controller reports an invalid Network
		for _, e := range byHand[n.Name] {
			if hasPods[n.Name] && n.RightsOf(e.Namespace, e.Spec.PodLabels).PortSecurity == model.SecurityUnset {
				all = append(all, finding.Finding{
					Code: finding.PortSecurityUnset, Object: model.Ref{Kind: v1alpha1.KindNetwork, Name: n.Name}, Severity: finding.Note,
					Cause:  fmt.Sprintf("NetworkEndpoint %s/%s was written by hand and has no port security, so it can pose as the router or DHCP server of the pods", e.Namespace, e.Name),
					Remedy: "set spec.portSecurity, and list any exceptions in spec.grants",
				})
				break
			}
		}
	}
	return all
}
