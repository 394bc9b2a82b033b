// SPDX-License-Identifier: Apache-2.0

package routes_test

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/agent/kernel/routes/routestest"
	"picot.dev/picot/test/lab/testnet"
)

func TestMain(m *testing.M) { os.Exit(testnet.Main(m)) }

var (
	now   = time.Unix(1000, 0)
	owner = routes.DefaultOwner()
	self  = netip.MustParsePrefix("2001:db8:0:1::/64")
)

// wanted returns a desired state with two nodes: one has a configured next hop, and the other has a route from FRR.
// All addresses are IPv6, because SRv6 needs an IPv6 underlay even for IPv4 workloads (RFC 8986).
func wanted() routes.Desired {
	return routes.Desired{Self: self, Nodes: []routes.NodeRoute{
		{Locator: netip.MustParsePrefix("2001:db8:0:2::/64"), NextHop: netip.MustParseAddr("fd00::fe")},
		{Locator: netip.MustParsePrefix("2001:db8:30::/44")},
	}}
}

// fromNothing is the number of changes that wanted() needs in an empty kernel. These are two routes for the node's own
// SRv6 prefix (locator), two blocking (guard) routes, one next-hop route and three rules.
const fromNothing = 8

func apply(t *testing.T, d *routes.Driver, at time.Time) routes.Report {
	t.Helper()
	r, err := d.Apply(at)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func mustSet(t *testing.T, d *routes.Driver, want routes.Desired) {
	t.Helper()
	if err := d.Set(want); err != nil {
		t.Fatal(err)
	}
}

func TestDriverFromScratchAndRestart(t *testing.T) {
	k := routestest.New()
	d := routes.NewDriver(k, owner)
	mustSet(t, d, wanted())
	if r := apply(t, d, now); r.Mutations != fromNothing || !d.InSync() {
		t.Fatalf("wrong result for an empty kernel: %+v, in sync %v\n%s", r, d.InSync(), strings.Join(k.Mutations(), "\n"))
	}
	k.Mutations()
	for _, again := range []*routes.Driver{d, routes.NewDriver(k, owner)} {
		mustSet(t, again, wanted())
		again.Resync()
		apply(t, again, now)
		if m := k.Mutations(); len(m) != 0 {
			t.Errorf("a restart with the same state changed the kernel: %q", m)
		}
	}
}

// The driver writes nothing while it cannot read the kernel's routes or rules.
func TestDriverUnreadableKernelIsNotWritten(t *testing.T) {
	for _, op := range []routestest.Op{routestest.Routes, routestest.Rules} {
		k := routestest.New()
		d := routes.NewDriver(k, owner)
		mustSet(t, d, wanted())
		k.FailNext(op, 1)
		if _, err := d.Apply(now); !errors.Is(err, routestest.ErrInjected) {
			t.Fatalf("while %s fails, Apply returned %v, want the injected error", op, err)
		}
		if m := k.Mutations(); len(m) != 0 {
			t.Fatalf("%s failed, but the driver changed the kernel: %q", op, m)
		}
		if r := apply(t, d, now); r.Mutations != fromNothing {
			t.Fatalf("the next Apply did not write everything: %+v", r)
		}
	}
}

// If k routes or rules are wrong, the driver makes exactly k changes. It removes its own outdated entries, and leaves
// those of other owners alone.
func TestDriverRepairsExactlyWhatIsWrong(t *testing.T) {
	old := routes.Route{Table: owner.GuardTable, Prefix: netip.MustParsePrefix("2001:db8:dead::/64"),
		Metric: owner.Metric, Protocol: owner.Protocol, Unreachable: true}
	foreign := routes.Route{Table: owner.Table, Prefix: netip.MustParsePrefix("2001:db8:f::/64"),
		Metric: 1024, Protocol: 4, Gateway: netip.MustParseAddr("fd00::1"), Link: 3}
	node2 := routes.Route{Table: owner.Table, Prefix: netip.MustParsePrefix("2001:db8:0:2::/64"),
		Metric: owner.Metric, Protocol: owner.Protocol, Gateway: netip.MustParseAddr("fd00::fe")}
	wrong := node2
	wrong.Gateway = netip.MustParseAddr("fd00::bad")
	guard := routes.Rule{Priority: owner.Priority, Protocol: owner.Protocol, Mark: owner.Mark, Not: true, Table: owner.GuardTable}
	oldRule := guard
	oldRule.Priority = 42
	foreignRule := routes.Rule{Priority: owner.Priority, Protocol: 3, Mark: owner.Mark, Table: 254}

	for _, c := range []struct {
		name   string
		damage func(*routestest.Kernel)
		want   []string
	}{
		{"a lost route", func(k *routestest.Kernel) { k.LoseRoute(node2) }, []string{"add-route 2001:db8:0:2::/64 table 28777"}},
		{"a wrong gateway", func(k *routestest.Kernel) { k.PlantRoute(wrong) }, []string{"add-route 2001:db8:0:2::/64 table 28777"}},
		{"a lost guard", func(k *routestest.Kernel) { k.LoseRule(guard) }, []string{"add-rule 70 table 28778"}},
		{"an old locator", func(k *routestest.Kernel) { k.PlantRoute(old) }, []string{"delete-route 2001:db8:dead::/64 table 28778"}},
		{"an old rule", func(k *routestest.Kernel) { k.PlantRule(oldRule) }, []string{"delete-rule 42 table 28778"}},
		{"entries of other owners", func(k *routestest.Kernel) {
			k.PlantRoute(foreign)
			k.PlantRule(foreignRule)
		}, nil},
		{"picot's protocol in tables of others", func(k *routestest.Kernel) {
			k.PlantRule(routes.Rule{Priority: 100, Protocol: 3, Table: 500})
			for _, table := range []int{254, 500} {
				k.PlantRoute(routes.Route{Table: table, Prefix: old.Prefix, Metric: owner.Metric, Protocol: owner.Protocol, Unreachable: true})
			}
		}, nil},
		{"everything at once, additions before deletions", func(k *routestest.Kernel) {
			k.LoseRoute(node2)
			k.PlantRoute(old)
			k.PlantRoute(foreign)
			k.LoseRule(guard)
		}, []string{"add-route 2001:db8:0:2::/64 table 28777", "add-rule 70 table 28778", "delete-route 2001:db8:dead::/64 table 28778"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			k := routestest.New()
			d := routes.NewDriver(k, owner)
			mustSet(t, d, wanted())
			apply(t, d, now)
			k.Mutations()
			c.damage(k)
			d.Resync()
			apply(t, d, now)
			if got := k.Mutations(); !slices.Equal(got, c.want) {
				t.Errorf("got  %q\nwant %q", got, c.want)
			}
		})
	}
}

// After a change of the mark, tables, metric and priorities, the driver first adds the new routes and rules. It then
// removes the routes and rules of the earlier configuration.
func TestDriverSweepsAnEarlierConfiguration(t *testing.T) {
	k := routestest.New()
	d := routes.NewDriver(k, owner)
	mustSet(t, d, wanted())
	apply(t, d, now)
	k.Mutations()
	moved := owner
	moved.Mark = 7
	moved.Table = 501
	moved.GuardTable = 502
	moved.Priority = 300
	moved.Metric = 9
	d = routes.NewDriver(k, moved)
	mustSet(t, d, wanted())
	if r := apply(t, d, now); r.Mutations != 2*fromNothing {
		t.Errorf("want all entries added and all old ones deleted, got %+v", r)
	}
	log := k.Mutations()
	for i, m := range log {
		if strings.HasPrefix(m, "delete") != (i >= fromNothing) {
			t.Errorf("the driver deleted an entry before it had added all new ones: %q", log)
			break
		}
	}
	if left, _ := k.Routes(owner.Table, owner.GuardTable); len(left) != 0 {
		t.Errorf("the old tables still have routes: %+v", left)
	}
}

// If some writes fail, the driver completes the other writes in the same call of Apply. The driver reports the failed
// writes, and retries them until they succeed.
func TestDriverFailEveryOperation(t *testing.T) {
	for _, op := range []routestest.Op{routestest.AddRoute, routestest.AddRule} {
		for _, n := range []int{1, 2, 3, -1} {
			t.Run(fmt.Sprintf("%s %d", op, n), func(t *testing.T) {
				k := routestest.New()
				d := routes.NewDriver(k, owner)
				mustSet(t, d, wanted())
				k.FailNext(op, n)
				r := apply(t, d, now)
				if r.Mutations+r.Failed != fromNothing || r.Failed == 0 || len(d.Failures()) != r.Failed || d.InSync() {
					t.Fatalf("the result %+v does not match the reported failures %v", r, d.Failures())
				}
				for _, err := range d.Failures() {
					if !errors.Is(err, routestest.ErrInjected) {
						t.Errorf("the reported failure is %v, want the injected error", err)
					}
				}
				// The driver does not retry before the backoff ends.
				due, ok := d.NextRetry()
				if early := apply(t, d, due.Add(-1)); !ok || early.Failed != 0 || early.Waiting != r.Failed {
					t.Errorf("before the retry at %v, want all failed writes waiting, got %+v", due, early)
				}
				k.FailNext(op, 0)
				if healed := apply(t, d, due); healed.Mutations != r.Failed || !d.InSync() {
					t.Errorf("after the fault ended, want all failed writes done, got %+v", healed)
				}
			})
		}
	}
	for _, op := range []routestest.Op{routestest.DeleteRoute, routestest.DeleteRule} {
		k := routestest.New()
		d := routes.NewDriver(k, owner)
		mustSet(t, d, wanted())
		apply(t, d, now)
		d.Clear()
		k.FailNext(op, 1)
		if r := apply(t, d, now); r.Failed != 1 || r.Mutations != fromNothing-1 {
			t.Errorf("while %s fails once, want exactly one failure, got %+v", op, r)
		}
		due, _ := d.NextRetry()
		if r := apply(t, d, due); r.Mutations != 1 || !d.InSync() {
			t.Errorf("the retry of %s did not succeed: %+v", op, r)
		}
	}
}

// Another owner's route may have the same key as a route that the driver wants. The driver does not replace that route.
// It reports the conflict, and writes all other entries.
func TestDriverDoesNotReplaceForeignRoute(t *testing.T) {
	k := routestest.New()
	planted := routes.Route{Table: owner.Table, Prefix: netip.MustParsePrefix("2001:db8:0:2::/64"),
		Metric: owner.Metric, Protocol: 186, Gateway: netip.MustParseAddr("fd00::1"), Link: 3}
	k.PlantRoute(planted)
	d := routes.NewDriver(k, owner)
	mustSet(t, d, wanted())
	if r := apply(t, d, now); r.Failed != 1 || r.Mutations != fromNothing-1 {
		t.Fatalf("want one failure and all other entries written, got %+v", r)
	}
	if errs := d.Failures(); len(errs) != 1 || !strings.Contains(errs[0].Error(), "protocol 186") {
		t.Errorf("the failures are %v, want one that names protocol 186", errs)
	}
	if all, _ := k.Routes(owner.Table); !slices.Contains(all, planted) {
		t.Errorf("the foreign route is gone: %v", all)
	}
}

func TestDriverRefusesBadInputAndKeepsTheRest(t *testing.T) {
	loc := netip.MustParsePrefix("2001:db8:0:2::/64")
	for _, c := range []struct {
		name, want string
		bad        routes.NodeRoute
	}{
		{"v4 locator", "IPv6 prefix", routes.NodeRoute{Locator: netip.MustParsePrefix("10.0.0.0/8")}},
		{"host bits", "host bits", routes.NodeRoute{Locator: netip.MustParsePrefix("2001:db8::1/64")}},
		{"no locator", "IPv6 prefix", routes.NodeRoute{}},
		{"v4 next hop", "IPv6 unicast", routes.NodeRoute{Locator: loc, NextHop: netip.MustParseAddr("10.0.0.1")}},
		{"group next hop", "IPv6 unicast", routes.NodeRoute{Locator: loc, NextHop: netip.MustParseAddr("ff02::1")}},
		{"link-local without uplink", "exactly one uplink", routes.NodeRoute{Locator: loc, NextHop: netip.MustParseAddr("fe80::1")}},
		{"next hop inside", "within the locator", routes.NodeRoute{Locator: loc, NextHop: netip.MustParseAddr("2001:db8:0:2::1")}},
	} {
		t.Run(c.name, func(t *testing.T) {
			k := routestest.New()
			d := routes.NewDriver(k, owner)
			good := routes.NodeRoute{Locator: netip.MustParsePrefix("2001:db8:0:7::/64"), NextHop: netip.MustParseAddr("fd00::7")}
			err := d.Set(routes.Desired{Self: self, Nodes: []routes.NodeRoute{c.bad, good}})
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("error %v, want %q in it", err, c.want)
			}
			apply(t, d, now)
			if m := strings.Join(k.Mutations(), "\n"); !strings.Contains(m, "2001:db8:0:7::/64 table 28777") {
				t.Errorf("the good node is missing:\n%s", m)
			}
		})
	}
	d := routes.NewDriver(routestest.New(), owner)
	twice := routes.NodeRoute{Locator: loc, NextHop: netip.MustParseAddr("fd00::1")}
	if err := d.Set(routes.Desired{Nodes: []routes.NodeRoute{twice, twice}}); err == nil {
		t.Error("Set accepted two nodes with the same locator")
	}
}

