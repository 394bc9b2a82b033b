// SPDX-License-Identifier: Apache-2.0

package testnet

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/netns"

	"picot.dev/picot/internal/testkit"
)

const prefix = "picot-test"

var counter atomic.Uint32

// NS is a named network namespace that is deleted at the end of its test.
type NS struct {
	*netns.Namespace
	Name string // the name of the namespace, as `ip netns` shows it
}

// New creates a network namespace with loopback up and duplicate address detection off, so that addresses are
// usable at once. The label becomes the last part of the namespace's name.
func New(t testing.TB, label string) *NS {
	t.Helper()
	testkit.RequireRoot(t)
	sweepOnce()

	name := fmt.Sprintf("%s-%d-%d-%s", prefix, os.Getpid(), counter.Add(1), label)
	// Register the deletion of the namespace first. Cleanups run in reverse order, so the namespace is
	// deleted after everything that the test creates in it.
	t.Cleanup(func() {
		if err := netns.Delete(context.Background(), name); err != nil {
			t.Error(err)
		}
	})
	testkit.Must(t, netns.Add(context.Background(), name))
	namespace, err := netns.Open(netns.Path(name))
	testkit.Must(t, err)
	t.Cleanup(func() { namespace.Close() })
	return &NS{Namespace: namespace, Name: name}
}

// Run runs f with the calling thread in the namespace, and fails the test if it cannot enter the namespace.
func (n *NS) Run(t testing.TB, f func()) {
	t.Helper()
	if err := n.Do(func() error {
		f()
		return nil
	}); err != nil {
		t.Fatal(err)
	}
}

// Try runs a command in the namespace, and returns its stdout and stderr together.
func (n *NS) Try(name string, args ...string) (string, error) {
	return netns.Output(n.Command(context.Background(), name, args...))
}

// Exec runs a command in the namespace and returns its output. It fails the test if the command fails.
func (n *NS) Exec(t testing.TB, name string, args ...string) string {
	t.Helper()
	out, err := n.Try(name, args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// Start runs a command in the namespace in the background. The end of the test kills the command if it is
// still running. Start skips the test if the program is missing, because nsenter would start all the same.
func (n *NS) Start(t testing.TB, name string, args ...string) *exec.Cmd {
	t.Helper()
	testkit.RequireTool(t, name)
	ctx, cancel := context.WithCancel(context.Background())
	cmd := n.Command(ctx, name, args...)
	if err := cmd.Start(); err != nil {
		cancel()
		t.Fatalf("in %s: start %s: %v", n.Name, name, err)
	}
	t.Cleanup(func() {
		cancel()
		cmd.Wait()
	})
	return cmd
}

// IP runs ip(8) in the namespace with the space-separated arguments in args, and fails the test on an error.
func (n *NS) IP(t testing.TB, args string) string {
	t.Helper()
	return n.Exec(t, "ip", strings.Fields(args)...)
}

// Sysctl sets a kernel parameter in the namespace, such as net.ipv4.ip_forward. As in sysctl(8), a slash
// stands for a dot in a device name.
func (n *NS) Sysctl(t testing.TB, name, value string) {
	t.Helper()
	testkit.Must(t, n.Namespace.Sysctl(name+"="+value))
}

// Link returns the named device, and fails the test if the device does not exist.
func (n *NS) Link(t testing.TB, name string) netlink.Link {
	t.Helper()
	l, err := n.Netlink().LinkByName(name)
	if err != nil {
		t.Fatalf("link %s in %s: %v", name, n.Name, err)
	}
	return l
}

// Up sets the named device administratively up.
func (n *NS) Up(t testing.TB, name string) {
	t.Helper()
	testkit.Must(t, n.SetUp(name))
}

// Down sets the named device administratively down.
func (n *NS) Down(t testing.TB, name string) {
	t.Helper()
	if err := n.Netlink().LinkSetDown(n.Link(t, name)); err != nil {
		t.Fatalf("set %s down in %s: %v", name, n.Name, err)
	}
}

// Addr adds addresses in CIDR form to a device, without duplicate address detection.
func (n *NS) Addr(t testing.TB, link string, cidrs ...string) {
	t.Helper()
	l := n.Link(t, link)
	for _, c := range cidrs {
		ip, ipnet, err := net.ParseCIDR(c)
		if err != nil {
			t.Fatal(err)
		}
		a := &netlink.Addr{IPNet: &net.IPNet{IP: ip, Mask: ipnet.Mask}}
		if ip.To4() == nil {
			a.Flags = unix.IFA_F_NODAD
		}
		if err := n.Netlink().AddrAdd(l, a); err != nil {
			t.Fatalf("add %s to %s in %s: %v", c, link, n.Name, err)
		}
	}
}

var sweepOnce = sync.OnceFunc(sweepDead)

// sweepDead deletes the namespaces and mounts of test processes that have exited. It ignores errors, because
// another test binary may delete the same objects at the same time.
func sweepDead() {
	namespaces, mounts := ownedBy(netns.Exited)
	for _, name := range namespaces {
		_ = netns.Delete(context.Background(), name)
	}
	for _, dir := range mounts {
		_ = unix.Unmount(dir, unix.MNT_DETACH)
		_ = os.Remove(dir)
	}
}

// ownedBy returns the test namespaces and bpffs mounts of selected processes. The function "match" gets the
// ID of the process that created each of them, and returns true to select it.
func ownedBy(match func(pid int) bool) (namespaces, mounts []string) {
	owned := func(name string) bool {
		pid := netns.Owner(prefix, name)
		return pid > 0 && match(pid)
	}
	names, _ := netns.Names()
	for _, name := range names {
		if owned(name) {
			namespaces = append(namespaces, name)
		}
	}
	all, _ := netns.BPFMounts()
	for _, m := range all {
		if owned(filepath.Base(m.Dir)) {
			mounts = append(mounts, m.Dir)
		}
	}
	return namespaces, mounts
}
