// SPDX-License-Identifier: Apache-2.0

package routes_test

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/agent/kernel/routes/routestest"
	"picot.dev/picot/internal/packet"
)

var (
	sid2 = netip.MustParseAddr("2001:db8:0:2:d20::")
	gwA  = netip.MustParseAddr("fd00:a::fe")
	gwB  = netip.MustParseAddr("fd00:b::fe")
)

func neighbor(link int, ip netip.Addr, last byte) routes.Neighbor {
	return routes.Neighbor{Link: link, IP: ip, MAC: packet.MAC{2, 0, 0, 0, 0, last}, Usable: true}
}

func ecmpKernel() *routestest.Kernel {
	k := routestest.New()
	k.SetLink(3, routes.Link{Name: "eth0", MAC: packet.MAC{2, 0, 0, 0, 1, 3}, MTU: 1500})
	k.SetLink(4, routes.Link{Name: "eth1", MAC: packet.MAC{2, 0, 0, 0, 1, 4}, MTU: 9000})
	k.SetHops(sid2, routes.Hop{Link: 4, Gateway: gwB, Weight: 2, MTU: 1400}, routes.Hop{Link: 3, Gateway: gwA, Weight: 1})
	return k
}

func resolve(t *testing.T, r *routes.Resolver, at time.Time, targets ...netip.Addr) map[netip.Addr]routes.Result {
	t.Helper()
	out, err := r.Resolve(at, targets)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func TestResolverNeighborsComeOneByOne(t *testing.T) {
	k := ecmpKernel()
	r := routes.NewResolver(k, owner)
	res := resolve(t, r, now, sid2)[sid2]
	if !errors.Is(res.Err, routes.ErrUnresolved) || res.Missing != 2 {
		t.Fatalf("without neighbours, want ErrUnresolved and 2 missing next hops, got %+v", res)
	}
	if m := k.Mutations(); !slices.Equal(m, []string{"manage {3 fd00:a::fe}", "manage {4 fd00:b::fe}"}) {
		t.Fatalf("the kernel changes are %q, want both gateways managed", m)
	}
	b := neighbor(4, gwB, 0xb)
	b.Managed = true
	b.Protocol = owner.Protocol
	k.SetNeighbor(b)
	res = resolve(t, r, now, sid2)[sid2]
	wantB := routes.NextHop{LinkIndex: 4, Gateway: gwB, DstMAC: b.MAC, SrcMAC: packet.MAC{2, 0, 0, 0, 1, 4}, MTU: 1400, Weight: 2}
	if res.Err != nil || res.Missing != 1 || !slices.Equal(res.NextHops, []routes.NextHop{wantB}) {
		t.Fatalf("with one neighbour, want one next hop and one missing, got %+v", res)
	}
	a := neighbor(3, gwA, 0xa)
	a.Managed = true
	a.Protocol = owner.Protocol
	k.SetNeighbor(a)
	res = resolve(t, r, now, sid2)[sid2]
	wantA := routes.NextHop{LinkIndex: 3, Gateway: gwA, DstMAC: a.MAC, SrcMAC: packet.MAC{2, 0, 0, 0, 1, 3}, MTU: 1500, Weight: 1}
	if res.Missing != 0 || !slices.Equal(res.NextHops, []routes.NextHop{wantA, wantB}) {
		t.Fatalf("with both neighbours, want both next hops, got %+v", res)
	}
	if m := k.Mutations(); len(m) != 0 {
		t.Errorf("the resolver changed the kernel without need: %q", m)
	}
	if !r.Relevant(a.NeighborKey) || r.Relevant(routes.NeighborKey{Link: 3, IP: gwB}) {
		t.Error("Relevant does not know the gateways in use")
	}
	// A new resolver with the same targets changes nothing in the kernel.
	resolve(t, routes.NewResolver(k, owner), now, sid2)
	if m := k.Mutations(); len(m) != 0 {
		t.Errorf("a restart changed the kernel: %q", m)
	}
	// When a neighbour stops answering, the resolver immediately asks the kernel to resolve that neighbour, but asks
	// only once.
	mute := a
	mute.Usable = false
	k.SetNeighbor(mute)
	resolve(t, r, now, sid2)
	if m := k.Mutations(); !slices.Equal(m, []string{"manage {3 fd00:a::fe}"}) {
		t.Errorf("after a next hop stopped answering, got %q, want one new request for it", m)
	}
	resolve(t, r, now, sid2)
	if m := k.Mutations(); len(m) != 0 {
		t.Errorf("the resolver repeated its request: %q", m)
	}
	k.SetNeighbor(a)
	resolve(t, r, now, sid2)
	// When a target is removed, the resolver stops managing that target's neighbour entries.
	resolve(t, r, now)
	if m := k.Mutations(); !slices.Equal(m, []string{"unmanage {3 fd00:a::fe}", "unmanage {4 fd00:b::fe}"}) {
		t.Errorf("after the target was removed, got %q, want both gateways unmanaged", m)
	}
}

// The resolver uses static neighbour entries, and entries that another process manages. It changes neither kind.
func TestResolverLeavesForeignNeighborsAlone(t *testing.T) {
	static, theirs := neighbor(3, gwA, 0xa), neighbor(4, gwB, 0xb)
	static.Fixed = true
	theirs.Managed = true
	theirs.Protocol = 42
	k := ecmpKernel()
	k.SetNeighbor(static)
	k.SetNeighbor(theirs)
	r := routes.NewResolver(k, owner)
	if res := resolve(t, r, now, sid2)[sid2]; len(res.NextHops) != 2 {
		t.Errorf("want two next hops, got %+v", res)
	}
	if _, err := r.Resolve(now, nil); err != nil || len(r.Failures()) > 0 {
		t.Error(err, r.Failures())
	}
	if m := k.Mutations(); len(m) != 0 {
		t.Errorf("the resolver changed foreign entries: %q", m)
	}
	if left, err := owner.Find(k); err != nil || len(left.Neighbors) > 0 {
		t.Errorf("a cleanup would change %+v, %v", left.Neighbors, err)
	}
}

func TestResolverFaults(t *testing.T) {
	k := ecmpKernel()
	lost := netip.MustParseAddr("2001:db8:0:9::")
	r := routes.NewResolver(k, owner)

	k.FailNext(routestest.Neighbors, 1)
	if _, err := r.Resolve(now, []netip.Addr{sid2}); !errors.Is(err, routestest.ErrInjected) {
		t.Fatalf("with an unreadable neighbour table: got %v, want the injected error", err)
	}
	if m := k.Mutations(); len(m) != 0 {
		t.Fatalf("the neighbour table is unreadable, but the resolver changed the kernel: %q", m)
	}

	k.FailNext(routestest.Manage, 1)
	k.SetNeighbor(neighbor(4, gwB, 0xb))
	res := resolve(t, r, now, sid2, lost)
	if len(res[sid2].NextHops) != 1 {
		t.Errorf("one neighbour failing stopped the other: %+v", res[sid2])
	}
	if res[lost].Err == nil || !strings.Contains(res[lost].Err.Error(), "unreachable") {
		t.Errorf("for a target without a route, want unreachable, got %+v", res[lost])
	}
	if f := r.Failures(); len(f) != 1 || f[0].Key.IP != gwA {
		t.Errorf("the failures are %+v, want only the first gateway", f)
	}
	due, ok := r.NextRetry()
	if !ok {
		t.Fatal("no retry is scheduled")
	}
	k.Mutations()
	resolve(t, r, due, sid2)
	if m := k.Mutations(); !slices.Equal(m, []string{"manage {3 fd00:a::fe}"}) {
		t.Errorf("the retry did %q, want the first gateway managed", m)
	}

	k.FailNext(routestest.Link, -1)
	if res := resolve(t, r, due, sid2)[sid2]; !errors.Is(res.Err, routestest.ErrInjected) {
		t.Errorf("with unreadable links, want the injected error, got %+v", res)
	}
}
