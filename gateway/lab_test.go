// SPDX-License-Identifier: Apache-2.0

package gateway

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/gateway/bridge"
	"picot.dev/picot/gateway/openflow"
	db "picot.dev/picot/gateway/ovsdb"
	"picot.dev/picot/gateway/static"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/ovn"
)

// labRig runs the controller in the OVN lab, which has a real northd, ovn-controller and ovs-vswitchd, pods and an
// external host. The lab's script installs the flows that ovn-kubernetes would install.

type labRig struct {
	*ovn.Lab
	running
	t   *testing.T
	cfg Config

	learned map[string]bool // the UUIDs of the MAC_Binding rows at the first call of state
}

func newLab(t *testing.T, o ovn.Options, foreign string, change ...func(*Config)) *labRig {
	t.Helper()
	l := ovn.Start(t, o)
	l.Script("flows", foreign)
	cfg := testConfig(t, "node1", l.OVS(), l.NB(), l.SB())
	cfg.OVSRunDir = filepath.Dir(l.Mgmt("breth0"))
	cfg.Sweep = time.Second
	cfg.Log = slog.New(slog.NewTextHandler(t.Output(), nil))
	for _, f := range change {
		f(&cfg)
	}
	return &labRig{Lab: l, t: t, cfg: cfg}
}

// start starts a controller and waits until it is ready. The controller runs until r.stop is called or the test ends.
func (r *labRig) start(in Inputs) {
	r.t.Helper()
	r.run(in)
	r.until("ready", func() error {
		if !r.c.Ready() {
			return fmt.Errorf("%v", r.c.Findings())
		}
		return nil
	})
}

func (r *labRig) run(in Inputs) {
	r.t.Helper()
	r.running = runController(r.t, r.cfg, in)
}

// ownFlows returns picot's flows on a bridge, as sorted text.
func (r *labRig) ownFlows(br string) string {
	r.t.Helper()
	st, err := bridge.New(bridge.Options{Bridge: br, Socket: r.Mgmt(br)}).Flows(r.t.Context())
	if err != nil {
		r.t.Fatal(err)
	}
	st.Own.Sort()
	return st.Own.String()
}

func (r *labRig) until(what string, f func() error) {
	r.t.Helper()
	testkit.Eventually(r.t, what, f)
}

// sb returns the MAC of each row of the southbound table MAC_Binding. The keys have the form "PORT IP".
func (r *labRig) sb() map[string]string {
	r.t.Helper()
	return table(r.Run("ovn-sbctl", "--format=csv", "--no-headings", "--data=bare", "--columns=logical_port,ip,mac", "list", "MAC_Binding"))
}

// nb returns the MAC of each row of the northbound table Static_MAC_Binding, except those for masquerade addresses.
// The keys have the form "PORT IP".
func (r *labRig) nb() map[string]string {
	r.t.Helper()
	rows := table(r.Run("ovn-nbctl", "--format=csv", "--no-headings", "--data=bare", "--columns=logical_port,ip,mac", "list", "Static_MAC_Binding"))
	for k := range rows {
		if strings.Contains(k, " 169.254.") || strings.Contains(k, " fd69:") {
			delete(rows, k)
		}
	}
	return rows
}

func table(csv string) map[string]string {
	out := map[string]string{}
	for line := range strings.Lines(csv) {
		if f := strings.Split(strings.TrimSpace(line), ","); len(f) == 3 {
			out[f[0]+" "+f[1]] = f[2]
		}
	}
	return out
}

func gr(network string) string {
	if network == "0" {
		return "rtoe-GR_node1"
	}
	if u, ok := strings.CutPrefix(network, "u"); ok {
		return "rtoe-GR_up" + u + "_node1"
	}
	return "rtoe-GR_t." + network + "_net_node1"
}

