// SPDX-License-Identifier: Apache-2.0

package testnet

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/netns"

	"picot.dev/picot/internal/testkit"
)

// NodeDevice is a network device that a node may have, and that picot must refuse as the interface of a
// NetworkEndpoint.
type NodeDevice struct {
	// Name is the device's name. Why is a text that must appear in the error with which the agent refuses the
	// device.
	Name, Why string
	make      string // the ip(8) commands that create the device, with DEV in place of its name
}

const (
	veth  = "link add DEV type veth peer name p-DEV; link set DEV up; "
	lower = "link add p-DEV type veth peer name q-DEV; link add link p-DEV DEV type "
)

var nodeDevices = []NodeDevice{
	{"lo", "loopback", ""},

	// picot must refuse the following devices because the node itself uses them, although their type, such as
	// veth, would suit a workload.
	{"addr4", "uses its address 192.0.2.1", veth + "addr add 192.0.2.1/24 dev DEV"},
	{"addr6", "uses its address 2001:db8:1::1", veth + "addr add 2001:db8:1::1/64 dev DEV nodad"},
	{"addrdown", "uses its address 192.0.2.9", "link add DEV type veth peer name p-DEV; addr add 192.0.2.9/24 dev DEV"},
	{"addrglob", "uses its address 169.254.169.254", veth + "addr add 169.254.169.254/32 dev DEV"},
	{"route4", "route to 198.51.100.0/24", veth + "route add 198.51.100.0/24 dev DEV"},
	{"route6", "route to 2001:db8:2::/48", veth + "-6 route add 2001:db8:2::/48 dev DEV"},
	{"default4", "route to 0.0.0.0/0", veth + "route add default dev DEV metric 9000"},
	{"default6", "route to ::/0", veth + "-6 route add default dev DEV metric 9000"},
	{"table4", "route to 203.0.113.0/24", veth + "route add 203.0.113.0/24 dev DEV table 999"},
	{"multi4", "route to 198.51.101.0/24", veth + "link set p-DEV up; route add 198.51.101.0/24 nexthop dev DEV nexthop dev p-DEV"},
	{"tap4", "uses its address 192.0.2.65", "tuntap add DEV mode tap; addr add 192.0.2.65/26 dev DEV; link set DEV up"},
	{"tap6", "uses its address 2001:db8:3::1", "tuntap add DEV mode tap; link set DEV up; addr add 2001:db8:3::1/64 dev DEV nodad"},
	{"member0", "member of bridge1", "link add bridge1 type bridge; link add DEV type veth peer name p-DEV; link set DEV master bridge1 up"},
	{"tapmember", "member of bridge2", "link add bridge2 type bridge; tuntap add DEV mode tap; link set DEV master bridge2 up"},
	{"mvparent", "stacked on it", veth + "link add link DEV mvchild type macvlan"},
	{"vxlower", "stacked on it", veth + "link add vx-DEV type vxlan id 6 dstport 4790 dev DEV"},

	// picot must refuse the following devices because of their type, which workloads never use.
	{"bridge0", "it has type bridge", "link add DEV type bridge; link set DEV up"},
	{"ifb0x", "it has type ifb", "link add DEV type ifb; link set DEV up"},
	{"dummy0x", "it has type", "link add DEV type dummy; link set DEV up"},
	{"bond0x", "it has type", "link add DEV type bond"},
	{"team0x", "it has type", "link add DEV type team"},
	{"vrf0x", "it has type", "link add DEV type vrf table 77"},
	{"nlmon0x", "it has type", "link add DEV type nlmon"},
	{"vcan0x", "it has type", "link add DEV type vcan"},
	{"wg0x", "it has type", "link add DEV type wireguard"},
	{"tun0x", "not Ethernet", "tuntap add DEV mode tun; link set DEV up"},
	{"vlan0x", "it has type", lower + "vlan id 5"},
	{"mvlan0", "it has type macvlan", lower + "macvlan; link set DEV up"},
	{"mvtap0", "it has type macvtap", lower + "macvtap; link set DEV up"},
	{"ipvlan0x", "it has type", lower + "ipvlan"},
	{"ipvtap0x", "it has type", lower + "ipvtap"},
	{"macsec0x", "it has type", lower + "macsec"},
	{"hsr0x", "it has type", "link add p-DEV type veth peer name q-DEV; link add DEV type hsr slave1 p-DEV slave2 q-DEV"},
	{"vxlan0", "it has type vxlan", "link add DEV type vxlan id 5 dstport 4789 local 192.0.2.1; link set DEV up"},
	{"geneve0x", "it has type", "link add DEV type geneve id 5 remote 192.0.2.2"},
	{"bareudp0x", "it has type", "link add DEV type bareudp dstport 6635 ethertype ip"},
	{"xfrm0x", "it has type", "link add DEV type xfrm dev lo if_id 5"},
}

