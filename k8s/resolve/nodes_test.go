// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"net/netip"
	"testing"

	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/k8s/api/v1alpha1"
)

func TestAcceptedLocatorWinsAgainstANodeOfTheSameSecond(t *testing.T) {
	const contested, former = "2001:db8:0:1::/64", "2001:db8:0:2::/64"
	node := func(name, spec, status string) *v1alpha1.SRv6Node {
		o := &v1alpha1.SRv6Node{Name: name, UID: types.UID(name)}
		o.Spec.Locator = spec
		o.Status.Locator = status
		return o
	}
	// By its UID, the rival counts as the older one.
	rival := node("a", contested, "")
	winner := node("b", contested, contested)
	for name, history := range map[string][]*v1alpha1.SRv6Node{
		"the rival comes second":      {winner, rival},
		"the rival comes first":       {rival, winner},
		"the acceptance comes last":   {node("b", contested, ""), rival, winner},
		"the winner had another one":  {node("b", former, former), rival, winner},
		"the winner's spec is broken": {winner, rival, node("b", "invalid", contested)},
	} {
		t.Run(name, func(t *testing.T) {
			check := func(when string, s *snapshot) {
				nodes := s.State().Nodes
				if len(nodes) != 1 || nodes["b"].Locator != netip.MustParsePrefix(contested) {
					t.Errorf("%s: got the nodes %v, want only b with %s", when, nodes, contested)
				}
			}
			running := newSnapshot("n1")
			for i, o := range history {
				// A checkpoint does not tell which locator was accepted, and may hold the rival.
				restarted := newSnapshot("n1")
				restarted.Remember(running.State())
				running.SetNode(o.Name, o)
				if i == len(history)-1 {
					restarted.SetNode(o.Name, o)
					restarted.SetNode(rival.Name, rival)
					if o == rival {
						restarted.SetNode(winner.Name, winner)
					}
					check("after a restart", restarted)
				}
			}
			check("without a restart", running)
		})
	}
}
