// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// An endpoint without an owner reference is kept while its pod runs. This also holds if the pod's name is so long that
// the endpoint's name contains only the first part of the pod's name.
func TestEndpointWithoutOwnerStaysWhileItsPodRuns(t *testing.T) {
	long := strings.Repeat("a", 252)
	for name, c := range map[string]struct {
		endpointOf, runs string
		want             int
	}{
		"short name":                            {"web", "web", 1},
		"another pod":                           {"web", "db", 0},
		"long name":                             {long + "b", long + "b", 1},
		"another pod with the same long prefix": {long + "b", long + "c", 0},
	} {
		t.Run(name, func(t *testing.T) {
			apisim.Test(t, func(t *testing.T) {
				server := apisim.New()
				server.Put(&corev1.Pod{Namespace: "default", Name: c.runs, Spec: corev1.PodSpec{NodeName: "n1"}},
					&v1alpha1.NetworkEndpoint{
						Namespace: "default", Name: cniapi.EndpointName(c.endpointOf, "net1"), Labels: map[string]string{cniapi.Label: "id"},
						Spec: v1alpha1.NetworkEndpointSpec{Network: "red", NodeName: "n1"},
					})
				_, stop := startReplica(t, server.Link(), testOptions())
				defer stop()
				time.Sleep(time.Minute) // the time is simulated
				if got := len(apisim.All[*v1alpha1.NetworkEndpoint](server)); got != c.want {
					t.Errorf("%d endpoints are left, want %d", got, c.want)
				}
			})
		})
	}
}

func TestOnlyThePodOfItsNamespaceAndNodeKeepsAnEndpoint(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		server := apisim.New()
		server.Put(webEndpoint("running", "a"), webPod("running", "n1"))
		server.Put(webEndpoint("moved", "b"), webPod("moved", "n2"))
		server.Put(webEndpoint("gone", "c"))
		x := idleTerm(t, server)
		c := &cleaner{nodes: x.nodes}
		for _, e := range apisim.All[*v1alpha1.NetworkEndpoint](server) {
			if used, err := c.usedByPod(t.Context(), e); err != nil || used != (e.Namespace == "running") {
				t.Errorf("the endpoint in %s is used: %t, error %v", e.Namespace, used, err)
			}
		}
		testkit.Must(t, x.orphans.check(t.Context()))
		if left := apisim.All[*v1alpha1.NetworkEndpoint](server); len(left) != 1 || left[0].Namespace != "running" {
			t.Errorf("got the endpoints %v, want only that of the running pod", left)
		}
	})
}

func TestOrphanReleasesOnlyItsOwnBindings(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		server := apisim.New()
		orphan := webEndpoint("shop", "orphan")
		server.Put(orphan, neighborOf(orphan), neighborOf(webEndpoint("bank", "other")))
		testkit.Must(t, idleTerm(t, server).orphans.release(t.Context(), orphan))
		if left := apisim.All[*v1alpha1.Neighbor](server); len(left) != 1 || left[0].Name != "other" {
			t.Errorf("got the Neighbors %v, want only that of the other endpoint", left)
		}
	})
}

func TestRestoredBindingStaysOnlyForItsOwnEndpointOrPod(t *testing.T) {
	for name, c := range map[string]struct {
		endpoint *v1alpha1.NetworkEndpoint
		podOn    string
		want     int
	}{
		"its endpoint":                  {webEndpoint("shop", "own"), "n2", 1},
		"its pod":                       {webEndpoint("shop", "later"), "n1", 1},
		"a later pod on another node":   {webEndpoint("shop", "later"), "n2", 0},
		"endpoint of another namespace": {webEndpoint("bank", "other"), "n2", 0},
	} {
		apisim.Test(t, func(t *testing.T) {
			server := apisim.New()
			n := neighborOf(webEndpoint("shop", "own"))
			server.Put(n, c.endpoint, webPod("shop", c.podOn))
			b := summarizeBinding(n)
			testkit.Must(t, idleTerm(t, server).orphans.checkBinding(t.Context(), v1alpha1.ResourceNeighbors, &b, 0))
			if left := len(apisim.All[*v1alpha1.Neighbor](server)); left != c.want {
				t.Errorf("%s: %d Neighbors are left, want %d", name, left, c.want)
			}
		})
	}
}

// The agent of a dead node cannot log that its addresses are released.
func TestControllerLogsTheAddressesThatItReleases(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		server := apisim.New()
		orphan := webEndpoint("shop", "orphan")
		neighbor := neighborOf(orphan)
		neighbor.Spec.IP = "10.0.0.7"
		neighbor.Status.MAC = "02:00:00:00:00:07"
		server.Put(orphan, neighbor)
		var out strings.Builder
		o := idleTerm(t, server).orphans
		o.log = slog.New(slog.NewTextHandler(&out, nil))
		testkit.Must(t, o.release(t.Context(), orphan))
		if want := `msg="address released" address=10.0.0.7 mac=02:00:00:00:00:07 `; strings.Count(out.String(), want) != 1 {
			t.Errorf("got the log %q, want one line with %q", out.String(), want)
		}
	})
}
