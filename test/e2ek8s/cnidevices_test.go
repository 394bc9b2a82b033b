// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/containernetworking/cni/libcni"
	"github.com/containernetworking/cni/pkg/types"
	current "github.com/containernetworking/cni/pkg/types/100"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
	"picot.dev/picot/test/lab/testnet"
)

// offer holds the arguments of "ip link set" that make a node's device available to the Kubernetes namespace of the
// test's pods.
const offer = " alias picot.dev/allowed-namespaces=other,default"

// runIP runs commands of ip(8) on the runtime's node.
func runIP(r *kubelab.Runtime, commands ...string) {
	r.Cluster.T.Helper()
	for _, args := range commands {
		_, err := r.Node.Run(testkit.Context(r.Cluster.T), "ip", strings.Fields(args)...)
		testkit.Must(r.Cluster.T, err)
	}
}

// openTap opens a tap device as QEMU does. The function "do" selects the network namespace.
func openTap(t *testing.T, do func(func() error) error, name string, flags uint16) (f *os.File) {
	t.Helper()
	testkit.Must(t, do(func() error {
		request, err := unix.NewIfreq(name)
		if err != nil {
			return err
		}
		fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
		if err != nil {
			return err
		}
		const checksumTSO4TSO6 = unix.TUN_F_CSUM | unix.TUN_F_TSO4 | unix.TUN_F_TSO6
		request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI | unix.IFF_VNET_HDR | flags)
		err = errors.Join(unix.IoctlIfreq(fd, unix.TUNSETIFF, request), unix.IoctlSetInt(fd, unix.TUNSETOFFLOAD, checksumTSO4TSO6))
		f = os.NewFile(uintptr(fd), name)
		return err
	}))
	return f
}

// boot simulates a hypervisor: it copies frames between a tap device and a guest. The guest gets the MAC and the
// addresses from the result of ADD. stop closes the tap.
func boot(t *testing.T, tap *os.File, result *current.Result) (guest *kubelab.Sandbox, stop func()) {
	t.Helper()
	guest = &kubelab.Sandbox{NS: testnet.New(t, "guest"), PodName: "the guest"}
	card := openTap(t, guest.Do, "eth0", 0)
	i := result.Interfaces[*result.IPs[0].Interface]
	guest.IP(t, fmt.Sprintf("link set eth0 address %s mtu %d up", i.Mac, i.Mtu))
	guest.Addr(t, "eth0", kubelab.AddressesOf(result)...)
	var pumps sync.WaitGroup
	for from, to := range map[*os.File]*os.File{tap: card, card: tap} {
		pumps.Go(func() {
			for frame := make([]byte, 1<<17); ; {
				n, err := from.Read(frame)
				if err != nil {
					return
				}
				_, _ = to.Write(frame[:n]) // the write fails while the device is down
			}
		})
	}
	stop = func() {
		_, _ = tap.Close(), card.Close()
		pumps.Wait()
	}
	t.Cleanup(stop)
	return guest, stop
}

// attachPeer attaches a pod to red on node2. The returned function fails the test unless a sandbox can ping that pod over
// IPv4 and IPv6, and exchange TCP data with it.
func attachPeer(c *kubelab.Cluster) (m *kubelab.Member, reached func(from *kubelab.Sandbox)) {
	r := c.Runtime(c.N2)
	m = &kubelab.Member{Runtime: r, List: r.Config("1.1.0", `"network": "red"`), Sandbox: r.NewSandbox("peer", "")}
	m.Conf.CapabilityArgs = map[string]any{"ips": []string{"10.0.0.99", "fd00:10::99"}}
	c.AttachAll([]*kubelab.Member{m})
	return m, func(from *kubelab.Sandbox) {
		c.T.Helper()
		pings(c, from, "10.0.0.99")
		pings(c, from, "fd00:10::99")
		uploads(c.T, from, m.Sandbox, "10.0.0.99")
	}
}

