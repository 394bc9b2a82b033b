// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"testing"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

func TestPortsUseAFPacketIfAFXDPWouldCrashTheKernel(t *testing.T) {
	inWorld(t, func(w *world) {
		w.devices.BreakXDP()
		w.started()
		w.drivers("after the start", status.DriverPacket, status.DriverPacket, status.DriverPacket)
		w.wantNotes(finding.KernelXDPUnsafe)
	})
}

func TestAnOldKernelGetsAFPacketAndNotes(t *testing.T) {
	inWorld(t, func(w *world) {
		w.devices.MakeOld()
		w.started()
		w.drivers("after the start", status.DriverPacket, status.DriverPacket, status.DriverPacket)
		w.wantNotes(finding.KernelLacksXDP, finding.KernelLacksLockedPorts)
	})
}

// One AF_XDP socket would make every upgrade on such a kernel a cold start. v3 is no veth, so it keeps AF_XDP.
func TestVethsUseAFPacketIfTheKernelCannotHandOverSockets(t *testing.T) {
	inWorld(t, func(w *world) {
		w.devices.RefuseHandover()
		w.prepareVeths()
		w.startWith(good())
		w.drivers("after the start", status.DriverPacket, status.DriverPacket, status.DriverXDP)
	})
}

// An agent that used AF_XDP has left its XDP programs on the veths.
func TestVethsLoseTheirProgramsIfTheKernelCannotHandOverSockets(t *testing.T) {
	inWorld(t, func(w *world) {
		w.prepareVeths()
		w.startWith(good())
		w.die()
		w.mutations()
		w.devices.RefuseHandover()
		w.startWith(good())
		if got, want := w.stepsOn("v1"), "remove-pin silence open up"; got != want {
			t.Errorf("steps %q, want %q", got, want)
		}
		w.drivers("after the start", status.DriverPacket, status.DriverPacket, status.DriverXDP)
	})
}

// wantNotes checks that the agent's status has one note with each code.
func (w *world) wantNotes(codes ...finding.Code) {
	w.t.Helper()
	var found finding.List
	w.ask(func() { found = w.agent.status().Findings })
	for _, code := range codes {
		if len(found.WithCode(code).Only(finding.Note)) != 1 {
			w.t.Errorf("the findings are %q, want one note %s", found.Strings(), code)
		}
	}
}

func TestNoNoteAboutFelixIfTheKernelRulesOutAFXDP(t *testing.T) {
	inWorld(t, func(w *world) {
		w.devices.BreakXDP()
		w.startWith(withFelix(good(), model.Felix{}))
		w.wantFelixFindings("with the kernel's bug", finding.UplinkSlowsFelix)
	})
}
