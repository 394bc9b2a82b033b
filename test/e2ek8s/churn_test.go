// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

const (
	churnRate  = 50 // the number of create and delete requests that the test starts per second
	settleWait = 4 * time.Minute
)

// manyEndpoint returns endpoint number i. The endpoints alternate between the two nodes. Each has an IPv4 and an IPv6
// address, and refers to a device that does not exist.
func manyEndpoint(i int) *v1alpha1.NetworkEndpoint {
	host := i + 1 // skip host number 0, which is the network's own address
	return &v1alpha1.NetworkEndpoint{
		APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindNetworkEndpoint,
		Name: fmt.Sprintf("many-%d", i),
		Spec: v1alpha1.NetworkEndpointSpec{
			Network: "red", NodeName: fmt.Sprintf("node%d", 1+i%2),
			MAC:       v1alpha1.MACAddress(fmt.Sprintf("02:00:00:01:%02x:%02x", i>>8, i&255)),
			Addresses: []v1alpha1.IPAddress{v1alpha1.IPAddress(fmt.Sprintf("10.1.%d.%d", host>>8, host&255)), v1alpha1.IPAddress(fmt.Sprintf("fd00:11::1:%x", i))},
			Interface: fmt.Sprintf("x-%d", i),
		},
	}
}

// After many endpoints are created and deleted, the bindings match the endpoints, both nodes' tables match the
// bindings, and no write was repeated. The test starts with 100 endpoints and changes them for four seconds (1000
// endpoints and one minute in a long run).
func TestChurn(t *testing.T) {
	t.Parallel()
	many := testkit.Size(100, 1000)
	churnOps := churnRate * testkit.Size(4, 60)
	c := kubelab.New(t)
	testkit.Must(t, c.AddNetwork("red", 100, []string{"10.1.0.0/16", "fd00:11::/64"}, ""))
	c.StartAgents(0)
	resource := client.Resource{Name: v1alpha1.ResourceNetworkEndpoints, Namespace: lab.EndpointNamespace}
	create := func(i int) error { return c.API.Create(testkit.Context(t), resource, manyEndpoint(i)) }
	began := time.Now()
	var group sync.WaitGroup
	errs := make(chan error, many)
	for w := range 4 {
		group.Go(func() {
			for i := w; i < many; i += 4 {
				if err := create(i); err != nil {
					errs <- err
					return
				}
			}
		})
	}
	group.Wait()
	select {
	case err := <-errs:
		t.Fatal(err)
	default:
	}
	t.Logf("%d endpoints created in %v", many, time.Since(began).Round(time.Second))
	wantImplied(c)
	t.Logf("all endpoints have their bindings after %v", time.Since(began).Round(time.Second))

	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	live := make([]int, many)
	next := many
	deleted := 0
	for i := range live {
		live[i] = i
	}
	began = time.Now()
	tick := time.NewTicker(time.Second / churnRate)
	defer tick.Stop()
	var mu sync.Mutex // guards live, the endpoints that may be deleted
	errs = make(chan error, churnOps)
	inFlight := make(chan struct{}, 16) // without a limit, etcd times out on a slow machine
	for op := range churnOps {
		<-tick.C
		inFlight <- struct{}{}
		if op%2 == 0 {
			i := next
			next++
			group.Go(func() {
				errs <- create(i)
				<-inFlight
				mu.Lock()
				defer mu.Unlock()
				live = append(live, i)
			})
			continue
		}
		mu.Lock()
		at := r.IntN(len(live))
		i := live[at]
		live = slices.Delete(live, at, at+1)
		mu.Unlock()
		deleted++
		group.Go(func() {
			errs <- c.API.Delete(testkit.Context(t), resource, fmt.Sprintf("many-%d", i), "", "")
			<-inFlight
		})
	}
	group.Wait()
	t.Logf("%d creates and deletes in %v", churnOps, time.Since(began).Round(time.Second))
	for range churnOps {
		testkit.Must(t, <-errs)
	}
	ended := time.Now()
	c.Eventually("the deleted endpoints to disappear", func() error {
		endpoints, _, _ := c.Lists()
		if len(endpoints) != len(live) {
			return fmt.Errorf("%d endpoints, want %d", len(endpoints), len(live))
		}
		return nil
	})
	wantImplied(c)
	t.Logf("converged %v after the last request", time.Since(ended).Round(10*time.Millisecond))
	for _, n := range c.Nodes() {
		var got kubelab.Tables
		c.Eventually("the tables of "+n.Name, func() (err error) {
			got, err = c.Tables(n)
			if err != nil {
				return err
			}
			want := expectedTables(c, n.Name)
			if err := differ(got.FDB, want.FDB); err != nil {
				return fmt.Errorf("FDB: %w", err)
			}
			if err := differ(got.Neighbors, want.Neighbors); err != nil {
				return fmt.Errorf("neighbours: %w", err)
			}
			return nil
		})
		t.Logf("%s: %d FDB entries, %d neighbours", n.Name, len(got.FDB), len(got.Neighbors))
	}
	total := countWrites(apiWrites(c), "")
	t.Logf("writes: %v", total)
	// An endpoint may be deleted before it gets its status or its bindings. The following limits apply to such
	// endpoints too.
	if n := total["create fdbentries"]; n != total["delete fdbentries"]+len(live) || n > next {
		t.Errorf("%d FDB entries were created for %d endpoints and %d were deleted, but %d endpoints remain", n, next, total["delete fdbentries"], len(live))
	}
	if n := total["create neighbors"]; n != total["delete neighbors"]+2*len(live) || n > 2*next {
		t.Errorf("%d neighbours were created for %d endpoints and %d were deleted, but %d endpoints remain", n, next, total["delete neighbors"], len(live))
	}
	if n := total["patch networkendpoints"]; n > next+deleted {
		t.Errorf("%d writes of finalizers for %d endpoints and %d deletes, want at most one for each", n, next, deleted)
	}
	if n := total["patch networkendpoints/status"]; n > next {
		t.Errorf("%d writes of status for %d endpoints, want at most one for each", n, next)
	}
}