// uploads sends 1 MiB over TCP to an echo server, and fails the test unless the same bytes return. If the sender is a
// guest, this tests TCP segmentation offload on the guest's tap device.
func uploads(t *testing.T, from, to *kubelab.Sandbox, address string) {
	t.Helper()
	var listener net.Listener
	var conn net.Conn
	testkit.Must(t, to.Do(func() (err error) {
		listener, err = net.Listen("tcp", address+":0")
		return err
	}))
	defer listener.Close()
	testkit.Must(t, from.Do(func() (err error) {
		conn, err = net.Dial("tcp", listener.Addr().String())
		return err
	}))
	defer conn.Close()
	echo, err := listener.Accept()
	testkit.Must(t, err, conn.SetDeadline(time.Now().Add(4*time.Minute)))
	defer echo.Close()
	sent := bytes.Repeat([]byte("0123456789abcdef"), 1<<16)
	got := make([]byte, 1<<20)
	go func() { _, _ = io.Copy(echo, echo) }()
	go func() { _, _ = conn.Write(sent) }() // if the write fails, the read below fails too
	if _, err := io.ReadFull(conn, got); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("%s did not get a correct echo from %s: %v", from.PodName, to.PodName, err)
	}
}

func wantError(t *testing.T, what string, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("%s: %v, want %q", what, err, text)
	}
}

// A hypervisor in the pod opens the tap that the plugin created, and the hypervisor's guest reaches another node.
func TestCNITap(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	c.AddRed()
	c.StartAgents(0)
	peer, reached := attachPeer(c)
	r := c.Runtime(c.N1)
	vm := r.NewSandbox("vm", "")
	devices := func() string { return vm.IP(t, "-brief link show") }
	empty := devices()
	for fields, flags := range map[string]uint16{`"multiQueue": false`: 0, `"multiQueue": true`: unix.IFF_MULTI_QUEUE} {
		list := r.Config("1.1.0", `"network": "red", "deviceType": "tap", `+fields)
		result, err := r.Add(list, vm)
		testkit.Must(t, err)
		if out := vm.IP(t, "-oneline address show"); strings.Count(out, "inet") != strings.Count(out, "scope host") {
			t.Errorf("the pod has addresses of its own:\n%s", out)
		}
		// The multi-queue tap is tested with af_packet. The agent must move the port that is already open to that driver.
		driver := status.DriverXDP
		if flags != 0 {
			driver = status.DriverPacket
		}
		testkit.Must(t, c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, lab.PortDriver(driver)))
		for _, n := range []*lab.Node{c.N1, c.N2} {
			testkit.Until(t, "all ports have the Network's driver", func() bool {
				s, err := n.Status(t.Context())
				return err == nil && s.PortsUsed == len(s.Ports) &&
					!slices.ContainsFunc(s.Ports, func(p status.Port) bool { return !p.Up || p.Driver != driver })
			})
		}
		testkit.Must(t, r.Connected(list, vm))
		guest, stop := boot(t, openTap(t, vm.Do, "net1", flags), result)
		reached(guest)
		stop()
		if out := vm.Exec(t, "tc", "filter", "show", "dev", "net1", "ingress"); !strings.Contains(out, "Redirect") {
			t.Errorf("the tap has lost its redirect when the hypervisor ended: %s", out)
		}
		testkit.Must(t, r.Del(list, vm), r.Del(list, vm))
		if now := devices(); now != empty {
			t.Errorf("devices of the pod after DEL:\n%s", now)
		}
	}

	list := r.Config("1.1.0", `"network": "red", "deviceType": "tap"`)
	vm.Conf.CapabilityArgs = map[string]any{"ips": []string{"10.0.0.99"}}
	_, err := r.Add(list, vm)
	wantCode(t, "ADD with the address of another pod", err, types.ErrTryAgainLater, "address is taken")
	if now := devices(); now != empty {
		t.Errorf("devices of the pod after an ADD that failed:\n%s", now)
	}
	vm.Conf.CapabilityArgs = nil
	vm.IP(t, "tuntap add net1 mode tap")
	before := devices()
	_, err = r.Add(list, vm)
	wantError(t, "a tap of that name exists", err, "already has an interface")
	testkit.Must(t, r.Del(list, vm))
	if now := devices(); now != before {
		t.Errorf("devices of the pod after ADD and DEL:\n%s\nbefore:\n%s", now, before)
	}
	vm.Conf.NetNS = "" // the namespace is gone
	testkit.Must(t, r.Del(list, vm))
	c.DetachAll([]*kubelab.Member{peer})
	wantNothing(c)
}

