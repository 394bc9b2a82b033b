// SPDX-License-Identifier: Apache-2.0

package ports

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/agent/kernel/memlimit"
	"picot.dev/picot/agent/node/conntrackfile"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/conntrack"
	"picot.dev/picot/fastpath/rules"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
)

var v1 = model.EndpointKey{Namespace: "a", Name: "v1"}

func (n *testNode) change(d model.Delta) {
	n.tables.Apply(d)
	n.OnUpdate(&manager.Update{Desired: d})
}

func (n *testNode) changeV1(change func(*model.Endpoint)) {
	e := n.tables.State().Endpoints[v1]
	change(&e)
	n.change(model.Delta{Endpoints: map[model.EndpointKey]*model.Endpoint{v1: &e}})
}

// isolate adds or deletes a policy that selects both endpoints.
func (n *testNode) isolate(on bool) {
	n.changeV1(func(e *model.Endpoint) { e.Profile = model.NewProfile(nil, nil) })
	p := &model.Policy{Namespace: "a", Name: "p", Networks: []string{"red"}, Ingress: model.Direction{Isolates: true}}
	d := model.Delta{Policies: map[model.PolicyKey]*model.Policy{p.PolicyKey: nil}}
	if on {
		d.Policies[p.PolicyKey] = p
	}
	n.change(d)
}

// restart replaces the manager, as after a crash.
func (n *testNode) restart(t *testing.T) {
	for _, a := range n.attached {
		testkit.Must(t, n.sockets.ClosePort(a.entry.ID.Index()))
	}
	testkit.Must(t, n.Release(false))
	d := model.Diff(model.NewState(), *n.tables.State())
	n.Manager = New(n.config, tables.New(tables.Config{NodeName: "n1"}), n.list)
	n.OnUpdate(&manager.Update{DataPath: &manager.DataPath{Sockets: n.fake}, Listed: true})
	n.change(d)
}

func (n *testNode) flowsOfV1() *conntrack.Table {
	n.settle()
	n.Sweep(n.now)
	p, _ := n.tables.Port(v1)
	return p.Flows
}

func (n *testNode) fileOfV1() string {
	return filepath.Join(string(conntrackfile.In(n.config.RunDir)), "v1")
}

type allowAll struct{}

func (allowAll) Permits(rules.Direction, rules.Service) bool { return true }
func (allowAll) Isolates(rules.Direction) bool               { return false }

func TestAPortKeepsItsFlowsAndInheritsNone(t *testing.T) {
	for name, c := range map[string]struct {
		event         func(*testing.T, *testNode)
		kept, picksUp bool
	}{
		"crash": {func(t *testing.T, n *testNode) { n.restart(t) }, true, false},
		"new sockets": {func(_ *testing.T, n *testNode) {
			n.attached["v1"].socketsLost = true
			n.dirty = true
		}, true, false},
		"live migration": {func(_ *testing.T, n *testNode) { n.changeV1(func(e *model.Endpoint) { e.Standby = true }) }, true, true},
		"first policy": {func(t *testing.T, n *testNode) {
			n.isolate(false)
			if _, err := os.Stat(n.fileOfV1()); n.flowsOfV1() != nil || err != nil {
				t.Errorf("the flow table remains after the policy was deleted, or had no file: %v", err)
			}
			n.isolate(true)
		}, false, true},
		"file of an agent that failed to take over": {func(t *testing.T, n *testNode) {
			content, err := os.ReadFile(n.fileOfV1())
			testkit.Must(t, err)
			n.isolate(false)
			n.settle()
			testkit.Must(t, os.WriteFile(n.fileOfV1(), content, 0o600))
			n.isolate(true)
		}, true, true},
		"damaged file": {func(t *testing.T, n *testNode) {
			n.restart(t)
			testkit.Must(t, os.Truncate(n.fileOfV1(), 100))
		}, false, true},
		"deleted file": {func(t *testing.T, n *testNode) {
			n.restart(t)
			testkit.Must(t, os.Remove(n.fileOfV1()))
		}, false, true},
		"another workload on the device": {func(_ *testing.T, n *testNode) { n.changeV1(func(e *model.Endpoint) { e.Segment++ }) }, false, false},
		"another workload while no agent runs": {func(t *testing.T, n *testNode) {
			n.restart(t)
			n.changeV1(func(e *model.Endpoint) { e.MAC[5]++ })
		}, false, false},
		"the same endpoint again": {func(t *testing.T, n *testNode) {
			e := n.tables.State().Endpoints[v1]
			n.change(model.Delta{Endpoints: map[model.EndpointKey]*model.Endpoint{v1: nil}})
			n.settle()
			if _, err := os.Stat(n.fileOfV1()); err == nil {
				t.Error("the flow file remains after its endpoint was deleted")
			}
			n.change(model.Delta{Endpoints: map[model.EndpointKey]*model.Endpoint{v1: &e}})
		}, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			n, checker := newTestNode(t), conntrack.NewChecker()
			n.isolate(true)
			table := n.flowsOfV1()
			if table == nil || table.PicksUp() {
				t.Fatal("a new pod has no flow table, or one that accepts existing connections")
			}
			checker.Check(table, &conntrack.Packet{}, allowAll{}, 0)
			c.event(t, n)
			table = n.flowsOfV1()
			if kept := checker.Tracks(table, &conntrack.Packet{}, allowAll{}, 0); kept != c.kept || table.PicksUp() != c.picksUp {
				t.Errorf("flow kept: %t, existing connections accepted: %t; want %t, %t", kept, table.PicksUp(), c.kept, c.picksUp)
			}
		})
	}
}

