// SPDX-License-Identifier: Apache-2.0

package device

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/testnet"
)

func TestMain(m *testing.M) { os.Exit(testnet.Main(m)) }

// Only some kinds of devices may become workload ports. This test also covers kinds that the end-to-end tests cannot
// create, because the kernel of the test machine does not support those kinds.
func TestKindsThatMayBecomePorts(t *testing.T) {
	ether := netlink.LinkAttrs{Name: "x", EncapType: "ether"}
	other := netlink.LinkAttrs{Name: "x", EncapType: "none"}
	for _, c := range []struct {
		link netlink.Link
		may  bool
	}{
		{&netlink.Veth{LinkAttrs: ether}, true},
		{&netlink.Netkit{LinkAttrs: ether}, true},
		{&netlink.Tuntap{LinkAttrs: ether}, true},
		{&netlink.Netkit{LinkAttrs: other}, false},
		{&netlink.Tuntap{LinkAttrs: other}, false},
		{&netlink.Dummy{LinkAttrs: ether}, false},
		{&netlink.Bridge{LinkAttrs: ether}, false},
		{&netlink.Bond{LinkAttrs: ether}, false},
		{&netlink.Vlan{LinkAttrs: ether}, false},
		{&netlink.Macvlan{LinkAttrs: ether}, false},
		{&netlink.Macvtap{LinkAttrs: ether}, false},
		{&netlink.IPVlan{LinkAttrs: ether}, false},
		{&netlink.Vxlan{LinkAttrs: ether}, false},
		{&netlink.Geneve{LinkAttrs: ether}, false},
		{&netlink.Gretap{LinkAttrs: ether}, false},
		{&netlink.Gretun{LinkAttrs: other}, false},
		{&netlink.Sittun{LinkAttrs: other}, false},
		{&netlink.Ip6tnl{LinkAttrs: other}, false},
		{&netlink.Wireguard{LinkAttrs: other}, false},
		{&netlink.Vrf{LinkAttrs: ether}, false},
		{&netlink.Ifb{LinkAttrs: ether}, false},
		{&netlink.GenericLink{LinkAttrs: ether, LinkType: "openvswitch"}, false},
	} {
		t.Run(fmt.Sprintf("%s %s", c.link.Type(), c.link.Attrs().EncapType), func(t *testing.T) {
			err := checkKind(c.link)
			if (c.may && err != nil) || (!c.may && !errors.Is(err, ErrWorkload)) {
				t.Errorf("the kind is allowed: %v, but checkKind returned %v", c.may, err)
			}
		})
	}
}

// A device may not become a port if it has a master, members, or devices stacked on it.
func TestStackedDevicesMayNotBecomePorts(t *testing.T) {
	links := []linkmon.Link{
		{Index: 3, Name: "alone"},
		{Index: 4, Name: "bridge"}, {Index: 5, Name: "member", Master: 4}, {Index: 6, Name: "elsewhere", Master: 99},
		{Index: 7, Name: "below"}, {Index: 8, Name: "vlan", Parent: 7},
	}
	for i, why := range []string{"", "member is a member of it", "a member of bridge", "a master, the device with index 99", "vlan is stacked on it", ""} {
		err := CheckStack(links[i], slices.Values(links))
		refused := errors.Is(err, ErrWorkload) && strings.Contains(err.Error(), why)
		if (why == "" && err != nil) || (why != "" && !refused) {
			t.Errorf("%s: %v, want %q", links[i].Name, err, why)
		}
	}
}

// A physical NIC's device may become a port only if it is the representor of a virtual function or a subfunction.
func TestRepresentors(t *testing.T) {
	for name, is := range map[string]bool{
		"pf0vf0": true, "pf1vf12": true, "c1pf0vf3": true, "pf0sf88": true, "c2pf1sf1": true,
		"": false, "p0": false, "p1": false, "pf0": false, "c1pf0": false, "pf0vf": false, "p0s1": false,
	} {
		if representor.MatchString(name) != is {
			t.Errorf("%q counts as a representor: %v, want the opposite", name, !is)
		}
	}
}

// picot makes each port promiscuous. Otherwise a representor would drop frames for any MAC but its own.
func TestPortTakesFramesToEveryHost(t *testing.T) {
	ns := testnet.New(t, "port")
	ns.IP(t, "link add pod type veth peer name inside")
	index := ns.Link(t, "pod").Attrs().Index
	for range 2 {
		if err := ns.Do(func() error { return errorOf(Netlink{}.Silence(index)) }); err != nil {
			t.Fatal(err)
		}
		if ns.Link(t, "pod").Attrs().RawFlags&unix.IFF_PROMISC == 0 {
			t.Error("the port is not promiscuous")
		}
	}
}

// The saved settings omit the link-local address that the kernel generated. Otherwise Restore would add that address as
// a static address, which would remain after a change of the MAC.
func TestSettingsLeaveOutTheGeneratedAddress(t *testing.T) {
	ns := testnet.New(t, "settings")
	ns.IP(t, "link add pod type veth peer name inside")
	ns.Run(t, func() { testkit.Must(t, setIPv6("pod", true)) })
	ns.IP(t, "link set inside up")
	ns.IP(t, "link set pod up")
	ns.IP(t, "address add fe80::5/64 dev pod nodad")
	link := ns.Link(t, "pod")
	ns.Run(t, func() {
		// The kernel generates the link-local address asynchronously, when the device gets a carrier.
		for ctx := testkit.Context(t); ; time.Sleep(10 * time.Millisecond) {
			all, err := netlink.AddrList(link, netlink.FAMILY_V6)
			testkit.Must(t, err, ctx.Err())
			if len(all) == 2 {
				break
			}
		}
		s, err := Netlink{}.Settings(link.Attrs().Index)
		if err != nil || len(s.Addresses) != 1 || s.Addresses[0].CIDR != "fe80::5/64" {
			t.Errorf("saved %+v, %v, want only fe80::5/64", s.Addresses, err)
		}
	})
}