// AddNodeDevices creates one of each kind of device that picot must refuse as a workload's interface, in the
// named network namespace at path. It logs and skips the kinds that the kernel does not support. The kernel
// in test/lab/vm supports all of them. IP tunnels are among them only with the build tag vm.
func AddNodeDevices(t testing.TB, path string) (made []NodeDevice) {
	t.Helper()
	var lacks []string
	for _, d := range slices.Concat(nodeDevices, tunnelDevices) {
		if err := d.add(path); err != nil {
			lacks = append(lacks, d.Name)
			continue
		}
		made = append(made, d)
	}
	t.Logf("%d kinds of devices; this kernel makes no %s", len(made), strings.Join(lacks, ", "))
	if len(made) < 20 {
		t.Fatal("want at least 20")
	}
	return made
}

func (d *NodeDevice) add(path string) error {
	for c := range strings.SplitSeq(d.make, ";") {
		c = strings.TrimSpace(c)
		if c == "" {
			continue
		}
		if _, err := ipAt(path, strings.ReplaceAll(c, "DEV", d.Name)); err != nil {
			return err
		}
	}
	return nil
}

func ipAt(path, args string) (string, error) {
	return netns.Output(exec.Command("ip", append([]string{"-n", filepath.Base(path)}, strings.Fields(args)...)...))
}

// timers matches the bridge timers in the output of ip(8), whose values change all the time.
var timers = regexp.MustCompile(`\w+_timer +\S+`)

// NodeState returns the links, addresses, routes, rules and per-device sysctls of the named network namespace
// at path, as sorted lines of text. If devices are given, it returns only the lines that mention one of them.
func NodeState(t testing.TB, path string, devices ...string) string {
	t.Helper()
	var lines []string
	add := func(line string) {
		named := slices.ContainsFunc(devices, func(d string) bool { return strings.Contains(line, d) })
		line = timers.ReplaceAllString(strings.TrimSpace(line), "")
		if len(devices) == 0 || named {
			lines = append(lines, line)
		}
	}
	for _, show := range []string{"-d -o link show", "-d -o addr show", "-4 route show table all", "-6 route show table all", "-4 rule show", "-6 rule show"} {
		out, err := ipAt(path, show)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(out) {
			add(line)
		}
	}
	err := netns.DoAt(path, func() error {
		files, err := filepath.Glob("/proc/sys/net/ipv[46]/conf/*/*")
		for _, f := range files {
			if b, err := os.ReadFile(f); err == nil {
				add(f + " = " + string(b))
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// SameNodeState waits until [NodeState] returns the same text as before. It has to wait because the kernel
// adds addresses shortly after a device comes up.
func SameNodeState(t testing.TB, what, path, before string, devices ...string) {
	t.Helper()
	old := strings.Split(before, "\n")
	testkit.Eventually(t, what+": the node is as before", func() error {
		return Changed(old, strings.Split(NodeState(t, path, devices...), "\n"))
	})
}

// Changed returns an error that lists the lines which came or went between two states, in any order.
func Changed(before, now []string) error {
	count := map[string]int{}
	for _, line := range before {
		count[line]--
	}
	for _, line := range now {
		count[line]++
	}
	var differences []string
	for line, n := range count {
		if n != 0 && line != "" {
			differences = append(differences, fmt.Sprintf("%+d: %s", n, line))
		}
	}
	slices.Sort(differences)
	if len(differences) > 0 {
		return errors.New("these lines came or went:\n" + strings.Join(differences, "\n"))
	}
	return nil
}
