// SPDX-License-Identifier: Apache-2.0

package source

import (
	"strings"
	"testing"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// The problem that is reported for an endpoint says whether the endpoint's Network is invalid or does not exist. The
// order of the watch events does not matter.
func TestEndpointNamesTheStateOfItsNetwork(t *testing.T) {
	p := newProjection("n1")
	bad := network("red", -1, 1, "10.0.0.0/24")
	e := endpoint("a", "red", 1, "10.0.0.1")
	says := func(what, want string) {
		t.Helper()
		var got string
		for _, x := range p.allProblems()[model.Ref{Kind: v1alpha1.KindNetworkEndpoint, Namespace: "default", Name: "a"}] {
			got += x.Error()
		}
		if (want == "" && got != "") || !strings.Contains(got, want) {
			t.Errorf("%s: %q, want %q", what, got, want)
		}
	}
	put(p, e, false)
	says("no Network", "Network red does not exist")
	put(p, bad, false)
	says("an invalid Network", "Network red was rejected")
	put(p, bad, true)
	says("a deleted Network", "Network red does not exist")
	put(p, network("red", 5, 1, "10.0.0.0/24"), false)
	says("a valid Network", "")
}

// A starting agent may list the endpoints before the Networks. It must not reject the endpoints meanwhile.
func TestEndpointsAreNotRejectedBeforeNetworksAreListed(t *testing.T) {
	s := &Source{p: newProjection("n1")}
	put(s.p, endpoint("a", "red", 1, "10.0.0.1"), false)
	for _, listed := range []bool{false, true} {
		s.gates.Networks = listed
		if got := s.Problems(); (len(got) == 1) != listed {
			t.Errorf("Networks listed: %v, problems: %v", listed, got)
		}
	}
}
