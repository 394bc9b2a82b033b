// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/device"
	"picot.dev/picot/agent/device/devicetest"
	"picot.dev/picot/agent/linkmon"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/internal/lab/testnet"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/k8s/external"
)

// edgeNode is the only node of a cluster, in simulated time. It holds the external port of the network red. It also
// stands in for the API server and the workers.
type edgeNode struct {
	*Reconciler
	kernel *interruptedKernel
	now    time.Time
	lease  external.Lease
	holds  bool
	sent   map[packet.MAC]int // the number of announcements of each MAC
	total  int
}

// interruptedKernel cannot list a device's addresses while err is set.
type interruptedKernel struct {
	*devicetest.Kernel
	err error
}

func (k *interruptedKernel) NodeUse(ifindex int, own []netip.Addr) (device.Use, error) {
	if k.err != nil {
		return device.Use{}, k.err
	}
	return k.Kernel.NodeUse(ifindex, own)
}

func (n *edgeNode) Get(string) (external.Lease, bool)                      { return n.lease, true }
func (n *edgeNode) Write(_ string, l external.Lease)                       { n.lease = l }
func (n *edgeNode) WriteNow(context.Context, string, external.Lease) error { return nil }
func (n *edgeNode) Err(string) error                                       { return nil }
func (n *edgeNode) Selects(string) (selected, known bool)                  { return true, true }
func (n *edgeNode) Hold(_ string, holds bool)                              { n.holds = holds }
func (n *edgeNode) Hosted(string) bool                                     { return true }
func (n *edgeNode) Event(string, bool, string, string)                     {}

func (n *edgeNode) Send(_ int, frame []byte) error {
	n.sent[packet.MAC(frame[6:])]++
	n.total++
	return nil
}

// newEdgeNode returns a node that has just opened the port. The delta d may hold the network's bindings.
func newEdgeNode(t *testing.T, vlan uint16, d model.Delta) *edgeNode {
	n := &edgeNode{kernel: &interruptedKernel{Kernel: devicetest.New()}, now: time.Now(), sent: map[packet.MAC]int{}}
	n.Reconciler = New(Config{
		NodeName: "edge", Function: srv6.DefaultFunction, Learns: true, MaxPorts: 4, RunDir: t.TempDir(), Devices: n.kernel,
		Log: slog.New(slog.DiscardHandler),
	})
	n.SetDataPath(DataPath{Sockets: n.kernel, Sender: n})
	n.SetExternalAPI(n)
	n.kernel.AddDevice(2, "eth1", 1)
	n.ports.links["eth1"] = linkmon.Link{Name: "eth1", Index: 2, MTU: 1500, Admin: true, Up: true}
	d.Networks = map[string]*model.Network{"red": {Name: "red", ID: 100, External: model.External{Device: "eth1", VLAN: vlan}}}
	n.change(d)
	for end := n.now.Add(time.Minute); !n.active(); n.run(edgeStep) {
		if n.now.After(end) {
			t.Fatalf("the port stays closed: %v", n.externals.problems())
		}
	}
	return n
}

func (n *edgeNode) change(d model.Delta) {
	n.tables.apply(d)
	n.externals.onDesired(d)
}

func (n *edgeNode) active() bool { return len(n.ports.attached) > 0 }

const edgeStep = 5 * time.Millisecond

func (n *edgeNode) run(d time.Duration) {
	for range d / edgeStep {
		n.now = n.now.Add(edgeStep)
		n.Elect(n.now)
		n.externals.sync(n.now)
		n.externals.announce(n.now)
	}
}

