// SPDX-License-Identifier: Apache-2.0

package observer

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/fastpath/flowlog"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
)

func start() time.Time { return time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC) }

func drop(namespace, pod string, port int, at time.Duration) status.Flow {
	return status.Flow{
		Time: start().Add(at), First: start().Add(at), Frames: 1, Device: "udp", Verdict: status.Dropped, Reason: "policy_ingress",
		From: status.End{Namespace: namespace, Pod: pod, Endpoint: pod + ".net1"}, To: status.End{IP: "10.0.0.1", Port: uint16(port)},
	}
}

func TestNoiseCannotPushOutTheDropsOfOthers(t *testing.T) {
	for _, c := range []struct {
		name, namespace string
		pods, ports     int
	}{
		{"a scan in the same namespace", "shop", 1, 5000},
		{"many scans in the same namespace", "shop", 200, 20},
		{"a tenant with ever new pods", "evil", 3000, 1},
	} {
		h := newHistory()
		quiet := []status.Flow{drop("shop", "web", 22, 0), drop("shop", "web", 23, 0)}
		for _, f := range quiet {
			h.add(f)
		}
		for pod := range c.pods {
			for port := range c.ports {
				h.add(drop(c.namespace, fmt.Sprint("noisy", pod), port, time.Duration(1+pod*c.ports+port)))
			}
		}
		all := slices.Collect(h.all())
		for _, want := range quiet {
			if !slices.ContainsFunc(all, func(f *status.Flow) bool { return *f == want }) {
				t.Errorf("%s has pushed out %+v", c.name, want)
			}
		}
		if most := min(maxHistory, len(quiet)+c.pods*(maxListed+1)); len(all) > most || len(all) != h.size {
			t.Errorf("%s: %d entries, counted as %d; want at most %d", c.name, len(all), h.size, most)
		}
		h.forgetBefore(start().Add(time.Hour))
		if h.size != 0 || len(h.tenants) != 0 {
			t.Errorf("%s: %d entries of %d namespaces outlive their time", c.name, h.size, len(h.tenants))
		}
	}
}

func TestHistoryFoldsRepeatsAndLosesNoFrame(t *testing.T) {
	h := newHistory()
	for i := range 100 {
		h.add(drop("shop", "web", 22, time.Duration(i)*time.Second))
		h.add(drop("evil", "scan", i, time.Duration(i)*time.Second))
	}
	frames := map[string]uint64{}
	for f := range h.all() {
		frames[f.From.Pod] += f.Frames
		if f.From.Pod == "web" && (f.Frames != 100 || f.First != start() || f.Time != start().Add(99*time.Second)) {
			t.Errorf("the repeats are not folded: %+v", f)
		}
	}
	if frames["web"] != 100 || frames["scan"] != 100 {
		t.Errorf("the entries have %v frames, want 100 each", frames)
	}
	const want = "shop/web to 10.0.0.1, evil/scan to many hosts, and others"
	if got := h.between("udp", start())["policy_ingress"]; got != want {
		t.Errorf("the uplink's drops are between %q, want %q", got, want)
	}
}

func TestFollowerPrintsNewFlowsAtOnceAndFoldsTheRest(t *testing.T) {
	x := newFollower(&status.Filter{}, start())
	for port := range 1000 {
		x.add(drop("evil", "scan", port, 0))
		x.add(drop("shop", "web", 22, 0))
	}
	if lines := x.Take(start()); len(lines) != maxListed+1 {
		t.Errorf("%d lines at once, want %d for the scan and one for the other pod", len(lines), maxListed)
	}
	frames := map[string]uint64{}
	lines := x.Take(start().Add(repeatEvery))
	for _, f := range lines {
		frames[f.From.Pod] = f.Frames
	}
	if len(lines) != 2 || frames["web"] != 999 || frames["scan"] != 1000-maxListed {
		t.Errorf("the repeats are %+v, want one line with the other frames of each pod", lines)
	}
	if lines := x.Take(start().Add(2 * repeatEvery)); len(lines) != 0 || len(x.repeats) != 0 {
		t.Errorf("flows that have ended get the lines %+v, and %d are still known", lines, len(x.repeats))
	}
}

