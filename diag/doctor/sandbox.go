// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/internal/netdev"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xdp"
)

// These constants name doctor's tests of kernel features, in the order in which the tests run. Each test uses
// the same code as the agent.
const (
	stepBPFFS    = "bpf pins"
	stepVeth     = "veth"
	stepBridge   = "closed bridge"
	stepLocks    = "locked ports"
	stepSocket   = "af_xdp socket"
	stepWorkload = "workload program"
	stepUplink   = "uplink program"
	stepSlot     = "xskmap"
	stepFrame    = "frame by af_xdp"
	stepTags     = "offloaded vlan tags"
	stepTakeover = "takeover of sockets"
	stepRules    = "policy rules"
	stepManaged  = "managed neighbours"
)

var allSteps = []string{stepBPFFS, stepVeth, stepBridge, stepLocks, stepSocket, stepWorkload, stepUplink, stepSlot, stepFrame, stepTags, stepTakeover, stepRules, stepManaged}

// tryKernel tests the kernel features that the agent needs, in temporary network and mount namespaces.
func tryKernel(owner routes.Owner) []Step {
	done := make(chan []Step, 1)
	go onOwnThread(func() { done <- inSandbox(owner) })
	return <-done
}

// onOwnThread runs f on an OS thread that exits afterwards. It avoids the main thread, which cannot exit and
// whose namespaces /proc/self shows.
func onOwnThread(f func()) {
	// Never unlock the OS thread, so that Go ends the thread when this goroutine returns.
	runtime.LockOSThread()
	if unix.Gettid() != unix.Getpid() {
		f()
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		f()
	}()
	<-done
	runtime.UnlockOSThread()
}

func inSandbox(owner routes.Owner) (steps []Step) {
	dir, err := os.MkdirTemp("", "picot-doctor-")
	if err != nil {
		err = fmt.Errorf("create a directory for the test (set $TMPDIR for another place): %w", err)
	} else {
		// Deferred calls run in reverse order, so the temporary directory is removed after s.close has
		// unmounted it.
		defer os.Remove(dir)
		err = leaveNamespaces()
	}
	if err != nil {
		// This is the result in the agent's pod under AppArmor, which denies mount(2).
		return []Step{{Name: "kernel features", Err: err, Skipped: true}}
	}
	s := &sandbox{dir: dir, owner: owner}
	defer s.close()
	s.run()
	return s.steps
}

// leaveNamespaces moves the calling thread into new network and mount namespaces.
func leaveNamespaces() error {
	err := unix.Unshare(unix.CLONE_FS | unix.CLONE_NEWNET | unix.CLONE_NEWNS)
	if err == nil {
		err = unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "")
	}
	if err != nil {
		return fmt.Errorf("create namespaces for the test: %w", err)
	}
	return nil
}

// sandbox holds the resources that the kernel tests create. close releases them.
type sandbox struct {
	dir   string
	owner routes.Owner
	steps []Step

	mounted           bool
	ours, other       int // the interface indexes of the two ends of the veth pair that the kernel tests use
	mem               *xsk.Memory
	socket            *xsk.Socket
	workload, locator *xdp.Program
}

func (s *sandbox) close() {
	for _, p := range []*xdp.Program{s.workload, s.locator} {
		if p != nil {
			_ = p.Detach()
		}
	}
	if s.socket != nil {
		_ = s.socket.Close()
	}
	if s.mem != nil {
		_ = s.mem.Close()
	}
	if s.mounted {
		_ = unix.Unmount(s.dir, unix.MNT_DETACH)
	}
}

