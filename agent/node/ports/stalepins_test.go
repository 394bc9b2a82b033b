// SPDX-License-Identifier: Apache-2.0

package ports

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
)

// newSweptNode returns a node whose ports have all their files, and that has no cleanup pending.
func newSweptNode(t *testing.T) *testNode {
	n := newTestNode(t)
	n.OnUpdate(&manager.Update{Listed: true})
	n.isolate(true)
	n.settleAndSweep()
	return n
}

func (n *testNode) settleAndSweep() {
	n.settle()
	n.Sweep(n.now)
}

func (n *testNode) deleteV1() {
	n.change(model.Delta{Endpoints: map[model.EndpointKey]*model.Endpoint{v1: nil}})
}

// filesOfV1 returns the files in the run directory that belong to the device v1.
func (n *testNode) filesOfV1(t *testing.T) []string {
	files, err := filepath.Glob(filepath.Join(n.config.RunDir, "*", "*v1*"))
	testkit.Must(t, err)
	return files
}

// orders returns all permutations of a list.
func orders(list []string) (all [][]string) {
	if len(list) == 1 {
		return [][]string{list}
	}
	for i, first := range list {
		for _, rest := range orders(slices.Concat(list[:i], list[i+1:])) {
			all = append(all, append([]string{first}, rest...))
		}
	}
	return all
}

func TestNoFileOutlivesItsDeviceAndEndpoint(t *testing.T) {
	steps := map[string]func(*testing.T, *testNode){
		"endpoint": func(_ *testing.T, n *testNode) { n.deleteV1() },
		"restart":  func(t *testing.T, n *testNode) { n.restart(t) },
		"device": func(_ *testing.T, n *testNode) {
			n.fake.DeleteDevice(1)
			n.setV1(linkmon.Removed, 0, false)
		},
		// A worker may notice that the device is gone before the link event arrives.
		"socket": func(_ *testing.T, n *testNode) {
			n.fake.DeleteDevice(1)
			if a := n.attached["v1"]; a != nil {
				lost := &fastpath.SocketEvent{Port: a.entry.ID.Index(), Uplink: -1, State: fastpath.SocketGone}
				n.OnUpdate(&manager.Update{LostSocket: lost})
			}
		},
	}
	for _, order := range slices.Concat(
		orders([]string{"device", "endpoint"}),
		orders([]string{"device", "endpoint", "socket"}),
		orders([]string{"device", "endpoint", "socket", "restart"}),
	) {
		t.Run(strings.Join(order, ","), func(t *testing.T) {
			n := newSweptNode(t)
			if files := n.filesOfV1(t); len(files) != 2 {
				t.Fatalf("the port has the files %q, want its settings and its flows", files)
			}
			for _, step := range order {
				steps[step](t, n)
				n.settleAndSweep()
			}
			if files := n.filesOfV1(t); len(files) > 0 {
				t.Errorf("files remain: %q", files)
			}
		})
	}
}

func TestFilesOfADeletedDeviceGoWithoutAChangeToItsNamesake(t *testing.T) {
	n := newSweptNode(t)
	n.fake.DeleteDevice(1)
	n.plug(3, "v1")
	n.fake.Use(3, true)
	testkit.Must(t, n.fake.Up(3))
	n.settleAndSweep()
	n.fake.Mutations() // forget the changes so far
	n.deleteV1()
	n.settleAndSweep()
	if files := n.filesOfV1(t); len(files) > 0 {
		t.Errorf("files remain: %q", files)
	}
	if changes := n.fake.Mutations(); len(changes) > 0 {
		t.Errorf("the kernel was changed: %q", changes)
	}
}

// A device may return with a port's settings, for example from another name. Those must not count as its original ones.
func TestDeviceThatReturnsKeepsItsRecordedSettings(t *testing.T) {
	n := newSweptNode(t)
	n.setV1(linkmon.Removed, 0, false)
	n.settleAndSweep()
	n.setV1(linkmon.Added, 1500, true)
	n.settleAndSweep()
	if reads := n.fake.Tries("settings v1"); reads != 1 || !n.IsPort("v1") {
		t.Errorf("the settings were read %d times, want 1; the device is a port: %t", reads, n.IsPort("v1"))
	}
}

func TestRestartRemovesAHalfWrittenRecordOfSettings(t *testing.T) {
	n := newSweptNode(t)
	want := n.filesOfV1(t)
	testkit.Must(t, os.WriteFile(filepath.Join(OriginalsIn(n.config.RunDir).Dir, ".v1-123"), nil, 0o600))
	n.restart(t)
	n.settleAndSweep()
	if got := n.filesOfV1(t); !slices.Equal(got, want) {
		t.Errorf("got the files %q, want %q", got, want)
	}
}

// A node's pods start together soon after its agent, while each change of an endpoint causes a cleanup.
func TestStartingPodsReadNoPinOfAnotherPort(t *testing.T) {
	const pods = 20
	n := newTestNode(t)
	n.config.MaxPorts += pods
	n.config.SweepGrace = time.Hour
	n.OnUpdate(&manager.Update{Now: n.now, Listed: true})
	for i := range pods {
		key := model.EndpointKey{Namespace: "a", Name: fmt.Sprint("pod", i)}
		n.plug(10+i, key.Name)
		n.change(model.Delta{Endpoints: map[model.EndpointKey]*model.Endpoint{
			key: {EndpointKey: key, Network: "red", Node: "n1", Interface: key.Name},
		}})
		n.settleAndSweep()
		if !n.IsPort(key.Name) {
			t.Fatalf("the manager has not attached the device %s; its findings: %v", key.Name, n.Findings())
		}
	}
	if got := n.fake.PinsRead(); got > 0 {
		t.Errorf("%d pins were read, want none", got)
	}
}

// A cleanup reads several directories, so it must not run for each of a large cluster's changes.
func TestPendingCleanupRunsOnlyForChangesThatMayFreeAPin(t *testing.T) {
	for name, c := range map[string]struct {
		update manager.Update
		sweeps int
	}{
		"a Network":         {manager.Update{Desired: model.Delta{Networks: map[string]*model.Network{"other": nil}}}, 0},
		"a policy":          {manager.Update{Desired: model.Delta{Policies: map[model.PolicyKey]*model.Policy{{Name: "other"}: nil}}}, 0},
		"a binding":         {manager.Update{Desired: model.Delta{FDB: map[model.Key]*model.Binding{{Network: "other"}: nil}}}, 0},
		"the same source":   {manager.Update{Source: &manager.Source{}}, 0},
		"a rejected object": {manager.Update{Source: &manager.Source{Rejected: true}}, 1},
		"an endpoint":       {manager.Update{Desired: model.Delta{Endpoints: map[model.EndpointKey]*model.Endpoint{{Name: "other"}: nil}}}, 1},
		"a node":            {manager.Update{Desired: model.Delta{Nodes: map[string]*model.Node{"other": nil}}}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			n := newTestNode(t)
			n.config.SweepGrace = time.Hour
			n.OnUpdate(&manager.Update{Now: n.now, Listed: true})
			n.settleAndSweep()
			before := n.fake.Tries("pins")

			n.OnUpdate(&c.update)
			if !n.Apply(n.now).Changed {
				t.Error("the ports were not updated")
			}
			n.Sweep(n.now)
			if got := n.fake.Tries("pins") - before; got != c.sweeps {
				t.Errorf("the pins were read %d times, want %d", got, c.sweeps)
			}
		})
	}
}
