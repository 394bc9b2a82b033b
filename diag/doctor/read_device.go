// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/safchain/ethtool"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/device"
	"picot.dev/picot/agent/linkmon"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/netdev"
	"picot.dev/picot/xsk/xdp"
)

func readDevice(c *Config, f *Facts, name string, uplink bool) Device {
	d := Device{Name: name, uplink: uplink}
	l, err := netlink.LinkByName(name)
	var none netlink.LinkNotFoundError
	if errors.As(err, &none) {
		return d
	}
	if err != nil {
		d.Err = err
		return d
	}
	a := l.Attrs()
	d.Exists, d.Index, d.MTU, d.Kind = true, a.Index, a.MTU, l.Type()
	d.Up, d.Carrier = a.RawFlags&unix.IFF_UP != 0, a.RawFlags&unix.IFF_LOWER_UP != 0
	d.RXQueues = max(1, a.NumRxQueues)
	d.NoIPv6 = sysctl("net/ipv6/conf/"+name+"/disable_ipv6") == "1"
	d.Seg6 = sysctl("net/ipv6/conf/"+name+"/seg6_enabled") == "1"
	if uplink {
		d.Uplink = device.Netlink{}.CheckUplink(d.Index)
		d.Addresses, d.RSS = addresses(l), readRSS(name)
	} else {
		d.Workload = checkWorkload(l)
		d.Shaper = readShaper(l)
	}
	x, err := netdev.ReadXDP(d.Index)
	d.XDPKnown, d.Native, d.Target, d.Tags, d.ZeroCopy = err == nil, x.Native, x.Target, x.Tags, x.ZeroCopyChunks > 0
	// If the device's queue counts cannot be read, they stay 0, which doctor treats as unknown.
	d.Queues, d.TXQueues, _ = netdev.Queues(name)
	d.Err = d.readFeatures()
	d.readPrograms(c, a.Xdp)
	if !uplink {
		d.readTC(c)
		d.Packet = d.whyPacket(c, f)
	}
	// Bind no socket to a device that doctor itself chose as the uplink, because it may never become one.
	if d.Untested = uplink && (c.foundUplinks || c.Transport == model.UDP); !f.Agent.Runs && !d.Untested && d.Packet == "" {
		d.Held, d.HeldErr = heldQueues(d.Index, max(1, d.Queues))
		if len(d.Held) > 0 {
			d.HeldBy = xskHolders()
		}
	}
	return d
}

// readTC records whether the device has picot's tc program.
func (d *Device) readTC(c *Config) {
	ids, err := xdp.TCPrograms(d.Index)
	if err != nil || len(ids) == 0 {
		d.OwnerErr = errors.Join(d.OwnerErr, err)
		return
	}
	pins, err := xdp.List(c.PinDir())
	d.OwnerErr = errors.Join(d.OwnerErr, err)
	for _, pin := range pins {
		if pin.TC && pin.IfIndex == d.Index {
			d.OwnTC = slices.Index(ids, pin.ProgramID) + 1
		}
	}
}

// whyPacket returns the value of [Device.Packet].
func (d *Device) whyPacket(c *Config, f *Facts) string {
	if d.Kind == "tuntap" {
		return "it is a tap"
	}
	for _, e := range f.Desired.endpointsOn(c.Node) {
		if e.Interface == d.Name && f.Desired.State.Networks[e.Network].Offloads {
			return "Network " + e.Network + " has offloads"
		}
	}
	switch {
	case d.XDPKnown && !d.Native:
		return noNativeXDP
	case d.OwnTC > 0:
		return "the agent chose it: its log has the reason"
	}
	return ""
}

const noNativeXDP = "it has no native XDP"

// checkWorkload runs the checks that the agent runs before it makes a device a workload port.
func checkWorkload(l netlink.Link) error {
	all, err := netlink.LinkList()
	if err != nil {
		return err
	}
	var links []linkmon.Link
	for _, o := range all {
		links = append(links, linkmon.FromNetlink(o))
	}
	if err := device.CheckStack(linkmon.FromNetlink(l), slices.Values(links)); err != nil {
		return err
	}
	return device.Netlink{}.CheckWorkload(l.Attrs().Index)
}

// readFeatures reads the driver's name, and which offloads are active.
func (d *Device) readFeatures() error {
	tool, err := ethtool.NewEthtool()
	if err == nil {
		defer tool.Close()
		d.Driver, _ = tool.DriverName(d.Name) // ignore the error, because some devices report no driver name
		d.Features, err = tool.Features(d.Name)
	}
	if err != nil {
		return fmt.Errorf("read its features: %w", err)
	}
	return nil
}

func addresses(l netlink.Link) (out []Address) {
	all, err := netlink.AddrList(l, unix.AF_INET6)
	if err != nil {
		return nil
	}
	for _, a := range all {
		ip, ok := netip.AddrFromSlice(a.IP)
		if !ok {
			continue
		}
		bits, _ := a.Mask.Size()
		out = append(out, Address{
			Prefix: netip.PrefixFrom(ip, bits), Failed: a.Flags&unix.IFA_F_DADFAILED != 0,
			Tentative: a.Flags&unix.IFA_F_TENTATIVE != 0 && a.Flags&unix.IFA_F_OPTIMISTIC == 0,
		})
	}
	return out
}

// These constants are the modes in which an XDP program can be attached (XDP_ATTACHED_* in linux/if_link.h).
const (
	xdpAttachedSKB = 2
	xdpAttachedHW  = 3
)

// readPrograms records the device's XDP program and the program's owner. The program belongs to picot if the
// bpf_link that attaches it is pinned in the agent's directory.
func (d *Device) readPrograms(c *Config, x *netlink.LinkXdp) {
	if x == nil || !x.Attached || x.ProgId == 0 {
		return
	}
	d.Generic = x.AttachMode == xdpAttachedSKB
	p := Program{ID: x.ProgId, Mode: uint8(x.AttachMode)}
	name, err := programName(x.ProgId)
	p.Name = name
	pins, perr := device.Netlink{}.Pins(c.PinDir())
	var lerr error
	p.Link, lerr = linkOf(x.ProgId, d.Index)
	d.OwnerErr = errors.Join(err, perr, lerr)
	for _, pin := range pins {
		if pin.ProgramID == x.ProgId && pin.IfIndex == d.Index {
			p.Ours = true
		}
	}
	if p.Ours {
		d.OwnerErr = nil
	} else {
		p.By = programHolders(x.ProgId, p.Link)
	}
	d.Programs = append(d.Programs, p)
}
