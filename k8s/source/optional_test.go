// SPDX-License-Identifier: Apache-2.0

package source

import (
	"sync"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/client"
)

const resourceCRDs = "customresourcedefinitions"

// runWithFaults runs a Source until the test ends.
func runWithFaults(t *testing.T, server *apisim.Server, faults apisim.Faults) (*Source, *apisim.Link) {
	link := server.Link()
	link.Set(faults)
	api, err := client.New(link.Config())
	testkit.Must(t, err)
	s := New(Options{Client: api, Node: "n1"})
	var group sync.WaitGroup
	t.Cleanup(group.Wait)
	group.Go(func() { s.Run(t.Context()) })
	return s, link
}

func TestLateCRDIsFoundAlthoughWatchesFail(t *testing.T) {
	for name, faults := range map[string]apisim.Faults{
		"old etcd":               {OldEtcd: true},
		"no watch of CRDs works": {BrokenWatches: resourceCRDs},
	} {
		t.Run(name, func(t *testing.T) {
			apisim.Test(t, func(t *testing.T) {
				server := apisim.New()
				s, link := runWithFaults(t, server, faults)
				time.Sleep(time.Minute)
				if got := s.WatchFindings(true); faults.OldEtcd && len(got) > 0 {
					t.Errorf("got the findings %q, want none", got)
				}
				server.Put(&metav1.PartialObjectMetadata{Name: client.FullName(client.ResourcePolicies)})
				time.Sleep(20 * time.Second)
				if link.TakeCosts()[apisim.Cause{Verb: "get", Resource: client.ResourcePolicies}].Requests == 0 {
					t.Error("the Source has not asked for the policies")
				}
			})
		})
	}
}

func TestWatchesThatEndWithAnErrorAreOneLastingFault(t *testing.T) {
	for _, resource := range []string{resourceCRDs, v1alpha1.ResourceNetworks, v1alpha1.ResourceNeighbors} {
		t.Run(resource, func(t *testing.T) {
			apisim.Test(t, func(t *testing.T) {
				server := apisim.New()
				server.Put(network("red", 1, 1), endpoint("pod", "red", 1))
				s, link := runWithFaults(t, server, apisim.Faults{BrokenWatches: resource})
				time.Sleep(WatchFailureTimeout)
				link.TakeCosts()
				time.Sleep(time.Minute)
				if got := s.WatchFindings(true); len(got) != 1 || got.Ready() {
					t.Errorf("got the findings %q, want one that makes the agent unready", got)
				}
				if n := link.TakeCosts()[apisim.Cause{Verb: "watch", Resource: resource}].Requests; n > 52 {
					t.Errorf("%d watches in a minute, want at most four every 5 s", n)
				}
				link.Set(apisim.Faults{})
				time.Sleep(30 * time.Second)
				if got := s.WatchFindings(true); len(got) > 0 {
					t.Errorf("after the fault: got the findings %q, want none", got)
				}
			})
		})
	}
}
