// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"fmt"
	"log/slog"
	"net/netip"
	"testing"
	"time"

	"picot.dev/picot/agent/kernel/device/devicetest"
	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/agent/kernel/routes/routestest"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/ports"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

const uplinkIndex, uplinkName = 10, "up0"

// rig is a Manager with in-memory fakes of the kernel.
type rig struct {
	*Manager
	devices *devicetest.Kernel
	links   linkmon.List
}

func bigNode(i int) *model.Node {
	a := netip.MustParseAddr("2001:db8::").As16()
	a[4] = byte(i >> 24)
	a[5] = byte(i >> 16)
	a[6] = byte(i >> 8)
	a[7] = byte(i)
	return &model.Node{Name: fmt.Sprint("node-", i), Locator: netip.PrefixFrom(netip.AddrFrom16(a), 64), NextHop: netip.MustParseAddr("fd00::fe")}
}

// sidOf returns the address that the agent looks up in the kernel to find the route to a node's locator.
func sidOf(t testing.TB, n *model.Node) netip.Addr {
	l, err := srv6.LocatorFrom(n.Locator)
	if err != nil {
		t.Fatal(err)
	}
	return srv6.NewSID(l, srv6.DefaultFunction, 0, 0).Addr()
}

func reachable(t testing.TB, k *routestest.Kernel, n *model.Node) {
	k.SetHops(sidOf(t, n), routes.Hop{Link: uplinkIndex, Gateway: netip.MustParseAddr("fd00::fe"), Weight: 1})
}

// cluster returns a Manager with the native transport and one uplink. It also returns a delta with SRv6Nodes, which the
// Manager has not received yet.
func cluster(t testing.TB, nodes int, changes ...func(*manager.Config)) (*rig, *routestest.Kernel, model.Delta) {
	devices, kernel := devicetest.New(), routestest.New()
	devices.AddDevice(uplinkIndex, uplinkName, 1)
	kernel.SetLink(uplinkIndex, routes.Link{Name: uplinkName, MAC: packet.MAC{2, 0, 0, 0, 1, 0}, MTU: 1600})
	kernel.SetLinkAddresses(uplinkIndex, netip.MustParseAddr("fe80::1"))
	kernel.SetNeighbor(routes.Neighbor{Link: uplinkIndex, IP: router, MAC: packet.MAC{2, 0, 0, 0, 9, 9}, Usable: true})
	c := manager.Config{
		NodeName: bigNode(0).Name, Uplinks: []string{uplinkName}, RunDir: t.TempDir(), PinDir: t.TempDir(),
		Transport: model.Native, UDPPort: model.DefaultUDPPort, MaxMTU: fastpath.MaxMTU, Function: srv6.DefaultFunction,
		Owner: routes.DefaultOwner(), Devices: devices, Routes: kernel, Log: slog.New(slog.DiscardHandler), Alive: func() {},
	}
	for _, change := range changes {
		change(&c)
	}
	links := linkmon.List{uplinkName: {Index: uplinkIndex, Name: uplinkName, MTU: 1600, Admin: true, Carrier: true, Up: true}}
	ts := tables.New(tables.Config{NodeName: c.NodeName, Function: c.Function})
	r := &rig{New(c, ts, links, ports.New(c, ts, links)), devices, links}
	r.OnUpdate(&manager.Update{DataPath: &manager.DataPath{Sockets: devices}})
	d := model.Delta{Nodes: map[string]*model.Node{}}
	for i := range nodes {
		reachable(t, kernel, bigNode(i))
		d.Nodes[bigNode(i).Name] = bigNode(i)
	}
	return r, kernel, d
}

func (r *rig) onDesired(d model.Delta) {
	r.OnUpdate(&manager.Update{Desired: d, Replaced: r.tables.Apply(d)})
}

func (r *rig) onRoutes() { r.OnUpdate(&manager.Update{Routes: true}) }

func (r *rig) apply(now time.Time) {
	r.Find(now)
	r.Apply(now)
	r.tables.Compile()
}

// syncOnce sends the Manager a change and applies it.
func (r *rig) syncOnce(d model.Delta) {
	r.onDesired(d)
	r.apply(time.Now())
}

// problems returns the findings of severity Problem or higher. Each line has one finding and that finding's code.
func (r *rig) problems() (text string) {
	for _, f := range r.Findings().AtLeast(finding.Problem) {
		text += fmt.Sprintln(f.Code, f)
	}
	return text
}