// run runs the kernel tests in order, and skips each test that depends on a failed one.
func (s *sandbox) run() {
	needs := map[string][]string{
		stepBridge:   {stepVeth},
		stepLocks:    {stepBridge},
		stepSocket:   {stepVeth},
		stepWorkload: {stepVeth, stepBPFFS},
		stepUplink:   {stepVeth, stepBPFFS},
		stepSlot:     {stepWorkload, stepSocket},
		stepFrame:    {stepSlot},
		stepTags:     {stepWorkload},
		stepTakeover: {stepSocket, stepWorkload},
		stepManaged:  {stepVeth},
	}
	try := map[string]func() (string, error){
		stepBPFFS: s.mount, stepVeth: s.veth, stepBridge: s.bridge, stepLocks: s.locks,
		stepSocket: s.open, stepWorkload: s.attachWorkload, stepUplink: s.attachUplink,
		stepSlot: s.slot, stepFrame: s.frame, stepTags: s.tags, stepTakeover: takeover, stepRules: s.rules, stepManaged: s.managed,
	}
	passed := map[string]bool{}
	for _, name := range allSteps {
		if i := slices.IndexFunc(needs[name], func(first string) bool { return !passed[first] }); i >= 0 {
			s.steps = append(s.steps, Step{Name: name, Needs: needs[name][i]})
			continue
		}
		note, err := try[name]()
		passed[name] = err == nil
		// An agent needs no right to mount if the node has a bpffs already.
		skipped := name == stepBPFFS && isPermission(err)
		s.steps = append(s.steps, Step{Name: name, Err: err, Skipped: skipped, Note: note})
	}
}

func (s *sandbox) mount() (string, error) {
	if err := unix.Mount("bpf", s.dir, "bpf", 0, ""); err != nil {
		return "", fmt.Errorf("mount a bpffs: %w", err)
	}
	s.mounted = true
	return "a bpffs can be mounted", nil
}

const (
	sandboxOurs  = "pd-a"
	sandboxOther = "pd-b"
)

func (s *sandbox) veth() (string, error) {
	if _, err := netdev.AddVeth(netdev.Spec{Name: sandboxOurs}, netdev.Spec{Name: sandboxOther}, nil); err != nil {
		return "", fmt.Errorf("create a veth pair: %w", err)
	}
	for name, index := range map[string]*int{sandboxOurs: &s.ours, sandboxOther: &s.other} {
		l, err := netdev.LinkByName(name)
		if err != nil {
			return "", err
		}
		*index = l.Attrs().Index
		if err := netlink.LinkSetUp(l); err != nil {
			return "", fmt.Errorf("set a veth up: %w", err)
		}
	}
	return "veth pairs can be created", nil
}

func (s *sandbox) bridge() (string, error) {
	_, err := device.Netlink{}.CloseToNode(s.ours)
	return "keeps a port's frames from the node", err
}

var errCannotLock = errors.New("the kernel ignores IFLA_BRPORT_LOCKED")

func (s *sandbox) locks() (string, error) {
	d, err := device.Netlink{}.Query(s.ours)
	if d.CannotLock {
		return "", errCannotLock
	}
	return "a port stays closed if another program sets its bridge up", err
}

// sandboxChunks is the number of frame buffers of the AF_XDP socket that doctor opens as a test. It is small
// because the buffers count against the limit of locked memory.
const sandboxChunks = 64

func (s *sandbox) open() (note string, err error) {
	s.mem, err = xsk.NewMemory(xsk.MemoryOptions{ChunksPerShard: sandboxChunks})
	if err != nil {
		return "", err
	}
	s.socket, err = xsk.Open(s.mem, s.mem.Whole(), xsk.Options{
		IfIndex: s.ours, Fill: sandboxChunks, RX: sandboxChunks, TX: 256, Completion: 256,
		TXBudget: 256, MultiBuffer: xsk.HasMultiBuffer(), NeedWakeup: true,
	})
	if err != nil {
		return "", err
	}
	note = "bound"
	for _, f := range s.socket.Options().Fallbacks {
		note += fmt.Sprintf("; without %s (%v)", f.What, f.Err)
	}
	return note, nil
}

// sandboxLocator lies in the IPv6 documentation prefix (RFC 3849).
var sandboxLocator = netip.MustParsePrefix("2001:db8::/64")

func (s *sandbox) attach(kind xdp.Kind, index int, name string) (*xdp.Program, error) {
	o := xdp.AttachOptions{IfIndex: index, Kind: kind, Queues: 1, PinDir: filepath.Join(s.dir, "pins"), Name: name}
	if kind == xdp.Uplink {
		o.Locator = sandboxLocator
	}
	return xdp.Attach(o)
}

