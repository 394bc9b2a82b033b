// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"errors"
	"testing"

	"picot.dev/picot/agent/manager"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/xsk/xdp"
)

// successor returns a pair whose agent knows both nodes, and has applied nothing yet.
func successor(t *testing.T, transport model.Transport) *pair {
	p := newPair(t, transport)
	p.onDesired(model.Delta{Nodes: map[string]*model.Node{p.self.Name: p.self, p.peer.Name: p.peer}})
	return p
}

func TestRolloutOfNativeIsRefusedBeforeTheTakeover(t *testing.T) {
	old := &status.Status{
		UDP:     &status.Uplink{Up: true},
		Uplinks: []status.Uplink{{Device: uplinkName, Up: true, Idle: "this node is set to udp"}},
	}
	for want, obstacle := range map[finding.Code]func(*pair){
		"":                              func(*pair) {},
		finding.UplinkHasForeignProgram: func(p *pair) { p.devices.PlantForeign(uplinkIndex) },
		finding.UplinkHasTooManyQueues:  func(p *pair) { p.devices.AddDevice(uplinkIndex, uplinkName, 4) },
		finding.UplinkUnsuitable:        func(p *pair) { p.kernel.SetLinkAddresses(uplinkIndex) },
	} {
		p := successor(t, model.Native)
		obstacle(p)
		err := p.CanReplace(old, 0)
		if got, _ := errors.AsType[finding.Finding](err); got.Code != want || (err == nil) != (want == "") {
			t.Errorf("got %v, want the code %q", err, want)
		}
		if p.devices.Tries("attach "+uplinkName) > 0 {
			t.Errorf("%q: the check has reset the card that carries the old agent's traffic", want)
		}
	}
}

func TestRolloutOfUDPKeepsAGenericProgramUntilTheOthersKnow(t *testing.T) {
	p := successor(t, model.UDP)
	old, err := p.devices.Attach(xdp.AttachOptions{
		IfIndex: uplinkIndex, Name: uplinkName, Kind: xdp.Uplink, Mode: xdp.Generic, Queues: 1, Locator: p.self.Locator,
	})
	if err != nil {
		t.Fatal(err)
	}
	p.Inherit(manager.Inventory{Uplinks: []manager.OpenUplink{{Device: uplinkName, IfIndex: uplinkIndex}}})
	if got := p.ups.all[0].program; got == nil || !got.Reused() || got.Mode() != old.Mode() {
		t.Error("the new agent has not taken over the old agent's program")
	}
}