func (r *labRig) everyFollower(what, ip, mac string, networks ...string) {
	r.t.Helper()
	start := time.Now()
	r.until(what, func() error {
		rows := r.sb()
		for _, n := range networks {
			if rows[gr(n)+" "+ip] != mac {
				return fmt.Errorf("%s has %q for %s, want %s; findings %v; all rows %v", gr(n), rows[gr(n)+" "+ip], ip, mac, r.c.Findings(), rows)
			}
		}
		return nil
	})
	r.t.Logf("%s: seen on %d followers after %v; controller's lag %.1f ms", what, len(networks), time.Since(start).Round(time.Millisecond), r.c.Status().MirrorLagMs)
}

func numbers(n int, prefix string) (out []string) {
	for i := range n {
		out = append(out, fmt.Sprint(prefix, i+1))
	}
	return out
}

// garp makes the external host announce an address with a MAC.
func (r *labRig) garp(ip, mac string) {
	r.t.Helper()
	// A router ignores the announcement until the switch has the flows for the router's existing MAC binding.
	r.Sync()
	r.Run("ip", "-n", r.ExtNS(), "link", "set", "eth0", "address", mac)
	r.Run("ip", "netns", "exec", r.ExtNS(), "arping", "-A", "-c", "1", "-I", "eth0", ip)
}

// deleteRouter deletes a network's router as ovn-kubernetes does, together with the static rows that are not picot's.
// deleteRouter fails the test if northd gets stuck, which happens if picot does not remove its own rows.
func (r *labRig) deleteRouter(network string) {
	r.t.Helper()
	args := []string{"--wait=sb", "--timeout=200", "lr-del", strings.TrimPrefix(gr(network), "rtoe-")}
	for row := range strings.FieldsSeq(r.Run("ovn-nbctl", "--bare", "--columns=_uuid", "find", "Static_MAC_Binding", "logical_port="+gr(network))) {
		if !db.Owned(row) {
			args = append(args, "--", "destroy", "Static_MAC_Binding", row)
		}
	}
	if out, err := r.Try("ovn-nbctl", args...); err != nil {
		r.t.Fatalf("northd is stuck: %v %s", err, out)
	}
}

const newMAC = "06:38:d6:00:00:99"