// An existing device of the node can be the port of only one pod at a time. DEL and GC restore the device's settings.
func TestCNIExistingDevice(t *testing.T) {
	t.Parallel()
	c := kubelab.NewWith(t, apitest.Options{}, "--sweep-grace=1ms") // by default a restarted agent waits a minute before it restores devices
	c.AddRed()
	c.StartAgents(0)
	peer, reached := attachPeer(c)
	r := c.Runtime(c.N1)
	// Bring the device up once, because the kernel adds a device's qdisc when the device first comes up.
	runIP(r, "tuntap add vm0 mode tap vnet_hdr", "link set vm0 up", "link set vm0 down"+offer)
	before := testnet.NodeState(t, c.N1.Netns(), "vm0")
	restored := func(what string) {
		t.Helper()
		testnet.SameNodeState(t, what, c.N1.Netns(), before, "vm0")
	}
	list := r.Config("1.1.0", `"network": "red", "device": "vm0"`)
	a, b := r.NewSandbox("a", ""), r.NewSandbox("b", "")

	tap := openTap(t, c.N1.Do, "vm0", 0)
	result, err := r.Add(list, a)
	testkit.Must(t, err)
	guest, stop := boot(t, tap, result)
	_, err = r.Add(list, b)
	wantCode(t, "a second pod", err, types.ErrTryAgainLater, "attached to another pod")
	testkit.Must(t, r.Del(list, b), r.GC(list, a), r.Connected(list, a))
	reached(guest)
	stop()
	testkit.Must(t, r.Del(list, a), r.Del(list, a))
	restored("DEL")

	// ADD succeeds even if no hypervisor has opened the tap yet.
	_, err = r.Add(list, a)
	// Use a new runtime for GC. With the old runtime, libcni would itself send DEL for the pods in its cache.
	testkit.Must(t, err, c.Runtime(c.N1).GC(list))
	restored("GC")

	// The next pod gets the device even if the agent was down during DEL.
	_, err = r.Add(list, a)
	testkit.Must(t, err, c.N1.Kill(), r.Del(list, a), c.N1.Start(testkit.Context(t)))
	c.AttachAll([]*kubelab.Member{{Runtime: r, List: list, Sandbox: b}})
	testkit.Must(t, r.Connected(list, b), r.Del(list, b))
	restored("DEL of the next pod")

	// Simulate SR-IOV: rep0 is the representor, and another plugin moves its peer vf0 into the pod and back.
	runIP(r, "link add rep0 type veth peer name vf0", "link set rep0 mtu 1446"+offer, "link set vf0 mtu 1446 address 02:00:00:00:0f:00")
	list, err = libcni.NetworkConfFromBytes([]byte(`{"cniVersion": "1.1.0", "name": "sriov", "plugins": [
		{"type": "host-device", "device": "vf0"}, {"type": "picot", "network": "red", "device": "rep0"}]}`))
	testkit.Must(t, err)
	result, err = r.Add(list, a)
	testkit.Must(t, err)
	if i := result.Interfaces[*result.IPs[0].Interface]; len(result.Interfaces) != 2 || i.Name != "net1" || i.Mac != "02:00:00:00:0f:00" {
		t.Errorf("unexpected result of ADD: %+v", result)
	}
	reached(a)
	testkit.Must(t, r.Configured(list, a))
	testkit.Must(t, r.Del(list, a))
	runIP(r, "link show vf0", "link show rep0")

	// picot does not change the function's MAC. It refuses a request for another one, and its remedy works.
	const mac = "02:00:00:00:0f:01"
	a.Conf.Args = append(a.Conf.Args, [2]string{"MAC", mac})
	_, err = r.Add(list, a)
	wantCode(t, "a request for another MAC", err, types.ErrInvalidNetworkConfig, "put the plugin tuning between")
	testkit.Must(t, r.Del(list, a))
	list, err = libcni.NetworkConfFromBytes(fmt.Appendf(nil, `{"cniVersion": "1.1.0", "name": "sriov", "plugins": [{"type": "host-device", "device": "vf0"},
		{"type": "tuning", "dataDir": %q}, {"type": "picot", "network": "red", "device": "rep0"}]}`, t.TempDir()))
	testkit.Must(t, err)
	_, err = r.Add(list, a)
	testkit.Must(t, err)
	if link := a.IP(t, "link show net1"); !strings.Contains(link, mac) {
		t.Errorf("the function lacks the MAC %s: %s", mac, link)
	}
	reached(a)
	testkit.Must(t, r.Del(list, a))
	c.DetachAll([]*kubelab.Member{peer})
	wantNothing(c)
}

