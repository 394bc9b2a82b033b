// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
)

// Unclaimed is how long an address stays reserved for an endpoint that has not been created. After that time
// the controller deletes the reservation. It is twice the time that an agent may take to attach a pod.
const Unclaimed = time.Minute

// These are the values of Finding.Outcome.
const (
	Fail = "fail"
	Warn = "warn"
)

// Finding describes a problem with one address.
type Finding struct {
	Outcome string
	Network string
	Address string
	// Endpoint names the endpoint that has the address, as "namespace/name".
	Endpoint string
	model.Fault
}

// Report is the result of [Check].
type Report struct {
	Findings []Finding
	Usage    []Usage
}

// Failed returns the number of findings that are failures.
func (r *Report) Failed() (n int) {
	for _, f := range r.Findings {
		if f.Outcome == Fail {
			n++
		}
	}
	return n
}

// Check compares the Neighbors of all networks with the addresses of the endpoints. Objects that change
// during the check can cause false findings. So if Check finds problems, it sleeps for the given duration and
// checks again. It returns only the problems that it found both times. Only tests call it.
func Check(ctx context.Context, api *client.Client, wait time.Duration) (*Report, error) {
	first, err := inspect(ctx, api)
	if err != nil || len(first.Findings) == 0 {
		return first, err
	}
	if !retry.Sleep(ctx, wait) {
		return nil, ctx.Err()
	}
	again, err := inspect(ctx, api)
	if err != nil {
		return nil, err
	}
	again.Findings = slices.DeleteFunc(again.Findings, func(f Finding) bool { return !slices.Contains(first.Findings, f) })
	return again, nil
}

func inspect(ctx context.Context, api *client.Client) (*Report, error) {
	c := &checker{now: time.Now(), networks: map[string]*checkedNetwork{}, endpoints: map[string]*v1alpha1.NetworkEndpoint{}, firstUser: map[string]string{}}
	networks, err := api.Networks().List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list Networks: %w", err)
	}
	for i := range networks.Items {
		n := &networks.Items[i]
		valid, err := validate(n)
		if err != nil {
			return nil, fmt.Errorf("network %s: %w", n.Name, err)
		}
		c.networks[n.Name] = &checkedNetwork{Pool: PoolOf(valid), ranges: n.Spec.Allocation != nil}
	}
	err = client.Each(ctx, api.Endpoints(""), metav1.ListOptions{Limit: pageSize}, func(e *v1alpha1.NetworkEndpoint) error {
		c.endpoint(e)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list NetworkEndpoints: %w", err)
	}
	err = eachNeighbor(ctx, api, "", func(n *v1alpha1.Neighbor) error {
		c.neighbor(n)
		return nil
	})
	return c.report(), err
}

// checker collects the problems that one comparison of endpoints and Neighbors finds. The caller must pass it
// all endpoints before any Neighbor.
type checker struct {
	now       time.Time
	networks  map[string]*checkedNetwork
	endpoints map[string]*v1alpha1.NetworkEndpoint
	// firstUser maps the Neighbor name of each address to the first endpoint that was found with that address.
	// It is used to detect duplicate addresses.
	firstUser map[string]string
	findings  []Finding
}

// checkedNetwork is a network's pool and the addresses of its static Neighbors.
type checkedNetwork struct {
	*Pool
	ranges bool // ranges is true if the Network restricts the allocatable addresses with spec.allocation.
	static []netip.Addr
}

func (c *checker) find(outcome, network, ip, endpoint, cause, remedy string) {
	c.findings = append(c.findings, Finding{outcome, network, ip, endpoint, model.Fault{Cause: cause, Remedy: remedy}})
}

