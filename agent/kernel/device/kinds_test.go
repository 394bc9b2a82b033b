// SPDX-License-Identifier: Apache-2.0

package device

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/test/lab/testnet"
)

// The test creates one device of each kind that the node itself may use. picot refuses each of these devices as a port,
// but accepts an unused veth.
func TestNoKindOfDeviceOfTheNodeMayBecomeAPort(t *testing.T) {
	ns := testnet.New(t, "kinds")
	for _, d := range testnet.AddNodeDevices(t, ns.Path()) {
		if err := usable(t, ns, d.Name); !errors.Is(err, ErrWorkload) || !strings.Contains(err.Error(), d.Why) {
			t.Errorf("%s: %v, want a refusal that says %q", d.Name, err, d.Why)
		}
	}
	ns.IP(t, "link add pod type veth peer name inside")
	if err := usable(t, ns, "pod"); err != nil {
		t.Errorf("a veth that the node does not use is refused: %v", err)
	}
}

// picot removes a zeroconf address from a port immediately, but the zeroconf daemon may still add routes afterwards.
// The agent must not close the port because of those routes.
func TestZeroconfRouteWithoutItsAddressClosesNoPort(t *testing.T) {
	ns := testnet.New(t, "zeroconf")
	ns.IP(t, "link add pod index 50 up type veth peer name inside")
	for route, refused := range map[string]bool{
		"default metric 1050 scope link":           false, // avahi-autoipd adds this route
		"224.0.0.0/4 metric 100":                   false, // NetworkManager adds this route
		"default":                                  true,
		"default via 192.0.2.1 onlink metric 1050": true,
		"169.254.169.254 metric 1050":              true,
		"239.1.1.0/24":                             true,
	} {
		ns.IP(t, "route add "+route+" dev pod")
		if err := usable(t, ns, "pod"); (err != nil) != refused {
			t.Errorf("route %s: got %v, want a refusal: %v", route, err, refused)
		}
		ns.IP(t, "route flush dev pod")
	}
}

// usable runs the checks that the agent makes before it turns a device into a port.
func usable(t *testing.T, ns *testnet.NS, name string) (err error) {
	t.Helper()
	ns.Run(t, func() {
		links, lerr := netlink.LinkList()
		if lerr != nil {
			t.Fatal(lerr)
		}
		var all []linkmon.Link
		for _, l := range links {
			all = append(all, linkmon.FromNetlink(l))
		}
		for _, l := range all {
			if l.Name == name {
				err = errors.Join(CheckStack(l, slices.Values(all)), Netlink{}.CheckWorkload(l.Index))
			}
		}
	})
	return err
}
