// SPDX-License-Identifier: Apache-2.0

package linkmon

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/testnet"
)

func TestMain(m *testing.M) { os.Exit(testnet.Main(m)) }

const patience = testkit.Patience

// watch runs a monitor on a network namespace, and records its events and errors.
type watch struct {
	mu     sync.Mutex
	calls  int
	events []Event
	errs   []error
	gate   chan struct{} // if not nil, the event handler blocks on this channel in each call
}

func start(t *testing.T, n *testnet.NS, o Options) *watch {
	t.Helper()
	return startGated(t, n, o, nil)
}

func startGated(t *testing.T, n *testnet.NS, o Options, gate chan struct{}) *watch {
	t.Helper()
	w := &watch{gate: gate}
	ns := netns.NsHandle(n.FD())
	o.NetNS = &ns
	o.OnError = func(err error) {
		w.mu.Lock()
		w.errs = append(w.errs, err)
		w.mu.Unlock()
	}
	m, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		m.Run(ctx, func(events []Event) {
			w.mu.Lock()
			w.calls++
			w.events = append(w.events, events...)
			w.mu.Unlock()
			if w.gate != nil {
				<-w.gate
			}
		})
	}()
	t.Cleanup(func() {
		cancel()
		<-ended
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	})
	testkit.Eventually(t, "in sync", func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.calls == 0 {
			return fmt.Errorf("no call yet")
		}
		return nil
	})
	return w
}

// expect waits for an event whose text is want, and discards that event and all earlier events.
func (w *watch) expect(t *testing.T, want string) Event {
	t.Helper()
	var found Event
	testkit.Eventually(t, want, func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		for i, e := range w.events {
			if e.Kind.String()+" "+e.Link.Name == want {
				found = e
				w.events = w.events[i+1:]
				return nil
			}
		}
		return fmt.Errorf("the only events were: %s", script(w.events))
	})
	return found
}

func TestRealLinks(t *testing.T) {
	n, other := testnet.New(t, "mon"), testnet.New(t, "other")
	testnet.Veth(t, testnet.End{NS: n, Name: "old"}, testnet.End{NS: other, Name: "peer"})
	w := start(t, n, Options{Resync: time.Hour})
	w.expect(t, "added lo")
	if e := w.expect(t, "added old"); !e.Link.Up || e.Link.Type != "veth" || e.Link.MTU != 1500 {
		t.Errorf("the existing link is %+v, want a veth that is up with MTU 1500", e.Link)
	}

	n.IP(t, "link add v0 type veth peer name v1")
	w.expect(t, "added v0")
	n.Up(t, "v0")
	n.Up(t, "v1")
	w.expect(t, "up v0")
	n.Down(t, "v1") // v0 loses its carrier when its peer goes down
	if e := w.expect(t, "down v0"); !e.Link.Admin || e.Link.Carrier {
		t.Errorf("after the loss of the carrier, the link is %+v", e.Link)
	}
	n.Up(t, "v1")
	w.expect(t, "up v0")
	n.Down(t, "v0")
	if e := w.expect(t, "down v0"); e.Link.Admin {
		t.Errorf("after it was set down, the link is %+v", e.Link)
	}
	n.IP(t, "link set v0 mtu 1400")
	if e := w.expect(t, "mtu-changed v0"); e.Link.MTU != 1400 || e.Old.MTU != 1500 {
		t.Errorf("the MTU is %d and was %d, want 1400 and 1500", e.Link.MTU, e.Old.MTU)
	}
	n.IP(t, "link set v0 name w0")
	if e := w.expect(t, "renamed w0"); e.Old.Name != "v0" {
		t.Errorf("the old name is %q, want v0", e.Old.Name)
	}
	n.IP(t, "link set w0 address 02:00:00:00:00:77")
	if e := w.expect(t, "changed w0"); e.Link.MAC != "02:00:00:00:00:77" {
		t.Errorf("the MAC is %q, want the new one", e.Link.MAC)
	}
	n.IP(t, "link set w0 netns "+other.Name)
	w.expect(t, "removed w0")
	other.IP(t, "link set w0 netns "+n.Name)
	w.expect(t, "added w0")
	n.IP(t, "link del w0")
	w.expect(t, "removed w0")
	if len(w.errs) != 0 {
		t.Errorf("the monitor reported errors: %v", w.errs)
	}
}

// When a device leaves its bridge, the monitor reports the device as changed, not as removed.
func TestBridgePortLeaving(t *testing.T) {
	n := testnet.New(t, "br")
	n.IP(t, "link add br0 type bridge")
	n.IP(t, "link add v0 type veth peer name v1")
	n.IP(t, "link set v0 master br0 up")
	w := start(t, n, Options{Resync: time.Hour})
	w.expect(t, "added v0")
	n.IP(t, "link set v0 nomaster")
	if e := w.expect(t, "changed v0"); e.Link.Master != 0 {
		t.Errorf("the master is %d, want none", e.Link.Master)
	}
	n.IP(t, "link set v0 mtu 1300")
	w.expect(t, "mtu-changed v0")
	for _, e := range w.events {
		if e.Kind == Removed {
			t.Errorf("unexpected removal event: %s", e)
		}
	}
}