// picot works beside the flows of an unmodified ovn-kubernetes. It copies every MAC binding of one
// router (the source) to all other routers (the followers). Packets that OVN has queued get through, and a new MAC
// reaches all routers.
func TestLabOverlayMirror(t *testing.T) {
	t.Parallel()
	const n = 10
	r := newLab(t, ovn.Options{UDNs: n, Localnets: 1}, "gate-off")
	r.start(Inputs{Synced: true})
	udns := numbers(n, "")
	st := r.c.Status()
	rightGroup := len(st.Groups) == 1 && len(st.Groups[0].Followers) == n && st.Groups[0].Source == "default"
	if !rightGroup || len(st.Groups[0].Ingress) != 2 || st.Static != useStatic(StaticAuto, st.OVNVersion) {
		t.Fatalf("unexpected status: %+v", st)
	}
	if st.OVNVersion == "" {
		t.Error("northd's version is not known")
	}

	if !r.Ping("0", ovn.ExtIP4, 1) || !r.Ping("0", ovn.ExtIP6, 1) {
		t.Fatal("the default network does not reach the external host")
	}
	r.everyFollower("IPv4 binding", ovn.ExtIP4, ovn.ExtMAC, udns...)
	r.everyFollower("IPv6 binding", ovn.ExtIP6, ovn.ExtMAC, udns...)
	// The routers share the node's address, and may learn it from each other's announcements. Only the UUID tells such
	// a row from a copy.
	for row := range strings.FieldsSeq(r.Run("ovn-sbctl", "--bare", "--columns=_uuid", "find", "MAC_Binding", `ip="`+ovn.NodeIP4+`"`)) {
		if db.Owned(row) {
			t.Errorf("the node's own address was mirrored:\n%s", r.Run("ovn-sbctl", "list", "MAC_Binding", row))
		}
	}
	for _, u := range udns {
		if !r.Ping(u, ovn.ExtIP4, 2) || !r.Ping(u, ovn.ExtIP6, 2) {
			t.Errorf("network %s loses packets", u)
		}
	}

	for _, vm := range []string{"172.18.0.51", "fd00:18::51"} {
		if !r.Ping("0", vm, 1) {
			t.Errorf("the default network does not reach %s on the localnet", vm)
		}
	}

	t.Run("GARP with a new MAC updates all", func(t *testing.T) {
		r.garp(ovn.ExtIP4, newMAC)
		r.everyFollower("new MAC", ovn.ExtIP4, newMAC, udns...)
		r.Sync()
		for _, u := range []string{"1", "10"} {
			if !r.Ping(u, ovn.ExtIP4, 2) {
				t.Errorf("network %s loses packets", u)
			}
		}
	})
	t.Run("a buffered packet of a follower gets through", func(t *testing.T) {
		// No router has the binding. The follower sends an ARP request, the source router learns from the reply, picot
		// copies the binding, and ovn-controller sends the queued packet.
		r.ForgetBindings()
		if !r.Ping("7", ovn.ExtIP4, 1) {
			t.Error("the first packet of network 7 is lost")
		}
		r.everyFollower("binding learned after a follower's ARP request", ovn.ExtIP4, newMAC, udns...)
	})
	t.Run("a deleted router's rows are removed and northd continues", func(t *testing.T) {
		r.deleteRouter("3")
		r.until("net3 is gone", func() error {
			if g := r.c.Status().Groups; len(g) != 1 {
				return fmt.Errorf("%+v", g)
			}
			if rows := r.sb(); rows[gr("3")+" "+ovn.ExtIP4] != "" {
				return fmt.Errorf("still there")
			}
			return nil
		})
	})
	var out strings.Builder
	if err := r.c.Status().Print(&out); err != nil || !strings.Contains(out.String(), "breth0") {
		t.Error(err, out.String())
	}
	t.Log("\n" + out.String())
}

