// SPDX-License-Identifier: Apache-2.0

// Package e2e tests whole clusters, with real agents and real network stacks in network namespaces. It needs root.
package e2e

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/testnet"
	"picot.dev/picot/xsk"
)

// picot is the path of the binary under test. TestMain builds the binary, unless PICOT_BINARY holds the path of an
// existing one.
var picot = os.Getenv("PICOT_BINARY")

func TestMain(m *testing.M) { os.Exit(run(m)) }

func run(m *testing.M) int {
	if picot != "" {
		return testnet.Main(m)
	}
	dir, err := os.MkdirTemp("", "picot-e2e-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	picot, err = testkit.Build(dir, "picot")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return testnet.Main(m)
}

// wholeTest is the timeout for all steps of a test together. Only a test that hangs reaches it.
const wholeTest = 20 * time.Minute

var (
	// defaults are the options of a test that is not about a transport, a port driver or a kind of veth.
	// PICOT_TRANSPORT changes their transport.
	defaults = lab.Options{Transport: model.Transport(os.Getenv("PICOT_TRANSPORT"))}
	// overNative are the options of a test that examines native packets, the routes to the locators, or the XDP program
	// and the sockets of an uplink.
	overNative = lab.Options{Transport: model.Native}
)

// withPlainVeths returns o with pods that keep the kernel's default offloads. Their ports use native XDP, or get
// offloaded tags and tunnels through af_packet.
func withPlainVeths(o lab.Options) lab.Options {
	o.PlainVeths = true
	return o
}

// overBothTransports runs a test once with each transport.
func overBothTransports(t *testing.T, test func(*testing.T, lab.Options)) {
	t.Helper()
	for _, transport := range []model.Transport{model.UDP, model.Native} {
		t.Run(string(transport), func(t *testing.T) { test(t, lab.Options{Transport: transport}) })
	}
}

// forceAFPacket is true if all labs use the port driver af_packet, regardless of their options.
var forceAFPacket = os.Getenv("PICOT_DRIVER") == "af_packet"

// requireAFXDP skips the test with PICOT_DRIVER=af_packet, and on a kernel before Linux 6.4, where the lab's pods get af_packet.
// Call it in a test that examines the XDP program of a pod's port.
func requireAFXDP(t *testing.T) {
	t.Helper()
	if forceAFPacket || !xsk.CanHandOver() {
		t.Skip("this test is about the port driver af_xdp")
	}
}

// newLab makes an empty lab. When the test ends, the lab is closed, and the agents' logs are printed if the test
// failed.
func newLab(t *testing.T, o lab.Options) *lab.Lab {
	t.Helper()
	testkit.RequireRoot(t)
	testkit.RequireTime(t)
	o.AFPacket = o.AFPacket || forceAFPacket
	o.PatientPods = true
	o.Picot = picot
	o.PreviousBuild = os.Getenv("PICOT_PREVIOUS_BUILD")
	l, err := lab.New(context.Background(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			for _, n := range l.Nodes() {
				t.Logf("log of %s:\n%s", n.Name, n.Log())
			}
		}
		if err := l.Close(); err != nil {
			t.Errorf("closing the lab: %v", err)
		}
	})
	return l
}
