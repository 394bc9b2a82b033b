// SPDX-License-Identifier: Apache-2.0

package bridge_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/gateway/bridge"
	"picot.dev/picot/gateway/openflow"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/ovn"
)

// ofctl runs ovs-ofctl on the bridge, to change it as another program would.
func (r *rig) ofctl(args ...string) {
	r.t.Helper()
	r.Run("ovs-ofctl", append([]string{"-O", "OpenFlow13", args[0], "unix:" + r.Mgmt(r.bridge)}, args[1:]...)...)
}

// TestDriver tests the driver on a switch without OVN. The subtests share one bridge, and each starts with an empty
// flow table.
func TestDriver(t *testing.T) {
	t.Parallel()
	r := newRig(t, "breth0", ovn.Options{UDNs: 4, Bare: true})
	parts := []struct {
		name string
		test func(*testing.T, *rig)
	}{
		{"UnchangedInputIsNoMutation", testUnchanged},
		{"RenderedAsTheReference", testReference},
		{"OnOffOnTouchesNoOtherFlowAndLeavesNothing", testOnOffOn},
		{"KeysOfOthersAreLeft", testHeld},
		{"BadFlowRejectsAll", testBadFlow},
		{"RecordedFlowsAreOverridden", testRecorded},
		{"ManyFlows", testManyFlows},
		{"UnknownFieldsAreKeptApart", testUnknownFields},
		{"MissingVersionIsNamed", testVersions},
		{"StandsDownWhenAnotherSteers", testStandDown},
		{"LeftoversOfOtherVersionsAreRecognised", testLeftovers},
		{"RedesignationMovesFlows", testRedesignation},
		{"DriftIsRepaired", testDrift},
		{"RepairIsComplete", testRepair},
		{"SwitchRestart", testSwitchRestart},
		{"BackUnderReplaceFlows", testReplaceStress},
	}
	for _, p := range parts {
		t.Run(p.name, func(t *testing.T) {
			r.t = t
			r.driver = bridge.New(bridge.Options{Bridge: r.bridge, Socket: r.Mgmt(r.bridge)})
			r.ofctl("del-flows")
			p.test(t, r)
		})
	}
}

// The switch reports every flow exactly as picot rendered it. So the driver writes nothing if the desired flows are
// unchanged, even if the driver has just started.
func testUnchanged(t *testing.T, r *rig) {
	for name, change := range map[string]func(*openflow.Input){
		"gate on": func(*openflow.Input) {},
		"vlan":    func(in *openflow.Input) { in.VLAN = 100 },
		"v4":      func(in *openflow.Input) { in.IPv6 = false },
		"v6":      func(in *openflow.Input) { in.IPv4 = false },
	} {
		in := r.input(true, change)
		if c := r.apply(in); c.Empty() || len(c.Held) != 0 {
			t.Fatalf("%s: got the changes %+v, want some, with no held flow", name, c)
		}
		s := r.read()
		same(t, name, s.Own, openflow.Render(in))
		r.hasExactly(openflow.Render(in).String())
		fresh := bridge.New(bridge.Options{Bridge: r.bridge, Socket: r.Mgmt(r.bridge)})
		if c, err := fresh.Apply(t.Context(), openflow.Render(in)); err != nil || !c.Empty() {
			t.Errorf("%s: a new driver made the changes %+v, want none; error: %v", name, c, err)
		}
	}
}

// picot's flows for unicast are those of an ovn-kubernetes that suppresses flooding itself.
func testReference(t *testing.T, r *rig) {
	r.ofctl("replace-flows", r.file(r.Script("render", "gate-on")))
	other := func(f openflow.Flow) bool { return f.Priority != openflow.PrioritySteer }
	want := slices.DeleteFunc(r.read().Foreign, other)
	for i := range want {
		want[i].Cookie = openflow.Cookie
	}
	same(t, "unicast", slices.DeleteFunc(openflow.Render(r.input(true)), other), want)
}