func (s *sandbox) attachWorkload() (note string, err error) {
	s.workload, err = s.attach(xdp.Workload, s.ours, sandboxOurs)
	if err != nil {
		return "", err
	}
	return "loaded, attached by a link in " + s.workload.Mode().String() + " mode, pinned", nil
}

func (s *sandbox) tags() (string, error) {
	if !s.workload.ReadsTags() {
		return "", errors.New("XDP programs cannot read offloaded VLAN tags")
	}
	return "the XDP program reads them", nil
}

var errNoHandover = errors.New("this kernel cannot hand over AF_XDP sockets to a new agent")

func takeover() (string, error) {
	if !xsk.CanHandOver() {
		return "", errNoHandover
	}
	return "a new agent can map the rings of the old one", nil
}

func (s *sandbox) attachUplink() (note string, err error) {
	s.locator, err = s.attach(xdp.Uplink, s.other, sandboxOther)
	if err != nil {
		return "", err
	}
	return "loaded, attached by a link in " + s.locator.Mode().String() + " mode, pinned", nil
}

func (s *sandbox) slot() (string, error) {
	return "accepts a socket", s.workload.SetSocket(0, s.socket.FD())
}

// frame sends a frame across the veth pair and waits until the AF_XDP socket receives it.
func (s *sandbox) frame() (string, error) {
	for i := range sandboxChunks / 2 {
		s.socket.Fill([]xsk.Addr{xsk.Addr(i * xsk.ChunkSize)})
	}
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return "", fmt.Errorf("packet socket: %w", err)
	}
	defer unix.Close(fd)
	// The test frame has the EtherType 0x88b5, which IEEE 802 reserves for local experiments.
	payload := append([]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 2, 0, 0, 0, 0, 1, 0x88, 0xb5}, bytes.Repeat([]byte{0x70}, 50)...)
	descs := make([]xsk.Desc, sandboxChunks)
	for until := time.Now().Add(2 * time.Second); time.Now().Before(until); {
		if err := unix.Sendto(fd, payload, 0, &unix.SockaddrLinklayer{Ifindex: s.other, Halen: 6}); err != nil {
			return "", fmt.Errorf("send a frame: %w", err)
		}
		if _, err := unix.Poll([]unix.PollFd{{Fd: int32(s.socket.FD()), Events: unix.POLLIN}}, 50); err != nil && !errors.Is(err, unix.EINTR) {
			return "", fmt.Errorf("wait for a frame: %w", err)
		}
		for _, d := range descs[:s.socket.Receive(descs)] {
			if bytes.Equal(s.mem.Frame(d.Addr, int(d.Len)), payload) {
				return "sent over a veth, redirected by the XDP program, received by the socket", nil
			}
		}
	}
	return "", errors.New("a frame sent over a veth did not reach the socket within 2s")
}

func (s *sandbox) rules() (string, error) {
	k, err := routes.Open(nil)
	if err != nil {
		return "", err
	}
	defer k.Close()
	o := s.owner
	err = errors.Join(
		k.AddRule(routes.Rule{Priority: o.Priority, Protocol: o.Protocol, Mark: o.Mark, Not: true, Table: o.GuardTable}),
		k.AddRoute(routes.Route{Table: o.GuardTable, Prefix: sandboxLocator, Metric: o.Metric, Protocol: o.Protocol, Unreachable: true}))
	return "rules by fwmark and unreachable routes can be created", err
}

var errUnmanaged = errors.New("the kernel ignores NTF_EXT_MANAGED: next hops would expire")

func (s *sandbox) managed() (string, error) {
	k, err := routes.Open(nil)
	if err != nil {
		return "", err
	}
	defer k.Close()
	key := routes.NeighborKey{Link: s.other, IP: netip.MustParseAddr("fe80::1")}
	if err := k.Manage(key, s.owner.Protocol); err != nil {
		return "", err
	}
	all, err := k.Neighbors()
	if err != nil {
		return "", err
	}
	for _, n := range all {
		if n.NeighborKey == key && n.Managed {
			return "the kernel keeps next hops resolved by itself", nil
		}
	}
	return "", errUnmanaged
}