func TestADeletedNetworkLeavesNothingOnItsHolder(t *testing.T) {
	for vlan, undone := range map[uint16]string{0: "unguard eth1", 7: "remove-vlan picot2.7"} {
		n := newEdgeNode(t, vlan, model.Delta{})
		n.change(model.Delta{Networks: map[string]*model.Network{"red": nil}})
		n.run(edgeStep)
		saved, err := loadHolders(n.config.RunDir)
		testnet.Must(t, err)
		if n.active() || n.holds || len(saved)+len(n.tables.failures) > 0 || !n.NextElection().IsZero() {
			t.Errorf("VLAN %d: open %v, watches %v, saved %v, failures %v", vlan, n.active(), n.holds, saved, n.tables.failures)
		}
		if done := n.kernel.Mutations(); !slices.Contains(done, undone) || len(n.kernel.PortSockets(1)) > 0 {
			t.Errorf("VLAN %d: the kernel saw %v, want a closed socket and %q", vlan, done, undone)
		}
	}
}

func TestAHolderAnnouncesOnlyInsideMACsAtALimitedRate(t *testing.T) {
	const inside = 500
	mac := func(i int) packet.MAC { return packet.MACFromUint64(0x020000000100 + uint64(i)) }
	d := model.Delta{Nodes: map[string]*model.Node{"other": {Name: "other", Locator: hopLocator(1).Prefix()}}}
	for i := range inside {
		d.SetBinding(model.MACKey("red", mac(i)), &model.Binding{Node: "other"})
	}
	d.SetBinding(model.MACKey("red", mac(inside)), &model.Binding{Node: "edge", Endpoint: model.ExternalEndpoint("red")})
	n := newEdgeNode(t, 0, d)
	for range 10 * time.Second / announceEvery {
		before := n.total
		if n.run(announceEvery); n.total-before > announceBatch {
			t.Fatalf("%d announcements within %v", n.total-before, announceEvery)
		}
	}
	for i := range inside {
		if got := n.sent[mac(i)]; got != announceTimes {
			t.Fatalf("%s was announced %d times", mac(i), got)
		}
	}
	if len(n.sent) != inside {
		t.Errorf("%d MACs were announced, but only %d are inside", len(n.sent), inside)
	}
}

func TestAnInterruptedCheckOfTheDeviceChangesNothing(t *testing.T) {
	n := newEdgeNode(t, 0, model.Delta{})
	for _, err := range []error{unix.EINTR, unix.EMFILE, unix.ENOBUFS} {
		n.kernel.err = err
		n.run(2 * checkEvery)
		if done := n.kernel.Mutations(); !n.active() || slices.Contains(done, "unguard eth1") {
			t.Fatalf("%v: the port is open: %v, after %v", err, n.active(), done)
		}
	}
	n.kernel.err = nil
	n.kernel.Use(2, true)
	if n.run(2 * checkEvery); n.active() {
		t.Error("the port stays open on a device that the node uses")
	}
}

// A holder that cannot open its port must leave it to another node, even if it cannot check the device either.
func TestAHolderWithoutFileDescriptorsReportsAClosedPort(t *testing.T) {
	n := newEdgeNode(t, 0, model.Delta{})
	x := n.externals.all["red"]
	n.externals.close(n.now, x)
	n.kernel.err = unix.EMFILE
	if n.run(2 * checkEvery); x.fault == "" || n.holds {
		t.Errorf("the fault is %q, and the node holds the port: %t", x.fault, n.holds)
	}
}

// The guard blocks the node's own traffic on a device. So it must go when an administrator gives the device an address.
func TestADeviceIsGuardedOnlyWhileTheNodeDoesNotUseIt(t *testing.T) {
	n := newEdgeNode(t, 0, model.Delta{})
	for _, step := range []struct {
		used bool
		want string
	}{{true, "unguard eth1"}, {false, "guard eth1"}} {
		n.kernel.Mutations()
		n.kernel.Use(2, step.used)
		n.run(2 * checkEvery)
		if done := n.kernel.Mutations(); !slices.Contains(done, step.want) {
			t.Errorf("the node uses the device: %t; the kernel saw %q, want %q", step.used, done, step.want)
		}
	}
}