// endpoint checks that an endpoint's addresses are inside its network and unique. It skips an endpoint that
// is being deleted, and a reservation, which has the same addresses as the endpoint that uses it.
func (c *checker) endpoint(e *v1alpha1.NetworkEndpoint) {
	name, network := e.Namespace+"/"+e.Name, string(e.Spec.Network)
	c.endpoints[name] = e
	n := c.networks[network]
	if e.DeletionTimestamp != nil || n == nil || e.Spec.ReservedFor != "" {
		return
	}
	for _, s := range e.Spec.Addresses {
		ip, err := netip.ParseAddr(string(s))
		if err != nil {
			continue
		}
		if _, in := n.prefix(ip); !in && !ip.IsLinkLocalUnicast() {
			c.find(Fail, network, ip.String(), name, "outside the prefixes of the network", "give the endpoint another address, or add a prefix to the network")
			continue
		}
		key := model.NeighborName(network, ip)
		if other, twice := c.firstUser[key]; twice && !sameWorkload(e, c.endpoints[other]) {
			c.find(Fail, network, ip.String(), name, "also an address of endpoint "+other, "give one of them another address")
			continue
		}
		c.firstUser[key] = name
	}
}

// neighbor checks one Neighbor. If the Neighbor is static and names an endpoint, that endpoint
// must still have the Neighbor's IP address.
func (c *checker) neighbor(o *v1alpha1.Neighbor) {
	network := string(o.Spec.Network)
	n := c.networks[network]
	ip, err := netip.ParseAddr(string(o.Spec.IP))
	if n == nil || err != nil {
		// Skip a Neighbor whose Network is deleted, because Kubernetes' garbage collector will delete the
		// Neighbor too.
		return
	}
	if o.Spec.Source == v1alpha1.SourceStatic {
		n.static = append(n.static, ip)
	}
	if o.Spec.Source != v1alpha1.SourceStatic || o.Status == nil || o.Status.Endpoint == nil {
		// Skip a Neighbor that is learned or names no endpoint, because picot did not allocate its address.
		return
	}
	ref := o.Status.Endpoint
	name := ref.Namespace + "/" + ref.Name
	e := c.endpoints[name]
	remedy := "kubectl delete neigh " + o.Name
	switch {
	case Reserved(o) && (e != nil || isVirtual(o) || c.now.Sub(o.CreationTimestamp.Time) < 5*Unclaimed):
		// The reserved address has not leaked if its endpoint exists. A recent reservation is not reported
		// either, because the controller deletes unused reservations only after a delay.
		return
	case Reserved(o):
		c.find(Fail, network, ip.String(), name, "leaked: reserved for an endpoint that was never created", remedy)
	case ref.UID == "":
		// Skip a Neighbor that names its endpoint without a UID, because an operator wrote it, not picot.
		return
	case e == nil || string(e.UID) != ref.UID:
		c.find(Fail, network, ip.String(), name, "leaked: the endpoint is gone", remedy)
	case e.DeletionTimestamp == nil && !hasAddress(e, ip):
		c.find(Fail, network, ip.String(), name, "leaked: the endpoint no longer has the address", remedy)
	case n.ranges && !n.Allocates(ip) && !isVirtual(o):
		c.find(Warn, network, ip.String(), name, "outside the ranges of the network's spec.allocation", "none is needed if the address was asked for; else create the endpoint again")
	}
}

// sameWorkload reports whether two endpoints use one reservation, as both pods of a migrating VM do.
func sameWorkload(a, b *v1alpha1.NetworkEndpoint) bool {
	return a.Spec.Reservation != "" && a.Spec.Reservation == b.Spec.Reservation && a.Namespace == b.Namespace
}

func hasAddress(e *v1alpha1.NetworkEndpoint, ip netip.Addr) bool {
	return slices.ContainsFunc(slices.Concat(e.Spec.Addresses, e.Spec.VirtualAddresses), func(s v1alpha1.IPAddress) bool {
		a, err := netip.ParseAddr(string(s))
		return err == nil && a == ip
	})
}

// report returns the findings in a fixed order.
func (c *checker) report() *Report {
	r := &Report{Findings: c.findings}
	slices.SortFunc(r.Findings, func(a, b Finding) int {
		return strings.Compare(a.Outcome+a.Network+" "+a.Address+" "+a.Endpoint, b.Outcome+b.Network+" "+b.Address+" "+b.Endpoint)
	})
	for _, n := range c.networks {
		r.Usage = append(r.Usage, n.Usage(slices.Values(n.static))...)
	}
	slices.SortFunc(r.Usage, func(a, b Usage) int { return strings.Compare(a.Network+" "+a.Family, b.Network+" "+b.Family) })
	return r
}