func testOnOffOn(t *testing.T, r *rig) {
	r.Script("flows", "gate-off")
	others := r.read().Foreign
	if len(others) < 10 {
		t.Fatalf("the bridge has %d flows of other programs, want at least 10", len(others))
	}
	for _, gate := range []bool{true, false, true} {
		in := r.input(gate)
		r.apply(in)
		s := r.read()
		same(t, fmt.Sprintf("gate %v: own flows", gate), s.Own, openflow.Render(in))
		same(t, fmt.Sprintf("gate %v: others' flows", gate), s.Foreign, others)
	}
	if _, err := r.driver.Apply(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	s := r.read()
	same(t, "own flows after clean", s.Own, nil)
	same(t, "others' flows after clean", s.Foreign, others)
}

func testHeld(t *testing.T, r *rig) {
	in := r.input(true)
	// Of the other program's two flows, only the second has other actions than picot's.
	theirs := openflow.Render(in)[:2]
	theirs[0].Cookie = 0xdeff105
	theirs[1].Cookie = 0xdeff105
	theirs[1].Actions = openflow.Output(1)
	r.ofctl("add-flows", r.file(theirs.String()))
	others := r.read().Foreign
	c := r.apply(in)
	if len(c.Held) != 1 || c.Held[0].Match != theirs[1].Match {
		t.Errorf("got the held flows %s, want only the one whose actions differ", c.Held)
	}
	same(t, "others' flows", r.read().Foreign, others)
	if c := r.apply(in); !c.Empty() {
		t.Errorf("the second Apply made the changes %+v, want none", c)
	}
	r.ofctl("del-flows", "cookie=0xdeff105/-1")
	if c := r.apply(in); len(c.Added) != 2 || len(c.Held) != 0 {
		t.Errorf("after the other program's flows were deleted: got %+v, want 2 flows added and none held", c)
	}
	same(t, "own flows", r.read().Own, openflow.Render(in))
}

func testBadFlow(t *testing.T, r *rig) {
	r.apply(r.input(true, func(in *openflow.Input) { in.VLAN = 7 }))
	before := r.read()
	for name, bad := range map[string]openflow.Flow{
		"refused at once":       invalidFlow(),
		"refused at the commit": {Table: 254, Cookie: openflow.Cookie}, // this table is read-only
	} {
		desired := append(openflow.Render(r.input(true)), bad)
		c, err := r.driver.Apply(t.Context(), desired)
		if !errors.Is(err, bridge.ErrRejected) || !strings.Contains(err.Error(), "breth0") {
			t.Errorf("%s: got %v, want ErrRejected with the bridge's name", name, err)
		}
		t.Logf("%s: %v", name, err)
		if !c.Empty() {
			t.Errorf("%s: got the changes %+v, want none", name, c)
		}
		same(t, name, r.read().Own, before.Own)
	}
	twice := openflow.Render(r.input(true))
	twice = append(twice, twice[0])
	if _, err := r.driver.Apply(t.Context(), twice); !errors.Is(err, openflow.ErrInvalid) {
		t.Errorf("two flows with one key: got %v, want ErrInvalid", err)
	}
	if c := r.apply(r.input(true)); c.Empty() {
		t.Error("valid flows were not installed after invalid ones had been rejected")
	}
}

func testStandDown(t *testing.T, r *rig) {
	in := r.input(true)
	r.Script("flows", "gate-off")
	if c := r.apply(in); c.StoodDown || len(c.Added) != 20 {
		t.Fatalf("beside ovn-kubernetes with its gate off: got %+v, want 20 flows added", c)
	}
	others := r.read().Foreign
	events := make(chan bridge.Event, 100)
	r.watch(func(e bridge.Event) { events <- e })

	theirs := r.Script("render", "gate-on", "breth0")
	r.Script("replace", r.file(theirs))
	testkit.Until(t, "the driver reports that it has withdrawn its flows", func() bool { return stoodDown(events) })
	s := r.read()
	same(t, "own flows", s.Own, nil)
	r.hasExactly(theirs)
	if c := r.apply(in); !c.StoodDown || !c.Empty() {
		t.Errorf("second Apply: got %+v, want StoodDown and no changes", c)
	}

	r.Script("flows", "gate-off")
	testkit.Until(t, "the driver has installed its flows again", func() bool { return len(r.read().Own) == 20 })
	same(t, "their flows", r.read().Foreign, others)
}

func stoodDown(events chan bridge.Event) bool {
	select {
	case e := <-events:
		return e.Changes.StoodDown
	default:
		return false
	}
}

// An earlier version of picot may leave flows behind. A new process recognises these flows by their
// cookie alone, and removes them.
func testLeftovers(t *testing.T, r *rig) {
	old := openflow.Cookie + 7
	r.ofctl("add-flow", fmt.Sprintf("cookie=%#x,table=7,priority=1,actions=drop", old))
	r.ofctl("add-flow", fmt.Sprintf("cookie=%#x,priority=0,actions=NORMAL", old))
	r.ofctl("add-flow", "cookie=0x7069636f00000001,table=7,priority=2,actions=drop") // this cookie is not picot's
	in := r.input(true)
	fresh := bridge.New(bridge.Options{Bridge: r.bridge, Socket: r.Mgmt(r.bridge)})
	if _, err := fresh.Apply(t.Context(), openflow.Render(in)); err != nil {
		t.Fatal(err)
	}
	s := r.read()
	same(t, "own flows", s.Own, openflow.Render(in))
	same(t, "others' flows", s.Foreign, openflow.Set{{Cookie: 0x7069636f00000001, Table: 7, Priority: 2}})
}

func testRedesignation(t *testing.T, r *rig) {
	group := func(source int) openflow.Input {
		return r.input(true, func(in *openflow.Input) {
			in.Patches = in.Patches[1:]
			for i := range in.Patches {
				in.Patches[i].Source = i == source
			}
		})
	}
	r.apply(group(0))
	c := r.apply(group(2))
	if len(c.Replaced) != 18 || len(c.Added)+len(c.Deleted) != 0 {
		t.Errorf("changed %+v, want the 18 flows that name the source replaced", c)
	}
	same(t, "own flows", r.read().Own, openflow.Render(group(2)))
}
