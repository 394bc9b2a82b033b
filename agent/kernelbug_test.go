// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/kernel/linkmon"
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

// pluginsVeth has a name as the CNI plugin chooses them.
const pluginsVeth = "picot0123456789"

// withPluginsVeth replaces the device v1 by pluginsVeth, and returns the desired state for that. v2 becomes a veth that a
// user has prepared with the plugin's offloads, and v3 is no veth. Native XDP is all that such old kernels offer.
func (w *world) withPluginsVeth() model.State {
	w.prepareVeths()
	w.devices.FailWith(wholeTrial, 100, unix.EINVAL)
	v1 := &w.links[slices.IndexFunc(w.links, func(e linkmon.Event) bool { return e.Link.Name == "v1" })].Link
	v1.Name = pluginsVeth
	w.devices.AddDevice(v1.Index, v1.Name, 1)
	s := good()
	e := s.Endpoints[endpoint(1).EndpointKey]
	e.Interface = pluginsVeth
	s.Endpoints[e.EndpointKey] = e
	return s
}

// One AF_XDP socket makes every upgrade on such a kernel a cold start. But af_packet would lose some of the packets of a
// veth whose offloads the plugin has not turned off.
func TestOnlyThePluginsVethsUseAFPacketIfTheKernelCannotHandOverSockets(t *testing.T) {
	inWorld(t, func(w *world) {
		w.devices.RefuseHandover()
		w.startWith(w.withPluginsVeth())
		w.drivers("after the start", status.DriverPacket, status.DriverXDP, status.DriverXDP)
	})
}

// An agent that used AF_XDP has left its XDP programs on the veths.
func TestThePluginsVethsLoseTheirProgramsIfTheKernelCannotHandOverSockets(t *testing.T) {
	inWorld(t, func(w *world) {
		desired := w.withPluginsVeth()
		w.startWith(desired)
		w.die()
		w.mutations()
		w.devices.RefuseHandover()
		w.startWith(desired)
		if got, want := w.stepsOn(pluginsVeth), "remove-pin silence open up"; got != want {
			t.Errorf("steps %q, want %q", got, want)
		}
		w.drivers("after the start", status.DriverPacket, status.DriverXDP, status.DriverXDP)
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
