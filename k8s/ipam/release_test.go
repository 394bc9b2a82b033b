// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"net/netip"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/lab/testnet"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/client"
)

// Release lists the reservations, and then deletes them. An endpoint may begin to use one before either request.
func TestReleaseKeepsAReservationThatAnEndpointBeginsToUse(t *testing.T) {
	const requestTime = time.Second
	for usedAfter, want := range map[time.Duration]int{requestTime / 2: 1, requestTime * 3 / 2: 1, time.Hour: 0} {
		apisim.Test(t, func(t *testing.T) {
			api, endpoint := apisim.New(), types.NamespacedName{Namespace: "default", Name: "pod"}
			link := api.Link()
			link.Set(apisim.Faults{Delay: requestTime})
			c, err := client.New(link.Config())
			testnet.Must(t, err)
			r := &request{Allocator: &Allocator{api: c, node: "node"}, pool: &Pool{network: "red"}, endpoint: endpoint}
			api.Put(r.reservation(netip.MustParseAddr("10.0.0.5")))
			defer time.AfterFunc(usedAfter, func() {
				n := apisim.All[*v1alpha1.Neighbor](api)[0].DeepCopy()
				delete(n.Labels, v1alpha1.ReservedLabel)
				n.Status.Endpoint.UID = "uid"
				api.Put(n)
			}).Stop()
			testnet.Must(t, r.Release(t.Context(), "red", endpoint))
			if left := len(apisim.All[*v1alpha1.Neighbor](api)); left != want {
				t.Errorf("the endpoint uses the address after %v: %d Neighbors are left, want %d", usedAfter, left, want)
			}
		})
	}
}