func TestFlowsOfAPodThatEndedWithoutAnAgentAreRemoved(t *testing.T) {
	n := newTestNode(t)
	n.isolate(true)
	n.settle()
	n.restart(t)
	n.setV1(linkmon.Removed, 0, false)
	n.flowsOfV1()
	if _, err := os.Stat(n.fileOfV1()); err == nil {
		t.Error("the flow file remains after its device was deleted")
	}
}

func TestAPortWithoutAFileTracksInMemory(t *testing.T) {
	for _, remedy := range []string{"make it writable", "raise the limit"} {
		n := newTestNode(t)
		dir, full := string(conntrackfile.In(n.config.RunDir)), false
		c := fastpath.DefaultConfig()
		c.Workers = 1
		c.MaxPorts = 4
		c.MemoryLimit = func(int, int) error {
			if full {
				return memlimit.ErrNoRoom
			}
			return nil
		}
		var err error
		n.engine, err = fastpath.New(c)
		testkit.Must(t, err)
		t.Cleanup(func() { testkit.Must(t, n.engine.Stop()) })
		full = remedy == "raise the limit"
		if !full {
			testkit.Must(t, os.WriteFile(dir, nil, 0o600))
		}
		n.isolate(true)
		if list := n.settle(); len(list) == 0 || list[0].Code != finding.FlowTableSmall || !strings.Contains(list[0].Remedy, remedy) || n.flowsOfV1() == nil {
			t.Fatalf("%s: got the findings %v and the table %p, want that remedy and a table in memory", remedy, list, n.flowsOfV1())
		}
		full = false
		testkit.Must(t, os.RemoveAll(dir))
		if list := n.settle(); len(list) != 0 || !n.flowsOfV1().PicksUp() {
			t.Errorf("%s: after the repair: findings %v, or the connections are not picked up", remedy, list)
		}
	}
}

func TestStoredFlowsOpenOnlyForTheirOwner(t *testing.T) {
	for name, change := range map[string]func(*flowOwner){
		"nothing":   func(*flowOwner) {},
		"namespace": func(o *flowOwner) { o.key.Namespace = "b" },
		"name":      func(o *flowOwner) { o.key.Name = "other" },
		"Network":   func(o *flowOwner) { o.network = "blue" },
		"segment":   func(o *flowOwner) { o.segment++ },
		"device":    func(o *flowOwner) { o.ifindex++ },
	} {
		n := newTestNode(t)
		n.isolate(true)
		checker := conntrack.NewChecker()
		checker.Check(n.flowsOfV1(), &conntrack.Packet{}, allowAll{}, 0)
		change(&n.attached["v1"].flows.owner)
		file, err := n.openFlows(n.attached["v1"], false, false)
		testkit.Must(t, err)
		if kept := checker.Tracks(file.Table, &conntrack.Packet{}, allowAll{}, 0); kept != (name == "nothing") {
			t.Errorf("%s differs: the flow is kept: %t", name, kept)
		}
	}
}
