// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/agent/node/keys"
	"picot.dev/picot/agent/node/ports"
	"picot.dev/picot/agent/node/underlay"
	"picot.dev/picot/agent/node/underlay/native"
	"picot.dev/picot/agent/node/underlay/udp"
	"picot.dev/picot/agent/node/underlay/uplink"
	udpsockets "picot.dev/picot/fastpath/udp"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/netdev"
	"picot.dev/picot/internal/nodeaddrs"
	"picot.dev/picot/k8s/manifests"
	"picot.dev/picot/xsk/xdp"
)

// This file applies the agent's own rules before an agent does. It only gathers their inputs: the packages of the
// agent decide, and make the findings.

// desired is the state that an agent would compute from the manifests.
type desired struct {
	model.State
	findings finding.List // about rejected objects, or about the failure to read any
	// incomplete is true if a refused file may hold further objects.
	incomplete bool
}

// readManifests reads the objects as a starting agent would. It returns none if the agent has no manifests.
func readManifests(c *Config) desired {
	if c.Manifests == "" {
		return desired{}
	}
	var before *manifests.Accepted
	if c.stored != nil {
		before, _ = c.stored() // an agent also starts without a copy that it cannot read
	}
	state, errs := manifests.LoadAfter(c.Manifests, before)
	d := desired{State: state.State, incomplete: state.Accepted == nil}
	for _, e := range errs {
		d.findings = append(d.findings, e.Finding())
	}
	return d
}

// previewer holds the inputs that several rules need.
type previewer struct {
	*Facts
	config   *Config
	objects  desired
	links    map[string]linkmon.Link
	tryWhole func() error // tests the kernel at most once
}

// preview sets f.Reported to the findings that an agent would report when it starts, and adds the devices that the
// settings and the objects name.
func (f *Facts) preview(c *Config) {
	p := previewer{Facts: f, config: c, objects: readManifests(c)}
	p.tryWhole = sync.OnceValue(func() error { return device.Netlink{}.TryWhole(xdp.NewCache()) })
	f.Reported = slices.Concat(p.objects.findings, c.PlacementFindings)
	f.PreviewErr = p.readLinks()
	if f.PreviewErr != nil {
		return
	}
	if !f.Native && portHolder(c.UDPPort) != "" {
		p.report(udp.PortUnavailable(c.Node, c.UDPPort, fmt.Errorf("UDP port %d: %w", c.UDPPort, udpsockets.ErrPortInUse)))
	}
	f.PreviewErr = p.checkNodes()
	p.checkKey()
	p.checkUplinks()
	p.checkPorts()
}

func (p *previewer) readLinks() error {
	all, err := netdev.LinkList()
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return fmt.Errorf("list the node's devices: %w", err)
	}
	p.links = map[string]linkmon.Link{}
	for _, l := range all {
		link := linkmon.FromNetlink(l)
		link.Up = link.Admin && link.Carrier
		p.links[link.Name] = link
	}
	return nil
}

func (p *previewer) report(f finding.Finding) { p.Reported = append(p.Reported, f) }

// checkNodes checks that this node has an SRv6Node if it needs one, and that no locator of native SRv6 covers an address
// in use.
func (p *previewer) checkNodes() error {
	c, nodes := p.config, p.objects.Nodes
	_, exists := nodes[c.Node]
	missing := underlay.OwnNodeMissing(c.Node, false)
	needed := len(c.Uplinks) > 0 || len(nodes) > 0 || p.Native
	allRead := c.Manifests != "" && !p.objects.incomplete
	if allRead && !exists && needed && len(p.Reported.About(missing.Object)) == 0 {
		p.report(missing)
	}
	k, err := routes.Open(nil)
	if err != nil {
		return err
	}
	defer k.Close()
	inUse, err := k.Addresses(c.Owner.Protocol)
	for _, n := range nodes {
		if covered := nodeaddrs.Covered(inUse, n.Locator); covered != "" && p.Native {
			p.report(native.LocatorCovers(&n, c.Node, covered))
		}
		if n.Name != c.Node {
			p.Via = append(p.Via, n.Via...)
		}
	}
	return err
}

// checkKey checks that spec.publicKey is this node's key, if the node needs the UDP transport.
func (p *previewer) checkKey() {
	c := p.config
	self, exists := p.objects.Nodes[c.Node]
	needsKey := exists && !p.Native && len(p.objects.Nodes) > 1
	if !needsKey || c.keyFile == "" {
		return
	}
	id, err := keys.ReadIdentity(c.keyFile)
	if (err == nil && id.Public == self.PublicKey) || (err != nil && !errors.Is(err, fs.ErrNotExist)) {
		return // a user without root may not read the key
	}
	p.report(udp.WrongKey(c.Node, id.Public))
}

