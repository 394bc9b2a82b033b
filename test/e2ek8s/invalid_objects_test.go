// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// When the CRDs' validation is removed, the agents reject invalid objects and report the reason. Valid endpoints keep
// working.
func TestBadObjectsPastTheServer(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	pods := fourPods(c)
	for _, p := range pods {
		c.WantReady(p)
	}
	c.Server.Bypass(t)
	endpoint := func(name, mac string, ips ...v1alpha1.IPAddress) error {
		return c.API.Create(testkit.Context(t), client.Resource{Name: v1alpha1.ResourceNetworkEndpoints, Namespace: lab.EndpointNamespace},
			&v1alpha1.NetworkEndpoint{APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindNetworkEndpoint,
				Name: name,
				Spec: v1alpha1.NetworkEndpointSpec{Network: "red", NodeName: "node1", MAC: v1alpha1.MACAddress(mac), Addresses: ips, Interface: "x-" + name}})
	}
	network := func(name string, id int32, prefix string) error {
		return c.API.Create(testkit.Context(t), client.Resource{Name: v1alpha1.ResourceNetworks},
			&v1alpha1.Network{APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindNetwork,
				Name: name, Spec: v1alpha1.NetworkSpec{NamespaceSelector: &v1alpha1.LabelSelector{}, ID: id, Prefixes: []v1alpha1.Prefix{v1alpha1.Prefix(prefix)}}})
	}
	// The API server needs a moment to apply the new schema.
	c.Eventually("the validation to be gone", func() error { return endpoint("text", "02-zz") })
	bad := map[string]string{"text": "mac", "upper": "mac", "group": "mac", "mapped": "addresses", "zone": "addresses"}
	testkit.Must(t, endpoint("upper", "02:00:00:00:00:AB"))
	testkit.Must(t, endpoint("group", "ff:ff:ff:ff:ff:ff"))
	testkit.Must(t, endpoint("mapped", "02:00:00:00:01:01", "::ffff:10.0.0.9"))
	testkit.Must(t, endpoint("zone", "02:00:00:00:01:02", "fe80::1%eth0"))
	c.Eventually("the API server to accept an invalid Network", func() error { return network("hostbits", 7, "10.7.0.1/24") })
	testkit.Must(t, network("big", 1<<24, "10.8.0.0/24"))
	fdb := &v1alpha1.FDBEntry{ObjectMeta: kubelab.RedObjectMeta("red.nonsense"), APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindFDBEntry,
		Spec: v1alpha1.FDBEntrySpec{Network: "red", MAC: "nonsense", Source: "guessed"}, Status: &v1alpha1.FDBEntryStatus{ManagingNode: "node2"}}
	c.Eventually("the API server to accept an invalid FDBEntry", func() error {
		return c.API.Create(testkit.Context(t), client.Resource{Name: v1alpha1.ResourceFDBEntries}, fdb)
	})
	neighbor := &v1alpha1.Neighbor{ObjectMeta: kubelab.RedObjectMeta("red.mapped"), APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindNeighbor,
		Spec:   v1alpha1.NeighborSpec{Network: "red", IP: "::ffff:10.0.0.12", Source: "static"},
		Status: &v1alpha1.NeighborStatus{ManagingNode: "node2", MAC: "02:00:00:00:00:0C"}}
	c.Eventually("the API server to accept an invalid Neighbor", func() error {
		return c.API.Create(testkit.Context(t), client.Resource{Name: v1alpha1.ResourceNeighbors}, neighbor)
	})
	for name, field := range bad {
		c.Eventually("endpoint "+name+" to be refused", func() error {
			e, err := c.Endpoint(name)
			if err != nil {
				return err
			}
			ready := meta.FindStatusCondition(e.Status.Conditions, "Ready")
			if ready == nil || ready.Status != "False" || !strings.Contains(ready.Message, field) {
				return fmt.Errorf("conditions %+v", e.Status.Conditions)
			}
			return nil
		})
	}
	_, err := c.N2.WaitStatus(testkit.Context(t), func(s status.Status) error {
		all := strings.Join(s.Findings.Only(finding.Problem).Strings(), "\n")
		for _, want := range []string{"Network hostbits", "Network big", "FDBEntry red.nonsense", "Neighbor red.mapped"} {
			if !strings.Contains(all, want) {
				return fmt.Errorf("no problem mentions %s: %q", want, all)
			}
		}
		return nil
	})
	testkit.Must(t, err)
	// The node that manages the invalid FDBEntry and the invalid Neighbor writes the error to their Ready conditions.
	c.Eventually("the invalid bindings to have the error in their conditions", func() error {
		var f v1alpha1.FDBEntry
		var n v1alpha1.Neighbor
		err := errors.Join(c.API.Get(testkit.Context(t), client.Resource{Name: v1alpha1.ResourceFDBEntries}, fdb.Name, &f),
			c.API.Get(testkit.Context(t), client.Resource{Name: v1alpha1.ResourceNeighbors}, neighbor.Name, &n))
		if err != nil {
			return err
		}
		x := meta.FindStatusCondition(f.Status.Conditions, "Ready")
		y := meta.FindStatusCondition(n.Status.Conditions, "Ready")
		if x == nil || y == nil || !strings.Contains(x.Message, "not a MAC") || !strings.Contains(y.Message, "IPv4-mapped") {
			return fmt.Errorf("conditions %+v and %+v", f.Status.Conditions, n.Status.Conditions)
		}
		return nil
	})
	// If an error in a Network affects all nodes, the controller reports it.
	testkit.Must(t, network("twin", 100, "10.9.0.0/24"))
	for name, kind := range map[string]string{"hostbits": "Ready=False Invalid", "big": "Ready=False Invalid", "twin": "Ready=False DuplicateID", "red": "Ready=True Valid"} {
		c.Eventually("Network "+name+" to have "+kind, func() error {
			var n v1alpha1.Network
			if err := c.API.Get(testkit.Context(t), client.Resource{Name: v1alpha1.ResourceNetworks}, name, &n); err != nil {
				return err
			}
			for _, x := range n.Status.Conditions {
				if x.Type+"="+string(x.Status)+" "+x.Reason == kind && x.Message != "" && x.ObservedGeneration == n.Generation {
					return nil
				}
			}
			return fmt.Errorf("conditions %+v", n.Status.Conditions)
		})
	}
	c.Reaches(pods[0], pods[2])
	c.Reaches(pods[3], pods[1])
	for _, n := range c.Nodes() {
		got, err := c.Tables(n)
		testkit.Must(t, err)
		if !n.Running() || len(got.FDB) != 4 || strings.Contains(n.Log(), "panic") {
			t.Errorf("%s has the FDB %+v, want 4 entries and a running agent that logged no panic", n.Name, got.FDB)
		}
	}
}
