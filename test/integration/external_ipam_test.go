// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"errors"
	"net/netip"
	"testing"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/ipam"
)

// outsideHostsKeepTheirAddresses tests address allocation in a network with an external port. The allocator must not
// give an endpoint an address that a physical host might use.
func (r *rig) outsideHostsKeepTheirAddresses(t *testing.T) {
	net := network(unique("net"), 5001, "10.0.0.0/24", "fd00::/64")
	net.Spec.External = &v1alpha1.ExternalPort{Device: "eth1"}
	net.Spec.Allocation = &v1alpha1.Allocation{Ranges: []v1alpha1.Prefix{"10.0.0.128/30"}, Exclude: []v1alpha1.Prefix{"10.0.0.128/31"}}
	testkit.Must(t, create(r.c, net))
	a := r.allocator(t, "node-a")
	ip := netip.MustParseAddr
	for address, refusal := range map[string]string{
		"10.0.0.1": "spec.allocation.ranges", "fd00::1": "spec.allocation.ranges", "10.0.0.128": "not excluded",
	} {
		wanted := []netip.Addr{ip(address)}
		_, err := a.Allocate(ctx(), net.Name, named("thief"), "", wanted)
		wantErr(t, err, refusal)
		_, err = a.Reserve(ctx(), net.Name, named("thief"), wanted)
		wantErr(t, err, refusal)
		wantErr(t, a.ReserveVirtual(ctx(), net.Name, named("thief"), wanted), refusal)
	}

	_, err := a.Allocate(ctx(), net.Name, named("asks"), "", []netip.Addr{ip("10.0.0.130")})
	testkit.Must(t, err)
	if got, err := a.Allocate(ctx(), net.Name, named("any"), "", nil); err != nil || len(got) != 1 || got[0].Addr() != ip("10.0.0.131") {
		t.Errorf("allocated %v, %v, want the last free address of the range", got, err)
	}
	if got, err := a.Allocate(ctx(), net.Name, named("late"), "", nil); !errors.Is(err, ipam.ErrFull) {
		t.Errorf("allocated %v, %v, although the range is full", got, err)
	}

	// An endpoint keeps an address that it got before the Network had an external port.
	older := endpoint(unique("older"), net.Name, "node-z", "02:00:00:00:00:0a", "10.0.0.7")
	testkit.Must(t, create(r.c, older))
	_, err = a.Reserve(ctx(), net.Name, named(older.Name), []netip.Addr{ip("10.0.0.7")})
	testkit.Must(t, err)
}
