// SPDX-License-Identifier: Apache-2.0

package gateway

import (
	"context"
	"fmt"
	"net/netip"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/gateway/bridge"
	"picot.dev/picot/gateway/gatewaytest"
	"picot.dev/picot/gateway/mirror"
	db "picot.dev/picot/gateway/ovsdb"
	"picot.dev/picot/gateway/topology"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/ovn"
)

// startSwitch gives the controller a real switch with the bridges breth0 and br-up1. The controller still takes the
// port numbers from the rig's database.
func (r *rig) startSwitch() *ovn.Lab {
	r.t.Helper()
	l := ovn.Start(r.t, ovn.Options{Bare: true})
	l.VSCtl("add-br", "br-up1", "--", "set", "bridge", "br-up1", "datapath_type=netdev")
	r.cfg.OVSRunDir = filepath.Dir(l.Mgmt("breth0"))
	return l
}

// flowsWaitForTheMirror checks that a bridge gets picot's flows only after the southbound database, which the
// caller has killed, runs again.
func (r *rig) flowsWaitForTheMirror(l *ovn.Lab, br string, waiting model.Ref) {
	r.t.Helper()
	installed := func() bool {
		return strings.Contains(l.Run("ovs-ofctl", "dump-flows", "unix:"+l.Mgmt(br)), "priority=52")
	}
	testkit.Eventually(r.t, "the flows wait", func() error {
		for _, f := range r.c.Status().Findings {
			if f.Object == waiting && strings.Contains(f.Cause, errMirrorFirst.Error()) {
				return nil
			}
		}
		return fmt.Errorf("%v", r.c.Findings())
	})
	if installed() {
		r.t.Fatal("picot added flows while the southbound database was down")
	}
	r.do(r.SB.Start())
	testkit.Until(r.t, "the flows are installed", installed)
}

// picot does not copy a binding for one of the node's own addresses, whatever MAC the binding has. picot also copies no
// binding of a disabled IP family.
func TestOwnAddressesAndFamiliesOffAreNotCopied(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(c *Config) { c.IPv6 = false })
	r.base("a")
	now := time.Now()
	r.do(r.Learn("", "172.18.0.2", macB, now), r.Learn("", "fd00:18::9", macA, now), r.Learn("", "172.18.0.9", macA, now))
	r.start(Inputs{Synced: true}) // there is no Node object, so picot must find the node's address on the router's port
	r.has("copied", r.Dynamic, map[string]string{"default 172.18.0.2": macB, "default fd00:18::9": macA, "default 172.18.0.9": macA, "a 172.18.0.9": macA})
	r.quiet("copied")
	r.has("still", r.Dynamic, map[string]string{"default 172.18.0.2": macB, "default fd00:18::9": macA, "default 172.18.0.9": macA, "a 172.18.0.9": macA})
}

// After a restart, picot keeps sending ARP and NDP to the router that the existing flows point to. picot does not
// change to the router whose name sorts first.
func TestSourceIsRecalledFromTheFlows(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.base()
	r.uplink("u1", "u2", "u3")
	r.do(r.SetOFPort(topology.LocalnetPort("br-up1", "u2", "n1"), 42))
	l := r.startSwitch()
	flow := "cookie=0x7069636f74000001,priority=52,arp,in_port=1,dl_dst=" + gatewaytest.MAC + ",actions=output:42,NORMAL"
	l.Run("ovs-ofctl", "add-flow", "unix:"+l.Mgmt("br-up1"), flow)
	r.start(nodes())
	testkit.Eventually(t, "groups", func() error {
		if len(r.c.Status().Groups) != 2 {
			return fmt.Errorf("%+v", r.c.Status().Groups)
		}
		return nil
	})
	for _, g := range r.c.Status().Groups {
		if g.Bridge == "br-up1" && g.Source != "u2" {
			t.Errorf("the source is %s, want u2", g.Source)
		}
	}
}

// picot installs the flows that stop the flooding only after it has copied the MAC bindings.
func TestFlowsWaitForTheMirror(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.base()
	l := r.startSwitch()
	r.SB.Kill()
	r.start(nodes())
	r.flowsWaitForTheMirror(l, "breth0", finding.Node("n1"))
}

// If a bridge gets its first router while picot runs, that bridge also keeps flooding until picot has copied the MAC
// bindings.
func TestFlowsOfALaterBridgeWaitForTheMirror(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.base("a")
	r.do(r.AddBridge("br-up1", "eth1"), r.AddRouter("u1", 300, "172.19.0.2/16"), r.Bind("u1"))
	l := r.startSwitch()
	r.start(nodes())
	testkit.Eventually(t, "ready mirror", func() error {
		if r.c.mirror.last.Load() == nil {
			return fmt.Errorf("%v", r.c.Findings())
		}
		return nil
	})
	r.SB.Kill()
	r.do(r.AddPatch("br-up1", topology.LocalnetPort("br-up1", "u1", "n1"), 40))
	r.flowsWaitForTheMirror(l, "br-up1", finding.Device("br-up1"))
}

// When a bridge is removed, picot stops reporting that bridge's problems. Otherwise the gateway would never become
// ready again.
func TestProblemsOfABridgeEndWithIt(t *testing.T) {
	t.Parallel()
	cfg := newRigConfig(t)
	cfg.DisableUDNARPNDPFlood = false
	c, err := New(cfg)
	testkit.Must(t, err)
	c.groups.Store(&groups{})
	c.topology.bridges["br-gone"] = &managedBridge{cancel: func() {}}
	c.health.set("flows br-gone", flowsFailed("br-gone", bridge.ErrUnreachable))
	testkit.Must(t, c.topology.flows(t.Context(), ovsView{}, topology.State{}, false))
	if problems := c.Status().Findings; len(problems) > 0 {
		t.Error(problems)
	}
}