// A tenant's CNI configuration cannot claim a device that the node uses, that is not offered to the tenant's namespace,
// or that is already a port.
func TestCNITakesNoDeviceOfOthers(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	c.AddRed()
	manual := c.NewPod(c.N1, "a")
	testkit.Must(t, c.N1.Start(testkit.Context(t)), c.N1.WaitReady(testkit.Context(t), 1))
	r := c.Runtime(c.N1)
	victim, thief := r.NewSandbox("victim", ""), r.NewSandbox("thief", "")
	red := r.Config("1.1.0", `"network": "red"`)
	result, err := r.Add(red, victim)
	testkit.Must(t, err)
	runIP(r, "tuntap add plain mode tap", "tuntap add foreign mode tap", "link set foreign alias picot.dev/allowed-namespaces=default2",
		"tuntap add used mode tap", "address add 192.0.2.1/24 dev used", "link set used"+offer,
		"link add bridge0 type bridge", "tuntap add member mode tap", "link set member master bridge0"+offer,
		"link property add dev used altname other", "link set "+lab.UplinkDevice+offer, "link set "+manual.Device+offer)
	devices := []string{"plain", "foreign", "used", "member", manual.Device, result.Interfaces[0].Name}
	before := testnet.NodeState(t, c.N1.Netns(), devices...)
	for fields, text := range map[string]string{
		`"device": "plain"`:                             "offers no device plain",
		`"device": "foreign"`:                           "offers no device foreign",
		`"device": "missing"`:                           "offers no device missing",
		`"device": "other"`:                             "offers no device other",
		`"device": "used"`:                              "uses its address",
		`"device": "member"`:                            "member of bridge0",
		`"device": "../picot.sock"`:                     "invalid device",
		`"device": "` + lab.UplinkDevice + `"`:          "is an uplink",
		`"device": "` + manual.Device + `"`:             "port of another NetworkEndpoint",
		`"device": "` + result.Interfaces[0].Name + `"`: "invalid device",
		`"device": "plain", "deviceType": "tap"`:        "exclude each other",
		`"deviceID": "0000:3b:00.2"`:                    "host-device or sriov",
		`"deviceType": "tun"`:                           "invalid deviceType",
	} {
		list := r.Config("1.1.0", `"network": "red", `+fields)
		_, err := r.Add(list, thief)
		wantError(t, fields, err, text)
		testkit.Must(t, r.Del(list, thief))
	}
	testnet.SameNodeState(t, "refused pods", c.N1.Netns(), before, devices...)
	if endpoints, _, _ := c.Lists(); len(endpoints) != 2 {
		t.Errorf("%d endpoints, want the 2 from before", len(endpoints))
	}
	pings(c, victim, "10.0.0.10")
}