// expectedTables returns the tables that a node must have, derived only from the objects in the API server. The FDB has only
// remote entries, because the devices of the local endpoints do not exist.
func expectedTables(c *kubelab.Cluster, node string) kubelab.Tables {
	c.T.Helper()
	_, fdb, neighbors := c.Lists()
	var out kubelab.Tables
	for _, f := range fdb {
		s := f.Status
		if s == nil || s.ManagingNode == "" {
			continue
		}
		mac, err := net.ParseMAC(string(f.Spec.MAC))
		testkit.Must(c.T, err)
		endpoint := s.Endpoint.Namespace + "/" + s.Endpoint.Name
		if s.ManagingNode != node {
			out.FDB = append(out.FDB, status.FDBEntry{Network: string(f.Spec.Network), MAC: mac.String(), Kind: "remote",
				Where: s.ManagingNode, Segment: uint32(s.Segment), Static: f.Spec.Source == "static", Endpoint: endpoint})
		}
		// In a network with IPv6, the agent adds the EUI-64 link-local address of each static MAC.
		eui := netip.AddrFrom16([16]byte{0xfe, 0x80, 8: mac[0] ^ 2, mac[1], mac[2], 0xff, 0xfe, mac[3], mac[4], mac[5]})
		out.Neighbors = append(out.Neighbors, status.Neighbor{Network: string(f.Spec.Network), IP: eui.String(), MAC: mac.String(), Static: true,
			Endpoint: endpoint, Node: s.ManagingNode})
	}
	for _, n := range neighbors {
		if s := n.Status; s != nil && s.ManagingNode != "" {
			out.Neighbors = append(out.Neighbors, status.Neighbor{Network: string(n.Spec.Network), IP: string(n.Spec.IP), MAC: string(s.MAC), Static: n.Spec.Source == "static",
				Endpoint: s.Endpoint.Namespace + "/" + s.Endpoint.Name, Node: s.ManagingNode})
		}
	}
	slices.SortFunc(out.FDB, func(a, b status.FDBEntry) int { return cmp.Compare(a.MAC, b.MAC) })
	slices.SortFunc(out.Neighbors, func(a, b status.Neighbor) int { return cmp.Compare(a.IP, b.IP) })
	return out
}