// picot manages the steering flows and the static rows. Deleting a network must not
// block northd, and picot must choose a new source router on an uplink bridge when the old one is deleted.
//
// Only a northd before 25.03 can be blocked in this way, so the test uses the installed release.
func TestLabStaticAndRedesignation(t *testing.T) {
	t.Parallel()
	const n, ups = 4, 3
	r := newLab(t, ovn.Options{UDNs: n, Uplinks: ups, Release: ovn.Installed}, "gate-off",
		func(c *Config) {
			c.Static = StaticAlways
			c.Audit = 2 * time.Second
		})
	n2 := annotated("node2", macA, "172.18.0.77/16", "fd00:18::77/64")
	in := Inputs{Synced: true, Nodes: []static.Node{annotated("node1", ovn.NodeMAC, ovn.NodeIP4+"/16"), n2}}
	in.Uplinks = []static.Uplink{{Name: "fast", Node: "node1", Bridge: "br-up1", MAC: ovn.UplinkMAC, Addresses: prefixes([]string{ovn.UplinkNodeIP4 + "/16"})},
		{Name: "fast", Node: "node2", Bridge: "br-up1", MAC: macB, Addresses: prefixes([]string{"172.19.0.77/16"})}}
	r.start(in)

	want := map[string]string{}
	for _, u := range numbers(n, "") {
		want[gr(u)+" 172.18.0.77"] = macA
		want[gr(u)+" fd00:18::77"] = macA
	}
	// The router of u1 receives ARP and NDP itself, so it gets no static rows.
	for _, u := range []string{"u2", "u3"} {
		want[gr(u)+" 172.19.0.77"] = macB
	}
	same := func(what string) {
		t.Helper()
		r.until(what, func() error {
			if got := r.nb(); fmt.Sprint(got) != fmt.Sprint(want) {
				return fmt.Errorf("have %v, want %v", got, want)
			}
			return nil
		})
	}
	same("static rows")
	r.Run("ovn-nbctl", "--wait=sb", "--timeout=200", "sync")
	t.Run("a static row beats a dynamic one", func(t *testing.T) {
		// The router has learned another MAC for node2's address. br-int gets a flow for each MAC, and the flow of the
		// static row has the higher priority.
		dp := strings.TrimSpace(r.Run("ovn-sbctl", "--bare", "--columns=datapath", "find", "Port_Binding", "logical_port="+gr("1")))
		r.Run("ovn-sbctl", "create", "MAC_Binding", "logical_port="+gr("1"), `ip="172.18.0.77"`, `mac="`+macC+`"`, "datapath="+dp, fmt.Sprintf("timestamp=%d", time.Now().UnixMilli()))
		r.until("flows", func() error {
			fixed, learned := 0, 0
			for line := range strings.Lines(r.Run("ovs-ofctl", "dump-flows", "unix:"+r.Mgmt("br-int"), "table=66,reg0=0xac12004d")) {
				if strings.Contains(line, "priority=150") && strings.Contains(line, "mod_dl_dst:"+macA) {
					fixed++
				}
				if strings.Contains(line, "priority=100") && strings.Contains(line, "mod_dl_dst:"+macC) {
					learned++
				}
			}
			if fixed != n || learned != 1 {
				return fmt.Errorf("%d static and %d learned flows for node2", fixed, learned)
			}
			return nil
		})
	})

	t.Run("router deleted first: its rows are removed at once and northd continues", func(t *testing.T) {
		r.deleteRouter("2")
		delete(want, gr("2")+" 172.18.0.77")
		delete(want, gr("2")+" fd00:18::77")
		same("rows of the deleted router")
		out, err := r.Try("ovn-nbctl", "--wait=sb", "--timeout=200", "sync")
		if err != nil {
			t.Fatalf("northd is stuck: %v %s", err, out)
		}
	})
	t.Run("network deleted: its rows are removed before the router", func(t *testing.T) {
		in.Deleting = []string{"t-3_net"}
		r.c.SetInputs(in)
		delete(want, gr("3")+" 172.18.0.77")
		delete(want, gr("3")+" fd00:18::77")
		same("rows of the network being deleted")
		r.deleteRouter("3")
	})
	t.Run("re-designation switches flows and mirror", func(t *testing.T) {
		if !r.Ping("u1", ovn.UplinkExtIP4, 1) {
			t.Fatal("u1 does not reach its external host")
		}
		r.until("u2 and u3 have the binding", func() error {
			rows := r.sb()
			if rows[gr("u2")+" "+ovn.UplinkExtIP4] == "" || rows[gr("u3")+" "+ovn.UplinkExtIP4] == "" {
				return fmt.Errorf("%v", rows)
			}
			return nil
		})
		in.Deleting = []string{"t-3_net", "up1"}
		r.c.SetInputs(in)
		ports := r.Patches("br-up1")
		u2 := ports[ovn.PatchName("br-up1", "u2")]
		r.until("u2 is the source", func() error {
			st, err := bridge.New(bridge.Options{Bridge: "br-up1", Socket: r.Mgmt("br-up1")}).Flows(t.Context())
			if err != nil {
				return err
			}
			n := 0
			for _, f := range st.Own {
				if f.Priority == openflow.PrioritySteer && strings.Contains(f.Actions.String(), fmt.Sprintf("output:%d,", u2)) {
					n++
				}
			}
			if n != 4 {
				return fmt.Errorf("%d steering flows to u2:\n%s", n, st.Own)
			}
			return nil
		})
		r.ForgetBindings()
		if !r.Ping("u3", ovn.UplinkExtIP4, 1) {
			t.Error("u3's first packet is lost: the new source does not serve the group")
		}
		if !r.Ping("u1", ovn.UplinkExtIP4, 1) {
			t.Error("the pod of a network that is being deleted is cut off")
		}
		r.everyFollower("a copy of the source's static binding", "172.19.0.77", macB, "u1")
	})
	t.Run("unchanged input causes no transaction", func(t *testing.T) {
		r.settle(t)
		a := r.c.nb.Stats().Transactions.Load()
		r.c.SetInputs(in)
		r.settle(t)
		if b := r.c.nb.Stats().Transactions.Load(); a != b {
			t.Errorf("got %d northbound transactions, want 0", b-a)
		}
	})
	t.Run("a new process rewrites no correct row or flow", func(t *testing.T) {
		// ovn-controller takes some time to remove the patch ports of deleted routers. picot then removes the flows for
		// these ports.
		r.until("the deleted routers' patch ports are gone", func() error {
			r.Run("ovn-nbctl", "--wait=hv", "--timeout=200", "sync")
			ports := r.Patches("breth0")
			if ports[ovn.PatchName("breth0", "2")]+ports[ovn.PatchName("breth0", "3")] != 0 {
				return fmt.Errorf("%v", ports)
			}
			return nil
		})
		var before, learned string
		r.until("the old process is done", func() error {
			was := before
			learned = r.learnedRows()
			before = r.allStatic() + r.ownFlows("breth0") + r.ownFlows("br-up1")
			r.settle(t)
			if before != was {
				return fmt.Errorf("%s", before)
			}
			return nil
		})
		r.stop()
		r.start(in)
		r.settle(t)
		if after := r.allStatic() + r.ownFlows("breth0") + r.ownFlows("br-up1"); after != before {
			t.Errorf("before:\n%s\nafter:\n%s", before, after)
		}
		if n := r.c.counters.FlowsAdded.Load() + r.c.counters.FlowsDeleted.Load(); n != 0 {
			t.Errorf("the new process wrote %d flows, want 0", n)
		}
		r.wantNoWrites(t, rowWrites{}, learned)
	})
}