func TestCheckUplink(t *testing.T) {
	attrs := netlink.LinkAttrs{Name: "eth0", EncapType: "ether", ParentIndex: 7}
	bond := &netlink.Bond{Name: "bond0", EncapType: "ether"}
	for _, c := range []struct {
		name, remedy string
		link         netlink.Link
		master       netlink.Link
	}{
		{"plain", "", &netlink.Device{LinkAttrs: attrs}, nil},
		{"veth", "", &netlink.Veth{LinkAttrs: attrs}, nil},
		{"in a bridge", "", &netlink.Veth{LinkAttrs: attrs}, &netlink.Bridge{Name: "br0"}},
		{"vlan", "use its parent (link 7)", &netlink.Vlan{LinkAttrs: attrs}, nil},
		{"bond", "use the UDP transport", bond, nil},
		{"bond member", "remove it from the bond", &netlink.Device{LinkAttrs: attrs}, bond},
		{"bridge", "physical device", &netlink.Bridge{LinkAttrs: attrs}, nil},
		{"loopback", "Ethernet device", &netlink.Device{Name: "lo", EncapType: "loopback"}, nil},
		{"tunnel", "Ethernet device", &netlink.Ip6tnl{LinkAttrs: netlink.LinkAttrs{Name: "t", EncapType: "tunnel6"}}, nil},
	} {
		err := routes.CheckUplink(c.link, c.master)
		if c.remedy == "" {
			if err != nil {
				t.Errorf("%s: got %v, want no error", c.name, err)
			}
		} else if !errors.Is(err, routes.ErrUplink) || !strings.Contains(err.Error(), c.remedy) {
			t.Errorf("%s: %v, want %q in it", c.name, err, c.remedy)
		}
	}
}