// A device is deleted, and a new device immediately gets the same name. The two netlink messages may or may not arrive
// in one batch. Either way, the monitor must not report the new device before the removal of the old device.
func TestSameNameNewIndex(t *testing.T) {
	n := testnet.New(t, "same")
	n.IP(t, "link add v0 type veth peer name v1")
	old := n.Link(t, "v0").Attrs().Index
	w := start(t, n, Options{Resync: time.Hour})
	n.IP(t, "link del v0")
	n.IP(t, "link add v0 type veth peer name v1")
	fresh := n.Link(t, "v0").Attrs().Index
	if fresh == old {
		t.Fatalf("the kernel reused index %d", old)
	}
	testkit.Eventually(t, "the removal of the old device and then the new device", func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		gone := false
		for _, e := range w.events {
			if e.Old.Index == old && (e.Kind == Removed || e.Kind == Replaced) {
				gone = true
			}
			if e.Link.Index == fresh && (e.Kind == Added || e.Kind == Replaced) {
				if !gone {
					t.Fatalf("the new device was reported before the removal of the old one: %s", script(w.events))
				}
				return nil
			}
		}
		return fmt.Errorf("the events were: %s", script(w.events))
	})
}

// If the netlink socket overflows while the handler is busy, the monitor subscribes again and reports the changes
// that it missed, including deletions.
func TestOverflowResubscribes(t *testing.T) {
	n := testnet.New(t, "nobufs")
	n.IP(t, "link add gone type veth peer name gone-peer")
	n.IP(t, "link add kept type veth peer name kept-peer")
	gate := make(chan struct{})
	w := startGated(t, n, Options{Resync: time.Hour, ReceiveBuffer: 4096}, gate)
	kept := n.Link(t, "kept")
	for i := range 1500 {
		if err := n.Netlink().LinkSetMTU(kept, 1400+i%2); err != nil {
			t.Fatal(err)
		}
	}
	n.IP(t, "link del gone")
	n.IP(t, "link set kept mtu 1234")
	close(gate)
	w.expect(t, "removed gone")
	testkit.Eventually(t, "last MTU told", func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		mtu := 0
		for _, e := range w.events {
			if e.Link.Name == "kept" {
				mtu = e.Link.MTU
			}
		}
		if mtu != 1234 { // the MTU change follows the removal, because a batch reports removals first
			return fmt.Errorf("mtu %d", mtu)
		}
		return nil
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.errs) == 0 || !strings.Contains(w.errs[0].Error(), "no buffer space") {
		t.Errorf("the socket did not overflow: %v", w.errs)
	}
}

// The periodic dump of all devices finds a deletion whose netlink message was lost. The test simulates the lost message
// by giving the tracker a device that does not exist.
func TestPeriodicDumpFindsLostDeletion(t *testing.T) {
	n := testnet.New(t, "dump")
	n.IP(t, "link add v0 type veth peer name v1")
	ns := netns.NsHandle(n.FD())
	m, err := New(Options{NetNS: &ns, Resync: 20 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	tracker := NewTracker(m.o.Damping)
	ghost := Link{Index: 4242, Name: "ghost", Type: "veth"}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	planted, found := false, false
	m.session(ctx, tracker, func(events []Event) {
		// Add the fake device after the first dump, so that only a periodic dump can notice that the kernel lacks it.
		if !planted {
			planted = true
			tracker.Update(time.Now(), ghost)
			tracker.Flush(time.Now())
			return
		}
		if script(events) == "removed ghost(4242)" {
			found = true
			cancel()
		}
	})
	if !found {
		t.Fatal("the lost deletion was never found")
	}
}

func TestNewInTheCallersNamespace(t *testing.T) {
	n := testnet.New(t, "here")
	if err := n.Netlink().LinkAdd(&netlink.Veth{Name: "only-here", PeerName: "its-peer"}); err != nil {
		t.Fatal(err)
	}
	var m *Monitor
	n.Run(t, func() {
		var err error
		m, err = New(Options{})
		if err != nil {
			t.Fatal(err)
		}
	})
	defer m.Close()
	links, err := m.dump()
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range links {
		if l.Name == "only-here" {
			return
		}
	}
	t.Errorf("New did not open the calling thread's namespace: %+v", links)
}

// The kernel sends no message when a veth gets or loses its peer, so a peer's index would soon be wrong.
func TestOnlyStackedDevicesHaveAParent(t *testing.T) {
	n := testnet.New(t, "parents")
	n.IP(t, "link add early type veth peer name early-peer")
	w := start(t, n, Options{Resync: time.Hour})
	n.IP(t, "link add late type veth peer name late-peer")
	for _, name := range []string{"early", "late"} {
		if l := w.expect(t, "added "+name).Link; l.Parent != 0 {
			t.Errorf("the veth %s has the parent %d, want none", name, l.Parent)
		}
	}
	n.IP(t, "link add stacked link late type macvlan")
	want := n.Link(t, "late").Attrs().Index
	if l := w.expect(t, "added stacked").Link; l.Parent != want {
		t.Errorf("the macvlan has the parent %d, want %d", l.Parent, want)
	}
}