// rowWrites counts picot's writes to Static_MAC_Binding and to MAC_Binding.
type rowWrites struct{ static, copies uint64 }

func (r *labRig) written() (w rowWrites) {
	for i := range r.c.counters.StaticWrites {
		w.static += r.c.counters.StaticWrites[i].Load()
		w.copies += r.c.counters.MirrorWrites[i].Load()
	}
	return w
}

func (r *labRig) writes() uint64 {
	w := r.written()
	return w.static + w.copies
}

// wantNoWrites fails the test if picot has written a row without a reason. The external host solicits its neighbours by
// itself, and picot must copy what a router learns from that. So copies may change if the learned rows have changed.
func (r *labRig) wantNoWrites(t *testing.T, before rowWrites, learned string) {
	t.Helper()
	now := r.written()
	if now.static != before.static || (now.copies != before.copies && r.learnedRows() == learned) {
		t.Errorf("picot wrote %d static rows and %d copies for a restart that lost nothing", now.static-before.static, now.copies-before.copies)
	}
}

// learnedRows returns the MAC_Binding rows that the routers have inserted themselves, as sorted text.
func (r *labRig) learnedRows() string {
	r.t.Helper()
	csv := r.Run("ovn-sbctl", "--format=csv", "--no-headings", "--columns=_uuid,mac,timestamp", "list", "MAC_Binding")
	return strings.Join(slices.DeleteFunc(slices.Sorted(strings.FieldsSeq(csv)), func(row string) bool {
		uuid, _, _ := strings.Cut(row, ",")
		return db.Owned(uuid)
	}), "\n")
}

