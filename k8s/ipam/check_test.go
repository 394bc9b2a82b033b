// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
)

// TestFindings checks which problems of an address the checker reports, and that it accepts correct addresses.
func TestFindings(t *testing.T) {
	now := time.Now()
	endpoint := func(name, uid string, addresses ...v1alpha1.IPAddress) *v1alpha1.NetworkEndpoint {
		return &v1alpha1.NetworkEndpoint{Namespace: "default", Name: name, UID: types.UID(uid),
			Spec: v1alpha1.NetworkEndpointSpec{Network: "red", Addresses: addresses}}
	}
	neighbor := func(ip v1alpha1.IPAddress, name, uid, mac string, age time.Duration) *v1alpha1.Neighbor {
		return &v1alpha1.Neighbor{Name: "red." + string(ip), CreationTimestamp: metav1.NewTime(now.Add(-age)),
			Spec: v1alpha1.NeighborSpec{Network: "red", IP: ip, Source: v1alpha1.SourceStatic},
			Status: &v1alpha1.NeighborStatus{MAC: v1alpha1.MACAddress(mac), ManagingNode: "n",
				Endpoint: &v1alpha1.EndpointReference{Namespace: "default", Name: name, UID: uid}}}
	}
	learned := neighbor("10.0.0.200", "gone", "u", "02:00:00:00:00:01", 0)
	learned.Spec.Source = v1alpha1.SourceLearned
	going := endpoint("a", "u", "10.0.0.200")
	going.DeletionTimestamp = &metav1.Time{Time: now}
	type endpoints = []*v1alpha1.NetworkEndpoint
	for name, c := range map[string]struct {
		endpoints endpoints
		neighbor  *v1alpha1.Neighbor
		want      string // the start of the finding's Outcome and Problem texts; "" if no finding is expected
	}{
		"in use":                                {endpoints{endpoint("a", "u", "10.0.0.200")}, neighbor("10.0.0.200", "a", "u", "02:00:00:00:00:01", time.Hour), ""},
		"endpoint is gone":                      {nil, neighbor("10.0.0.200", "a", "u", "02:00:00:00:00:01", 0), "fail leaked: the endpoint is gone"},
		"endpoint was recreated":                {endpoints{endpoint("a", "v", "10.0.0.200")}, neighbor("10.0.0.200", "a", "u", "02:00:00:00:00:01", 0), "fail leaked: the endpoint is gone"},
		"endpoint changed":                      {endpoints{endpoint("a", "u", "10.0.0.201")}, neighbor("10.0.0.200", "a", "u", "02:00:00:00:00:01", 0), "fail leaked: the endpoint no longer has"},
		"endpoint is being deleted":             {endpoints{going}, neighbor("10.0.0.200", "a", "u", "02:00:00:00:00:01", 0), ""},
		"just reserved":                         {nil, neighbor("10.0.0.200", "a", "", "", time.Minute), ""},
		"reserved long ago":                     {nil, neighbor("10.0.0.200", "a", "", "", time.Hour), "fail leaked: reserved"},
		"learned":                               {nil, learned, ""},
		"two endpoints":                         {endpoints{endpoint("a", "u", "10.0.0.200"), endpoint("b", "v", "10.0.0.200")}, nil, "fail also an address of endpoint default/a"},
		"one of two endpoints is being deleted": {endpoints{going, endpoint("b", "v", "10.0.0.200")}, nil, ""},
		"outside the prefixes":                  {endpoints{endpoint("a", "u", "192.0.2.1")}, nil, "fail outside the prefixes"},
		"link-local":                            {endpoints{endpoint("a", "u", "fe80::1")}, nil, ""},
		"asked for outside the range":           {endpoints{endpoint("a", "u", "10.0.0.5")}, neighbor("10.0.0.5", "a", "u", "02:00:00:00:00:01", 0), "warn outside the ranges"},
	} {
		t.Run(name, func(t *testing.T) {
			p := poolOf(t, networkOf([]v1alpha1.Prefix{"10.0.0.0/24"}, []v1alpha1.Prefix{"10.0.0.128/25"}, nil))
			k := &checker{now: now, networks: map[string]*checkedNetwork{"red": {Pool: p, ranges: true}}, endpoints: map[string]*v1alpha1.NetworkEndpoint{}, firstUser: map[string]string{}}
			for _, e := range c.endpoints {
				k.endpoint(e)
			}
			if c.neighbor != nil {
				k.neighbor(c.neighbor)
			}
			got := ""
			for _, f := range k.report().Findings {
				got += f.Outcome + " " + f.Cause
				if f.Remedy == "" || f.Endpoint == "" || f.Address == "" || f.Network != "red" {
					t.Errorf("the finding has an empty or wrong field: %+v", f)
				}
			}
			if (got == "") != (c.want == "") || !strings.HasPrefix(got, c.want) {
				t.Errorf("found %q, want %q", got, c.want)
			}
		})
	}
}

func TestEndpointGetsNoAddressOfAnotherNetwork(t *testing.T) {
	withAllocator(t, func(t *testing.T, server *apisim.Server, a *Allocator) {
		server.Put(endpointWith("shop/web", ""))
		if got, err := a.Allocate(t.Context(), "blue", named("shop/web"), "", nil); err == nil {
			t.Errorf("an endpoint of red got %v in blue", got)
		}
	})
}

func TestOnlyUsersOfOneReservationMayShareAnAddress(t *testing.T) {
	for other, want := range map[*v1alpha1.NetworkEndpoint]int{
		endpointWith("shop/target", "vm.web.red", onlyAddress): 0,
		endpointWith("bank/source", "vm.web.red", onlyAddress): 1,
		endpointWith("shop/db", "vm.db.red", onlyAddress):      1,
	} {
		withAllocator(t, func(t *testing.T, server *apisim.Server, a *Allocator) {
			server.Put(endpointWith("shop/source", "vm.web.red", onlyAddress), other)
			report, err := Check(t.Context(), a.api, time.Second)
			testkit.Must(t, err)
			if report.Failed() != want {
				t.Errorf("with %s/%s: got %v, want %d failures", other.Namespace, other.Name, report.Findings, want)
			}
		})
	}
}
