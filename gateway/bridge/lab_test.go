// SPDX-License-Identifier: Apache-2.0

package bridge_test

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"picot.dev/picot/gateway/bridge"
	"picot.dev/picot/gateway/openflow"
	"picot.dev/picot/test/lab/ovn"
)

// rig is a lab with a driver for one of its bridges.
type rig struct {
	*ovn.Lab
	t      *testing.T
	bridge string
	opts   ovn.Options
	driver *bridge.Driver
}

func newRig(t *testing.T, br string, o ovn.Options) *rig {
	t.Helper()
	l := ovn.Start(t, o)
	return &rig{l, t, br, o, bridge.New(bridge.Options{Bridge: br, Socket: l.Mgmt(br)})}
}

// input returns the description of the bridge that the gateway controller would pass to openflow.Render.
func (r *rig) input(gate bool, change ...func(*openflow.Input)) openflow.Input {
	r.t.Helper()
	in := openflow.Input{
		Bridge: r.bridge, Gate: gate, IPv4: true, IPv6: true, VLAN: uint16(r.opts.VLAN),
	}
	mac := ovn.NodeMAC
	uplink := "phys0"
	nets := []string{"0"}
	for i := range r.opts.UDNs {
		nets = append(nets, fmt.Sprint(i+1))
	}
	if r.bridge == "br-up1" {
		mac = ovn.UplinkMAC
		uplink = "phys1"
		nets = nil
		for i := range r.opts.Uplinks {
			nets = append(nets, fmt.Sprintf("u%d", i+1))
		}
	}
	in.MAC, _ = net.ParseMAC(mac)
	in.Uplink = openflow.Port{Name: uplink, OFPort: r.ofport(uplink)}
	ports := r.Patches(r.bridge)
	for i, n := range nets {
		name := ovn.PatchName(r.bridge, n)
		in.Patches = append(in.Patches, openflow.Patch{
			Name: name, OFPort: ports[name], Source: i == 0,
		})
	}
	for name, n := range ports {
		if strings.Contains(name, "_ovn_localnet_port-to-br-int") {
			in.Ingress = append(in.Ingress, openflow.Port{Name: name, OFPort: n, Localnet: true})
		}
	}
	for _, f := range change {
		f(&in)
	}
	in.Others = append([]openflow.Port{in.Uplink, {OFPort: openflow.PortLocal, Tag: in.VLAN}}, in.Ingress...)
	if err := in.Validate(); err != nil {
		r.t.Fatal(err)
	}
	return in
}

func (r *rig) ofport(iface string) uint32 {
	r.t.Helper()
	var n uint32
	if _, err := fmt.Sscan(r.VSCtl("get", "interface", iface, "ofport"), &n); err != nil {
		r.t.Fatal(err)
	}
	return n
}

// apply renders the flows for in, installs them on the bridge, and returns the changes.
func (r *rig) apply(in openflow.Input) bridge.Changes {
	r.t.Helper()
	c, err := r.driver.Apply(r.t.Context(), openflow.Render(in))
	if err != nil {
		r.t.Fatal(err)
	}
	return c
}

func (r *rig) read() bridge.State {
	r.t.Helper()
	s, err := r.driver.Flows(r.t.Context())
	if err != nil {
		r.t.Fatal(err)
	}
	return s
}

// same fails the test unless both sets hold the same flows, and prints the differences.
func same(t *testing.T, what string, got, want openflow.Set) {
	t.Helper()
	count := map[openflow.Flow]int{}
	for _, f := range got {
		count[f]++
	}
	for _, f := range want {
		count[f]--
	}
	var unexpected, missing openflow.Set
	for f, n := range count {
		if n > 0 {
			unexpected = append(unexpected, f)
		} else if n < 0 {
			missing = append(missing, f)
		}
	}
	if len(unexpected)+len(missing) > 0 {
		t.Errorf("%s:\n--- unexpected\n%s--- missing\n%s", what, sorted(unexpected), sorted(missing))
	}
}

func sorted(s openflow.Set) openflow.Set {
	s = append(openflow.Set(nil), s...)
	s.Sort()
	return s
}
