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
			{"endpoint written by hand", resolve.Endpoint{}, finding.Problem},
		} {
			p := resolve.AddressProblem(model.Ref{}, "", netip.MustParseAddr(address), n)
			got := findingOf(*p, func(model.EndpointKey) (resolve.Endpoint, bool) { return c.endpoint, true }, false)
			if got.Severity != c.want {
				t.Errorf("%s with %s: severity %s, want %s", c.name, address, got.Severity, c.want)
			}
		}
	}
}

func TestMistakesOfATenantAreNoProblemsOfTheCluster(t *testing.T) {
	running := resolve.Endpoint{Attachment: "id", Kept: true}
	for name, c := range map[string]struct {
		kind, field string
		is          error
		endpoint    resolve.Endpoint
		want        finding.Severity
	}{
		"a pod has too many labels":          {"NetworkEndpoint", resolve.LabelsField, model.ErrInvalid, running, finding.Workload},
		"its namespace has lost a label":     {"NetworkEndpoint", "", model.ErrNotSelected, running, finding.Workload},
		"its Network was removed":            {"NetworkEndpoint", "", model.ErrUnknown, running, finding.Workload},
		"its prefix was removed":             {"NetworkEndpoint", "", model.ErrOutside, running, finding.Workload},
		"its endpoint was made invalid":      {"NetworkEndpoint", "", model.ErrInvalid, running, finding.Problem},
		"its address was taken":              {"NetworkEndpoint", "", model.ErrDuplicate, running, finding.Problem},
		"an endpoint was written by hand":    {kind: "NetworkEndpoint", is: model.ErrUnknown, want: finding.Problem},
		"a policy is invalid":                {kind: model.KindPolicy, is: model.ErrInvalid, want: finding.Workload},
		"a Network is invalid":               {kind: "Network", is: model.ErrInvalid, want: finding.Problem},
		"a Network has the nodes' addresses": {kind: "Network", is: model.ErrOverlap, want: finding.Workload},
		"two Networks have one ID":           {kind: "Network", is: model.ErrDuplicate, want: finding.Problem},
		"an SRv6Node is invalid":             {kind: "SRv6Node", is: model.ErrInvalid, want: finding.Problem},
	} {
		p := model.Problem{Object: model.Ref{Kind: c.kind}, Field: c.field, Is: c.is}
		got := findingOf(p, func(model.EndpointKey) (resolve.Endpoint, bool) { return c.endpoint, true }, false)
		if got.Severity != c.want {
			t.Errorf("%s: severity %s, want %s", name, got.Severity, c.want)
		}
	}
}

// A tenant can narrow a prefix so that a router has its broadcast address.
func TestInvalidEndpointOfARouterOfNATIsNoProblemOfTheCluster(t *testing.T) {
	p := model.Problem{Object: model.Ref{Kind: "NetworkEndpoint", Namespace: "picot-nat"}, Is: model.ErrInvalid}
	running := func(model.EndpointKey) (resolve.Endpoint, bool) {
		return resolve.Endpoint{Attachment: "id", Kept: true}, true
	}
	for nat, want := range map[bool]finding.Severity{true: finding.Workload, false: finding.Problem} {
		if got := findingOf(p, running, nat).Severity; got != want {
			t.Errorf("nat is %t: got the severity %s, want %s", nat, got, want)
		}
	}
}
