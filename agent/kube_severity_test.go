// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"net/netip"
	"testing"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/resolve"
)

// A tenant's IPAM plugin can return any address. So the agent reports a bad address of a starting pod as a fault of
// that workload, not as a problem of the cluster.
func TestAddressOfAStartingPodIsNoProblemOfTheCluster(t *testing.T) {
	n := &model.Network{Prefixes: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}}
	for _, address := range []string{"10.0.0.0", "10.0.0.255", "192.0.2.1"} {
		for _, c := range []struct {
			name     string
			endpoint resolve.Endpoint
			want     finding.Severity
		}{
			{"starting pod", resolve.Endpoint{Attachment: "id"}, finding.Workload},
			{"running pod", resolve.Endpoint{Attachment: "id", Kept: true}, finding.Problem},
			{"endpoint written by hand", resolve.Endpoint{}, finding.Problem},
		} {
			p := resolve.AddressProblem(model.Ref{}, "", netip.MustParseAddr(address), n)
			got := findingOf(*p, func(model.EndpointKey) (resolve.Endpoint, bool) { return c.endpoint, true })
			if got.Severity != c.want {
				t.Errorf("%s with %s: severity %s, want %s", c.name, address, got.Severity, c.want)
			}
		}
	}
}

// A tenant can add labels to a running pod. So the agent reports too many labels as a fault of that workload, not as a
// problem of the cluster.
func TestTooManyLabelsAreNoProblemOfTheCluster(t *testing.T) {
	p := model.Problem{Field: resolve.LabelsField, Is: model.ErrInvalid}
	got := findingOf(p, func(model.EndpointKey) (resolve.Endpoint, bool) {
		return resolve.Endpoint{Attachment: "id", Kept: true}, true
	})
	if got.Severity != finding.Workload {
		t.Errorf("severity %s, want %s", got.Severity, finding.Workload)
	}
}