func TestRepeatsKeepTheNamesOfTheirTime(t *testing.T) {
	all := tables.New(tables.Config{NodeName: "node1"})
	m := New(manager.Config{NodeName: "node1"}, all)
	plug := func(pod string) table.PortID {
		id, err := all.NewPortID()
		testkit.Must(t, err)
		all.SetPort(model.EndpointKey{Namespace: "shop", Name: pod + ".net1"}, table.Port{ID: id, Name: "v-" + pod, MAC: packet.MAC{2, 0, 0, 0, 0, 1}})
		all.Compile()
		m.Apply(start())
		return id
	}
	old := plug("old")
	r := flowlog.Report{Sender: flowlog.Sender{Port: old}, Reason: walk.ReasonSpoofedIP, Frames: 1}
	m.add(&r, start())
	all.DeletePort(model.EndpointKey{Namespace: "shop", Name: "old.net1"})
	all.FreePort(old)
	all.Release(all.Compile().Version)
	plug("new")
	r.Repeat = true
	m.add(&r, start())
	got := m.Recent(&status.Filter{}, start())
	if len(got) != 1 || got[0].From.Name() != "shop/old" || got[0].Device != "v-old" || got[0].Frames != 2 {
		t.Errorf("got %+v, want two frames of the deleted pod", got)
	}
}

func TestRemoteSenderCannotPoseAsAnotherPod(t *testing.T) {
	all := tables.New(tables.Config{NodeName: "node1"})
	mac := packet.MAC{2, 0, 0, 0, 0, 1}
	gateway := packet.MAC{2, 0, 0, 0, 0, 0xfe}
	ip := packet.IPFrom4(0x0a000005)
	vm := model.EndpointRef{Namespace: "shop", Name: "virt-launcher-db-x.net1"}
	all.Apply(model.Delta{
		FDB:       map[model.Key]*model.Binding{model.MACKey("red", mac): {Node: "node2", Endpoint: vm, Segment: 7, Reservation: "vm.db.red"}},
		Neighbors: map[model.Key]*model.Binding{model.IPKey("red", ip): {Node: "node2", Endpoint: vm, MAC: mac}},
	})
	n := newNames("node1", all)
	s := &table.Snapshot{Nodes: []table.NodeView{{}, {Name: "node2"}}}
	for _, c := range []struct {
		name    string
		from    flowlog.Host
		segment table.Segment
		want    string
	}{
		{"its own MAC", flowlog.Host{MAC: mac}, 7, "vm/shop/db"},
		{"routed by the gateway", flowlog.Host{MAC: gateway, IP: ip}, 7, "vm/shop/db"},
		{"forged addresses", flowlog.Host{MAC: mac, IP: ip}, 8, ""},
	} {
		k := flowlog.Key{Sender: flowlog.Sender{Node: 1, Segment: c.segment}, From: c.from}
		if got := n.remoteSender(s, "red", &k); got.Name() != c.want || got.Node != "node2" {
			t.Errorf("%s: the sender is %+v, want %q on node2", c.name, got, c.want)
		}
	}
}

func TestUnknownMACIsAnOutsideHostOnlyOnALAN(t *testing.T) {
	n := newNames("node1", tables.New(tables.Config{}))
	h := flowlog.Headers{To: flowlog.Host{MAC: packet.MAC{2, 0, 0, 0, 0, 1}}}
	for device, want := range map[string]string{"eth1": roleOutside, "": ""} {
		red := model.Network{Name: "red", External: model.External{Device: device}}
		if got := n.target(&red, &h); got.Role != want {
			t.Errorf("external device %q: the target is %+v, want the role %q", device, got, want)
		}
	}
}