// checkUplinks checks each entry of --uplink that leaves the agent no choice between devices.
func (p *previewer) checkUplinks() {
	c := p.config
	if p.objects.Nodes[c.Node].Uplink != "" {
		return // spec.uplink replaces --uplink if the agent accepts it
	}
	selectors, _ := device.ParseSelectors(c.Uplinks) // NewConfig has validated them
	for _, s := range selectors {
		matches, err := device.Matching(s)
		if err != nil {
			p.report(uplink.NoMatch(s.String(), "--uplink", err))
		}
		if len(matches) == 1 {
			p.checkUplink(matches[0].Attrs().Name)
		}
	}
}

// checkUplink adds the named device as an uplink, and reports its fault unless the running agent has reported one.
func (p *previewer) checkUplink(name string) {
	d := p.addDevice(Device{Name: name, Uplink: true, ForNative: p.config.Transport == model.Native})
	d.Faulty = len(p.Reported.About(finding.Device(name)).AtLeast(finding.Problem)) > 0
	if d.Faulty {
		return
	}
	if f, found := p.uplinkFault(d); found {
		d.Faulty = true
		p.report(f)
	}
}

func (p *previewer) uplinkFault(d *Device) (_ finding.Finding, found bool) {
	if l := p.links[d.Name]; !l.Up {
		return uplink.Down(l), true
	}
	if !d.ForNative {
		return finding.Finding{}, false
	}
	var k device.Netlink
	err := k.CheckUplink(d.Index)
	if err == nil && d.XDPKnown && !d.Native {
		err = xdp.ErrNotNative
	}
	if err == nil {
		err = p.occupied(d)
	}
	if err != nil {
		return native.AttachFailed(d.Name, err), true
	}
	return native.WithoutIPv6(d.Name), len(d.Addresses) == 0
}

// occupied returns an error if other software has an XDP program or an AF_XDP socket on a device. If doctor cannot
// tell, it sets d.Err.
func (p *previewer) occupied(d *Device) error {
	err := xdp.CheckForeign(d.Index, p.config.PinDir())
	if err == nil && !d.Packet {
		err = tryQueues(d.Index, d.Queues)
	}
	if errors.Is(err, xdp.ErrForeignProgram) || errors.Is(err, unix.EBUSY) {
		return err
	}
	d.Err = errors.Join(d.Err, err)
	return nil
}

// checkPorts checks the devices in --workload, or else those of this node's endpoints.
func (p *previewer) checkPorts() {
	endpoints := map[string]model.Endpoint{}
	for _, e := range p.objects.Endpoints {
		if e.Node == p.config.Node && e.Interface != "" {
			endpoints[e.Interface] = e
		}
	}
	names := p.config.Workloads
	if len(names) == 0 {
		names = slices.Sorted(maps.Keys(endpoints))
	}
	for _, name := range names {
		e, named := endpoints[name]
		if f, found := p.portFault(name, e); found {
			if !named {
				f.Object = finding.Device(name)
			}
			p.report(f)
		}
	}
}

// portFault adds a workload's device unless the agent would refuse it, and returns the device's finding.
func (p *previewer) portFault(name string, e model.Endpoint) (_ finding.Finding, found bool) {
	l, exists := p.links[name]
	if !exists {
		return ports.Missing(e.EndpointKey, name), true
	}
	if err := ports.CheckDevice(device.Netlink{}, l, maps.Values(p.links), p.isUplink(name)); err != nil {
		return ports.Failed(e.EndpointKey, name, err), true
	}
	d := p.addDevice(Device{Name: name, WantsAFPacket: p.objects.Networks[e.Network].AFPacket})
	p.chooseDriver(d, l)
	if err := p.occupied(d); err != nil {
		d.Faulty = true
		return ports.Failed(e.EndpointKey, name, err), true
	}
	return finding.Finding{}, false
}

// chooseDriver records how an agent would read a workload's device.
func (p *previewer) chooseDriver(d *Device, l linkmon.Link) {
	d.Packet = ports.NeedsPacket(device.Netlink{}, l, d.WantsAFPacket)
	if d.Packet {
		return
	}
	support, err := device.Netlink{}.WholeSupport(l.Index)
	d.Err = errors.Join(d.Err, err)
	d.WhyNotWhole = support.Obstacle
	if support.Obstacle == "" && !support.Running {
		d.WhyNotWhole = device.KernelObstacle(p.tryWhole())
	}
	d.Whole = d.WhyNotWhole == ""
	d.Packet = !d.Whole && d.XDPKnown && !d.Native
}

func (p *previewer) isUplink(name string) bool {
	return slices.ContainsFunc(p.Devices, func(d Device) bool { return d.Name == name && d.Uplink })
}