// If northd's commit fails because of a deleted router's static rows, northd waits for the next database change. picot
// wakes northd by inserting and deleting a dummy row.
func TestNorthdIsWokenAfterADeletedRouter(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.base("a", "b")
	r.start(nodes(annotated("n2", macA, "172.18.0.3/16")))
	r.has("before", r.Static, map[string]string{"a 172.18.0.3": macA, "b 172.18.0.3": macA})
	r.quiet("before")
	transactions := &r.c.nb.Stats().Transactions
	before := transactions.Load()
	r.do(r.RemoveRouter("a"))
	testkit.Eventually(t, "picot has deleted the router's rows, updated its record, and inserted and deleted the dummy row", func() error {
		if n := transactions.Load() - before; n != 4 {
			return fmt.Errorf("got %d transactions, want 4", n)
		}
		return nil
	})
	r.has("the dummy row is gone", r.Static, map[string]string{"b 172.18.0.3": macA})
}

// Gateways that share a database see each other's dummy rows, which exist only to wake northd. A gateway that removes
// such a row must not insert a new dummy row.
func TestRowThatWakesNorthdIsRemovedSilently(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.base("a")
	for _, gate := range []bool{false, true} {
		r.cfg.DisableUDNARPNDPFlood = gate
		r.do(r.LeaveStatic(wakePort, "0.0.0.0", "00:00:00:00:00:00"))
		r.start(nodes())
		r.has("removed", r.Static, map[string]string{})
		testkit.Eventually(t, "the reconciler has seen the result", func() error {
			if held := r.c.staticAddrs.Load(); held == nil || len(*held) > 0 {
				return fmt.Errorf("%v", r.c.Findings())
			}
			return nil
		})
		r.stop()
		if !r.c.static.wakeAt.IsZero() {
			t.Errorf("gate %v: picot plans to wake northd again", gate)
		}
	}
}

// A router may be re-created after picot has planned its rows and before picot writes them. The database refuses these
// rows, and picot retries them with the router's new datapath.
func TestRefusedRowsAreTriedWithTheNewDatapath(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.base("a")
	r.start(nodes())
	testkit.Eventually(t, "ready mirror", func() error {
		if r.c.mirror.last.Load() == nil {
			return fmt.Errorf("%v", r.c.Findings())
		}
		return nil
	})
	s := r.c.sb.Session()
	m := newMirrorReconciler(r.c)
	port := topology.RouterPort("a", "n1")
	var ops []mirror.Op
	for _, ip := range []string{"172.18.0.7", "172.18.0.8"} {
		ops = append(ops, mirror.Op{Kind: mirror.Insert, Port: port, IP: prefixes([]string{ip + "/32"})[0].Addr(), MAC: macA, Timestamp: 1, Datapath: "00000000-0000-4000-8000-000000000001"})
	}
	if again, err := m.write(t.Context(), s, ops); err != nil || len(again.keys) != 0 {
		t.Errorf("rows were refused: %+v, error: %v", again, err)
	}
	r.has("written", r.Dynamic, map[string]string{"a 172.18.0.7": macA, "a 172.18.0.8": macA})
}

// After picot reconnects to the database, it reads the rows again, because the rows may have changed during the outage.
func TestNewSessionStartsFromTheDatabase(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(c *Config) { c.Audit = time.Hour })
	r.base("a", "b")
	r.do(r.Learn("", "172.18.0.1", macA, time.Now()))
	r.start(nodes())
	want := map[string]string{"default 172.18.0.1": macA, "a 172.18.0.1": macA, "b 172.18.0.1": macA}
	r.has("before", r.Dynamic, want)
	r.SB.Kill()
	gone := fmt.Sprintf(`["OVN_Southbound",{"op":"delete","table":"MAC_Binding","where":[["logical_port","==",%q]]}]`, topology.RouterPort("b", "n1"))
	if out, err := exec.Command(r.SB.Program("ovsdb-tool"), "transact", r.SB.File, gone).CombinedOutput(); err != nil || !strings.Contains(string(out), `"count":1`) {
		t.Fatal(err, string(out))
	}
	r.do(r.SB.Start())
	r.has("after", r.Dynamic, want)
}

// For addresses with static bindings, picot must select the rows by UUID. picot must not scan the table MAC_Binding,
// because a scan blocks the server.
func TestStaticAddressesCauseNoScan(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	c, err := New(r.cfg)
	r.do(err)
	d := db.New(db.Options{Database: db.Southbound, Remote: r.cfg.SB}, db.Table{Name: db.TablePortBinding})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		d.Run(ctx)
	}()
	defer func() {
		cancel()
		<-done
	}()
	s, err := waitForSession(ctx, d)
	r.do(err)
	var ips []netip.Addr
	fixed := map[netip.Addr]bool{}
	for ip := netip.MustParseAddr("172.18.1.1"); len(ips) < rowsPerRead+10; ip = ip.Next() {
		ips = append(ips, ip)
		fixed[ip] = true
	}
	before := d.Stats().Operations.Load()
	r.do(newMirrorReconciler(c).loadFollower(ctx, s, topology.RouterPort("a", "n1"), ips, fixed))
	if n := d.Stats().Operations.Load() - before; n != uint64(len(ips)) {
		t.Errorf("%d operations for %d rows by UUID", n, len(ips))
	}
}