// After the databases and the switch are killed and restarted, picot restores its rows and flows. picot
// does not rewrite rows that are still correct.
func TestLabRestarts(t *testing.T) {
	t.Parallel()
	const n = 3
	// The age threshold is so long that no binding expires or needs a refresh during the test. Both events would make
	// picot write a row, and the test counts the writes.
	const age = 10 * time.Hour
	r := newLab(t, ovn.Options{UDNs: n, Age: int(age.Seconds())}, "gate-off", func(c *Config) {
		c.Static = StaticAlways
		c.Audit = 2 * time.Second
		c.Cooldown = age / 2
		c.AgeThreshold = age
	})
	in := Inputs{Synced: true, Nodes: []static.Node{annotated("node1", ovn.NodeMAC, ovn.NodeIP4+"/16"), annotated("node2", macA, "172.18.0.77/16")}}
	r.start(in)
	udns := numbers(n, "")
	if !r.Ping("0", ovn.ExtIP4, 1) {
		t.Fatal("the default network does not reach the external host")
	}
	r.everyFollower("before", ovn.ExtIP4, ovn.ExtMAC, udns...)
	statics := func() error {
		if got := r.nb(); len(got) != n {
			return fmt.Errorf("%v", got)
		}
		return nil
	}
	r.until("static rows", statics)
	testkit.Until(t, "the controller to count a static and a copied row for each network", func() bool { return r.writes() >= 2*n })
	learned := r.learnedRows()
	r.settle(t)
	before := r.written()

	r.Script("restart", "ovsdb-nb")
	r.Script("restart", "ovsdb-sb")
	r.until("new sessions", func() error {
		if r.c.nb.Stats().Sessions.Load() < 2 || r.c.sb.Stats().Sessions.Load() < 2 || !r.c.Ready() {
			return fmt.Errorf("%v", r.c.Findings())
		}
		return nil
	})
	r.until("static rows", statics)
	r.everyFollower("after both databases came back", ovn.ExtIP4, ovn.ExtMAC, udns...)
	r.settle(t)
	r.wantNoWrites(t, before, learned)

	flows := r.ownFlows("breth0")
	r.Script("restart", "ovs-vswitchd")
	r.Script("flows", "gate-off")
	testkit.Until(t, "the flows are back", func() bool { return r.ownFlows("breth0") == flows })
}

// With many networks (100 with PICOT_LONG=1), an external ARP reply costs at most a tenth of the resubmits that
// flooding needs, and all routers still get the binding.
func TestLabManyNetworks(t *testing.T) {
	t.Parallel()
	n := testkit.Size(20, 100)
	r := newLab(t, ovn.Options{UDNs: n, NoPods: true}, "gate-off")
	phys := r.VSCtl("get", "interface", "phys0", "ofport")
	reply := fmt.Sprintf("in_port=%s,arp,dl_src=%s,dl_dst=%s,arp_op=2,arp_spa=%s,arp_tpa=%s,arp_sha=%s,arp_tha=%s", phys, ovn.ExtMAC, ovn.NodeMAC, ovn.ExtIP4, ovn.NodeIP4, ovn.ExtMAC, ovn.NodeMAC)
	off, _ := r.Trace("breth0", reply)
	r.start(Inputs{Synced: true})
	on, _ := r.Trace("breth0", reply)
	t.Logf("resubmits of one ARP reply: gate off %d, gate on %d", off, on)
	if on*10 > off {
		t.Errorf("%d resubmits with the gate on, %d off", on, off)
	}
	// The external host asks for the node's address, and the source router learns the host from that request. arping
	// exits with an error because it gets two replies: from the router and from the node's kernel.
	// It waits only one second for them.
	r.until("the node answers", func() error {
		out, _ := r.Try("ip", "netns", "exec", r.ExtNS(), "arping", "-c", "1", "-I", "eth0", ovn.NodeIP4)
		if !strings.Contains(strings.ToLower(out), ovn.NodeMAC) {
			return errors.New(out)
		}
		return nil
	})
	r.everyFollower("new binding", ovn.ExtIP4, ovn.ExtMAC, numbers(n, "")...)
	r.garp(ovn.ExtIP4, newMAC)
	r.everyFollower("new MAC", ovn.ExtIP4, newMAC, numbers(n, "")...)
	t.Logf("longest lag %.1f ms", r.c.Status().MirrorLagMaxMs)
}
