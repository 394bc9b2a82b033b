// SPDX-License-Identifier: Apache-2.0

package ports

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/agent/kernel/device/devicetest"
	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// testNode is a node with the endpoints a/v1 and a/v2 on the devices v1 and v2.
type testNode struct {
	*Manager
	fake *devicetest.Kernel
	list linkmon.List
	now  time.Time
}

func newTestNode(t *testing.T) *testNode {
	n := &testNode{fake: devicetest.New(), list: linkmon.List{}, now: time.Now()}
	n.Manager = New(manager.Config{
		NodeName: "n1", MaxPorts: 4, MaxMTU: fastpath.ChunkMTU, RunDir: t.TempDir(), Devices: n.fake,
		Log: slog.New(slog.DiscardHandler), Alive: func() {}, AttachTook: func(float64) {},
	}, tables.New(tables.Config{NodeName: "n1"}), n.list)
	d := model.Delta{Networks: map[string]*model.Network{"red": {Name: "red", ID: 1}}, Endpoints: map[model.EndpointKey]*model.Endpoint{}}
	for i, name := range []string{"v1", "v2"} {
		key := model.EndpointKey{Namespace: "a", Name: name}
		d.Endpoints[key] = &model.Endpoint{EndpointKey: key, Network: "red", Node: "n1", Interface: name}
		n.fake.AddDevice(i+1, name, 1)
		n.list[name] = linkmon.Link{Name: name, Index: i + 1, MTU: 1500, Admin: true, Up: true}
	}
	n.tables.Apply(d)
	n.OnUpdate(&manager.Update{Desired: d, DataPath: &manager.DataPath{Sockets: n.fake}})
	return n
}

// setV1 sends the manager a link event for the device v1.
func (n *testNode) setV1(kind linkmon.Kind, mtu int, admin bool) {
	events := []linkmon.Event{{Kind: kind, Link: linkmon.Link{Name: "v1", Index: 1, MTU: mtu, Admin: admin, Up: admin}}}
	n.list.Apply(events)
	n.OnUpdate(&manager.Update{Links: events})
}

// settle runs the pending retries, and returns the findings.
func (n *testNode) settle() finding.List {
	n.now = n.now.Add(time.Minute)
	for unfinished := true; unfinished; n.BringUp(n.now) {
		unfinished = n.Apply(n.now).Unfinished
	}
	return n.Findings()
}

func TestEachFaultOfAPortIsOneFindingUntilItIsFixed(t *testing.T) {
	for name, c := range map[string]struct {
		plant func(*testNode)
		want  finding.Code
		ready bool
	}{
		"missing device":   {func(n *testNode) { n.setV1(linkmon.Removed, 0, false) }, finding.PortDeviceMissing, true},
		"used by the node": {func(n *testNode) { n.fake.Use(1, true) }, finding.PortDeviceRefused, true},
		"no spare port":    {func(n *testNode) { n.config.MaxPorts = 2 }, finding.NodeFull, true},
		"too many ports":   {func(n *testNode) { n.config.MaxPorts = 1 }, finding.NodeFull, false},
		"no carrier": {func(n *testNode) {
			n.list["v1"] = linkmon.Link{Name: "v1", Index: 1, MTU: 1500, Admin: true}
		}, finding.PortNoCarrier, true},
		"set down": {func(n *testNode) {
			n.settle()
			n.setV1(linkmon.Down, 1500, false)
		}, finding.PortDown, true},
		"a refused device is deleted": {func(n *testNode) {
			n.fake.Use(1, true)
			n.settle()
			n.setV1(linkmon.Removed, 0, false)
		}, finding.PortDeviceMissing, true},
	} {
		t.Run(name, func(t *testing.T) {
			n := newTestNode(t)
			c.plant(n)
			if got := n.settle(); len(got) != 1 || got[0].Code != c.want || got.Ready() != c.ready {
				t.Errorf("the findings are %#v, want %s and ready: %t", got, c.want, c.ready)
			}
			n.fake.Use(1, false)
			n.config.MaxPorts = 4
			n.setV1(linkmon.Added, 1500, true)
			if got := n.settle(); len(got) > 0 {
				t.Errorf("findings remain after the fix: %q", got)
			}
			if r := n.Apply(n.now); r != (manager.Result{}) {
				t.Errorf("an idle manager returns %+v", r)
			}
		})
	}
}

func TestTheRowOfAFaultyPortHasItsRemedyInAField(t *testing.T) {
	n := newTestNode(t)
	n.fake.Use(1, true)
	f := n.settle()[0]
	var s status.Status
	n.ReportNames(&s)
	row := s.Ports[0]
	want := finding.Detail{Object: f.Object, Device: "v1", Cause: f.Cause, Remedy: f.Remedy}
	if row.Error != f.String() || row.ErrorDetail != want {
		t.Errorf("the row has the error %q and the detail %#v, want those of %q", row.Error, row.ErrorDetail, f)
	}
}

// The agent does not report a new port as down. A pod's device is down until the agent sets it up, and the link event
// that shows the device as up arrives later.
func TestANewPortIsNotReportedAsDown(t *testing.T) {
	n := newTestNode(t)
	n.setV1(linkmon.Added, 1500, false)
	if got := n.settle(); len(got) > 0 {
		t.Errorf("before the link event, want no findings, got %q", got)
	}
	n.OnUpdate(&manager.Update{Probe: true, Programs: func() map[int]uint32 { return nil }})
	if got := n.settle(); len(got.WithCode(finding.PortDown)) != 1 {
		t.Errorf("the device stays down, but the findings are %q", got)
	}
}

// The agent logs no warning when a socket's device was deleted. A worker may notice that a pod has ended before the
// link event arrives.
func TestADeletedDeviceIsNoWarning(t *testing.T) {
	for state, warns := range map[fastpath.SocketState]bool{fastpath.SocketGone: false, fastpath.SocketPoisoned: true} {
		n := newTestNode(t)
		n.settle()
		var log strings.Builder
		n.log = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		if state == fastpath.SocketGone {
			n.fake.DeleteDevice(1)
		}
		n.OnUpdate(&manager.Update{LostSocket: &fastpath.SocketEvent{Port: n.attached["v1"].entry.ID.Index(), Uplink: -1, State: state}})
		n.settle()
		if (log.Len() > 0) != warns {
			t.Errorf("a socket is %s, and the log has %q", state, &log)
		}
	}
}

func TestLostDeviceOfAPodIsNoProblemOfTheCluster(t *testing.T) {
	for device, want := range map[string]finding.Severity{"picot0123456789": finding.Workload, "tap0": finding.Problem} {
		if got := Missing(model.EndpointKey{}, device).Severity; got != want {
			t.Errorf("%s: severity %s, want %s", device, got, want)
		}
	}
}
