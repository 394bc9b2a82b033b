// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"picot.dev/picot/agent/device"
	"picot.dev/picot/agent/routes"
	"picot.dev/picot/internal/control/status"
)

func deviceChecks(c *Config, f *Facts) []Check {
	var out []Check
	if len(c.Uplinks) == 0 {
		out = append(out, subject{"device", ""}.none("uplinks", "none: no route leads to another node; give --uplink to check a device"))
	}
	for _, name := range c.Uplinks {
		d := f.Devices[name]
		out = append(out, oneDevice(c, f, &d)...)
	}
	for _, name := range slices.Sorted(maps.Keys(f.Devices)) {
		if d := f.Devices[name]; !d.uplink {
			out = append(out, oneDevice(c, f, &d)...)
		}
	}
	return append(out, namedUplinks(c, f)...)
}

func oneDevice(c *Config, f *Facts, d *Device) []Check {
	a := subject{"device", d.Name}
	if !d.Exists && d.Err != nil {
		return []Check{a.skipped("exists", d.Err)}
	}
	if !d.Exists && d.uplink {
		return []Check{a.fail("exists", "correct --uplink (ip -br link lists the devices), or move the device into this network namespace", "device does not exist in this network namespace")}
	}
	if !d.Exists {
		return []Check{a.fail("exists", "correct spec.interface of the endpoint (or --workload), or create the device", "device does not exist in this network namespace")}
	}
	kind := d.Kind
	if d.Driver != "" && d.Driver != kind {
		kind += ", driver " + d.Driver
	}
	out := []Check{a.ok("exists", "%s", strings.TrimSpace(kind))}
	if d.uplink {
		out = append(out, uplinkKind(a, d), uplinkUp(a, d), uplinkIPv6(a, d))
	} else if check := workloadUse(a, d); check.Outcome != OK {
		// The node itself may use this device. Skip the device's other checks, because a user who follows
		// their remedies could disrupt the node.
		return append(out, check)
	} else {
		out = append(out, check, workloadUp(a, c, f, d))
		out = append(out, shaperChecks(a, d)...)
	}
	if d.Packet != "" {
		return append(out, foreignProgram(a, c, f, d), packetDriver(a, f, d))
	}
	out = append(out, foreignProgram(a, c, f, d), foreignSocket(a, c, f, d), nativeXDP(a, c, d))
	out = append(out, queueChecks(a, c, f, d)...)
	if d.uplink {
		out = append(out, rssCheck(a, c, d, cmp.Or(d.Queues, d.RXQueues)))
	}
	return append(out, offloadChecks(a, c, d)...)
}

// packetDriver checks a workload device that gets the driver af_packet, which depends neither on the number of
// queues nor on the device's offloads.
func packetDriver(a subject, f *Facts, d *Device) Check {
	switch {
	case d.OwnTC > 1:
		return a.fail("driver", "start the agent, which moves its program to the front",
			"a foreign tc ingress program runs before picot's: it can pass the workload's frames to the host")
	case f.Agent.Runs && f.Agent.uses(d.Name) && len(socketsOf(&f.Agent, d.Name)) == 0:
		return a.fail("driver", "run picot show status to see why", "the agent has no socket on it")
	case d.Packet == noNativeXDP && d.Kind == "veth":
		remedy, why := vethQueues(d)
		return a.warn("driver", remedy, "af_packet, which is slower for small frames; %s", why)
	}
	return a.ok("driver", "af_packet, because %s", d.Packet)
}

// vethQueues explains why a veth has no native XDP.
func vethQueues(d *Device) (remedy, why string) {
	return fmt.Sprintf("recreate the veth pair with as many receive queues here as its peer has transmit queues (ip link add %s numrxqueues N type veth peer numtxqueues N)", d.Name),
		fmt.Sprintf("no native XDP: the peer has more transmit queues than the %d receive queues here", max(d.Queues, 1))
}

func uplinkKind(a subject, d *Device) Check {
	if d.Uplink == nil {
		return a.ok("uplink", "usable as an uplink")
	}
	what, remedy, _ := strings.Cut(d.Uplink.Error(), routes.ErrUplink.Error()+": ")
	if !errors.Is(d.Uplink, routes.ErrUplink) {
		return a.skipped("uplink", d.Uplink)
	}
	return a.fail("uplink", remedy, "%s%v", what, routes.ErrUplink)
}

// workloadUse checks that the node itself does not use a workload's device. The agent refuses to make such a
// device a port.
func workloadUse(a subject, d *Device) Check {
	switch {
	case d.Workload == nil:
		return a.ok("use", "not used by the node itself")
	case !errors.Is(d.Workload, device.ErrWorkload):
		return a.skipped("use", d.Workload)
	}
	why := strings.TrimPrefix(strings.TrimSuffix(d.Workload.Error(), ": "+device.WorkloadRemedy), device.ErrWorkload.Error()+": ")
	return a.fail("use", "correct spec.interface of the endpoint (or --workload): "+device.WorkloadRemedy, "%v: %s", device.ErrWorkload, why)
}

// namedUplinks returns a failure for each endpoint whose device is an uplink.
func namedUplinks(c *Config, f *Facts) (out []Check) {
	for _, e := range f.Desired.endpointsOn(c.Node) {
		if key := e.EndpointKey; slices.Contains(c.Uplinks, e.Interface) {
			out = append(out, subject{"device", e.Interface}.fail("use", "correct spec.interface of NetworkEndpoint "+key.String()+": "+device.WorkloadRemedy,
				"NetworkEndpoint %s uses it, but it is an uplink", key))
		}
	}
	slices.SortFunc(out, func(a, b Check) int { return cmp.Compare(a.Remedy, b.Remedy) })
	return out
}

func uplinkUp(a subject, d *Device) Check {
	switch {
	case !d.Up:
		return a.fail("up", "ip link set dev "+d.Name+" up", "it is down")
	case !d.Carrier:
		return a.fail("up", "check the cable and the switch port; for a veth, set its peer up", "it is up, but has no carrier")
	}
	return a.ok("up", "up, with carrier")
}

// uplinkIPv6 checks that an uplink has an IPv6 address, which the node needs to resolve its next hops.
func uplinkIPv6(a subject, d *Device) Check {
	if d.NoIPv6 {
		return a.fail("source address", "sysctl -w "+deviceSysctl(d.Name, "disable_ipv6")+"=0", "IPv6 is disabled on it")
	}
	var bad, early []string
	for _, x := range d.Addresses {
		switch {
		case x.Failed:
			bad = append(bad, x.Prefix.String()+" is also used by another host (duplicate)")
		case x.Tentative:
			early = append(early, x.Prefix.String())
		default:
			return a.ok("source address", "%s", x.Prefix.Addr())
		}
	}
	if len(early) > 0 {
		return a.warn("source address", "run doctor again in a second", "not ready yet (tentative): %s", strings.Join(early, ", "))
	}
	if len(bad) > 0 {
		return a.fail("source address", "give it an address of its own: ip -6 addr add ADDRESS/LENGTH dev "+d.Name, "%s", strings.Join(bad, "; "))
	}
	return a.fail("source address", "ip link set dev "+d.Name+" up addrgenmode eui64, or: ip -6 addr add ADDRESS/LENGTH dev "+d.Name, "it has no IPv6 address, which resolving next hops needs")
}

// findAgent is the remedy that "picot doctor" prints if it cannot tell whether the running agent uses a
// device.
const findAgent = "do not change the device yet: give doctor the running agent's --node-name, --bpffs and --run-dir"

func workloadUp(a subject, c *Config, f *Facts, d *Device) Check {
	ours := d.OwnTC > 0 || slices.ContainsFunc(d.Programs, func(p Program) bool { return p.Ours })
	switch {
	case d.Up && !ours && d.OwnerErr != nil:
		return a.skipped("up", d.OwnerErr)
	case d.Up && !ours && c.ownerUnknown(f):
		return a.warn("up", findAgent, "it is up, but its program is not pinned for node %s in %s: it may belong to an agent with other settings", c.Node, c.BPFFS)
	case d.Up && !ours:
		return a.warn("up", "ip link set dev "+d.Name+" down: the agent sets it up when its program is attached", "it is up without picot's program: its frames reach the host")
	case !d.Up && f.Agent.Runs && f.Agent.uses(d.Name):
		return a.fail("up", "run picot show ports to see why the agent does not set it up", "it is a port, but down")
	case !d.Up:
		return a.ok("up", "down until an agent attaches its program")
	}
	return a.ok("up", "up, with picot's program")
}

func foreignProgram(a subject, c *Config, f *Facts, d *Device) Check {
	for _, p := range d.Programs {
		if !p.Ours && d.OwnerErr != nil {
			return a.skipped("xdp program", fmt.Errorf("find the owner of XDP program %d: %w", p.ID, d.OwnerErr))
		}
		if !p.Ours && c.ownerUnknown(f) {
			return a.warn("xdp program", findAgent, "XDP program %d (%s) is not pinned for node %s in %s; %s", p.ID, p.Name, c.Node, c.BPFFS, p.By)
		}
		if !p.Ours {
			return a.fail("xdp program", detachCommand(d, p)+" (if it belongs to an agent with another --node-name or --bpffs: picot cleanup with these settings)",
				"foreign XDP program %d (%s) is attached; %s", p.ID, p.Name, p.By)
		}
	}
	if len(d.Programs) > 0 {
		return a.ok("xdp program", "picot's, %s", d.Programs[0].Name)
	}
	return a.ok("xdp program", "none")
}

// detachCommand returns the remedy for a foreign XDP program. The ip command cannot detach a program that a
// bpf_link attaches, and for other programs it must name the mode in which they were attached.
func detachCommand(d *Device, p Program) string {
	if p.Link != 0 {
		return fmt.Sprintf("stop its owner, or remove the pin of its link (bpftool -f link show id %d shows it)", p.Link)
	}
	mode := "xdp"
	switch p.Mode {
	case xdpAttachedSKB:
		mode = "xdpgeneric"
	case xdpAttachedHW:
		mode = "xdpoffload"
	}
	return "remove it with its owner's tool, or: ip link set dev " + d.Name + " " + mode + " off"
}

func foreignSocket(a subject, c *Config, f *Facts, d *Device) Check {
	switch {
	case f.Agent.Runs && f.Agent.uses(d.Name):
		var modes []string
		for _, s := range socketsOf(&f.Agent, d.Name) {
			modes = append(modes, fmt.Sprintf("queue %d: %s", s.Queue, s.Mode()))
		}
		if len(modes) == 0 {
			return a.fail("af_xdp sockets", "run picot show status to see why", "the agent has no socket on it")
		}
		why := ""
		switch {
		case socketsOf(&f.Agent, d.Name)[0].ZeroCopy:
		case d.ZeroCopy:
			why = "; the driver has no zero-copy for frames of several chunks, see docs/requirements.md"
		case d.XDPKnown:
			why = "; the driver has no zero-copy"
		}
		return a.ok("af_xdp sockets", "the agent's, %s%s", strings.Join(modes, ", "), why)
	case f.Agent.Runs:
		return a.none("af_xdp sockets", "the running agent does not use this device")
	case d.Untested:
		return a.none("af_xdp sockets", "not checked: give --uplink to test its queues")
	case len(d.Held) > 0 && c.ownerUnknown(f):
		return a.warn("af_xdp sockets", "give doctor the agent's --run-dir", "queue %s is in use, by the agent or another process; %s", numbers(d.Held), d.HeldBy)
	case len(d.Held) > 0:
		return a.fail("af_xdp sockets", "stop the process that uses them", "queue %s is in use by another AF_XDP socket; %s", numbers(d.Held), d.HeldBy)
	case d.HeldErr != nil:
		return a.skipped("af_xdp sockets", d.HeldErr)
	}
	mode := "copy mode"
	if d.ZeroCopy {
		mode = "zero-copy"
	}
	return a.ok("af_xdp sockets", "its queues are free; the driver supports %s", mode)
}

func socketsOf(g *Agent, device string) []status.Socket {
	for _, u := range g.Status.Uplinks {
		if u.Device == device {
			return u.Sockets
		}
	}
	for _, p := range g.Status.Ports {
		if p.Device == device {
			return p.Sockets
		}
	}
	return nil
}

func numbers(list []int) string {
	return strings.Trim(strings.Join(strings.Fields(fmt.Sprint(list)), ", "), "[]")
}

func nativeXDP(a subject, c *Config, d *Device) Check {
	if !d.XDPKnown {
		return a.none("xdp mode", "unknown: only Linux 6.3 or later reports it")
	}
	if d.Generic {
		return a.warn("xdp mode", "use a device whose driver has native XDP, and start the agent without --allow-generic-xdp", "its XDP program runs in generic mode, which is slower and does not see offloaded VLAN tags")
	}
	if d.Native {
		return a.ok("xdp mode", "native")
	}
	remedy := "use a device whose driver has native XDP"
	why := "the driver has no native XDP"
	if d.Kind == "veth" {
		remedy, why = vethQueues(d)
	}
	if c.AllowGeneric {
		return a.warn("xdp mode", remedy, "%s: the agent uses generic mode, which is slower", why)
	}
	return a.fail("xdp mode", remedy+", or start the agent with --allow-generic-xdp", "%s", why)
}

// maxUplinkQueues is the maximum number of queues that the agent uses on one uplink.
const maxUplinkQueues = 64

func queueChecks(a subject, c *Config, f *Facts, d *Device) []Check {
	n := cmp.Or(d.Queues, d.RXQueues)
	if !d.uplink {
		return []Check{workloadQueues(a, f, d, n)}
	}
	for _, u := range f.Agent.Status.Uplinks {
		if u.Device == d.Name && u.Queues > 0 && u.Queues < n {
			return []Check{a.fail("queues", fmt.Sprintf("restart the agent, or: ethtool -L %s combined %d (for a veth: rx %d)", d.Name, u.Queues, u.Queues),
				"%d receive queues, but the agent has sockets on %d: SRv6 packets on the others are dropped", n, u.Queues)}
		}
	}
	switch {
	case n > maxUplinkQueues:
		return []Check{a.fail("queues", fmt.Sprintf("ethtool -L %s combined %d", d.Name, maxUplinkQueues), "%d receive queues, but the agent uses only %d: SRv6 packets on the others are dropped", n, maxUplinkQueues)}
	case d.TXQueues > 0 && d.TXQueues < n:
		return []Check{a.ok("queues", "%d for %d workers; the device sends on only %d, and so does the agent", n, c.Workers, d.TXQueues)}
	case n < c.Workers:
		return []Check{a.warn("queues", fmt.Sprintf("ethtool -L %s combined %d, or --workers %d", d.Name, c.Workers, n), "%d queues for %d workers: some workers receive no frames from the underlay directly", n, c.Workers)}
	}
	return []Check{a.ok("queues", "%d for %d workers", n, c.Workers)}
}

func workloadQueues(a subject, f *Facts, d *Device, n int) Check {
	if !f.Agent.uses(d.Name) {
		return a.none("queues", "%d: the agent opens a socket for each", n)
	}
	if has := len(socketsOf(&f.Agent, d.Name)); has < n {
		return a.fail("queues", "run picot show status to see why; ethtool -L "+d.Name+" rx "+fmt.Sprint(max(has, 1))+" disables the others", "%d receive queues, but the agent has sockets on %d: frames on the others are dropped", n, has)
	}
	return a.ok("queues", "%d, each with a socket", n)
}

func offloadChecks(a subject, c *Config, d *Device) []Check {
	if d.Features == nil {
		return []Check{a.skipped("offloads", d.Err)}
	}
	var out []Check
	on := func(names ...string) (is []string) {
		for _, n := range names {
			if d.Features[n] {
				is = append(is, n)
			}
		}
		return is
	}
	generic := d.Generic || c.AllowGeneric && d.XDPKnown && !d.Native
	if merged := on("rx-lro", "rx-gro-hw"); len(merged) > 0 {
		out = append(out, a.warn("receive merging", "ethtool -K "+d.Name+" lro off rx-gro-hw off", "%s is on: the driver rejects native XDP, or merged frames reach the sockets", strings.Join(merged, ", ")))
	} else if generic && d.Features["rx-gro"] {
		out = append(out, a.warn("receive merging", "ethtool -K "+d.Name+" gro off", "in generic mode GRO merges frames before the XDP program sees them"))
	} else {
		out = append(out, a.ok("receive merging", "off (LRO, hardware GRO)"))
	}
	switch stripped := d.Features["rx-vlan-hw-parse"] || d.Kind == "veth"; {
	case d.XDPKnown && !generic && !d.Native:
		out = append(out, a.none("vlan tags", "not checked: the device does not support native XDP"))
	case d.Tags && !generic:
		out = append(out, a.ok("vlan tags", "the driver passes offloaded tags to the XDP program"))
	case !stripped:
		out = append(out, a.ok("vlan tags", "tags stay in the frame"))
	case d.Kind == "veth":
		out = append(out, a.warn("vlan tags", "ethtool -K DEVICE tx-vlan-offload off, at the other end", "in generic mode and before Linux 6.8 the XDP program does not see offloaded tags: tagged frames enter the untagged network"))
	default:
		out = append(out, a.warn("vlan tags", "ethtool -K "+d.Name+" rx-vlan-offload off", "the device strips tags and its driver does not pass them to the XDP program: tagged frames count as untagged"))
	}
	return append(out, redirectTarget(a, d))
}

// redirectTarget checks that XDP programs can redirect frames to a veth. That requires GRO or an XDP program
// on the veth's peer. picot itself redirects no frames to devices, so this matters only if other software
// redirects frames to an uplink.
func redirectTarget(a subject, d *Device) Check {
	switch {
	case d.Kind != "veth":
		return a.none("redirect target", "not a veth")
	case !d.XDPKnown:
		return a.none("redirect target", "unknown: only Linux 6.3 or later reports it")
	case d.Target:
		return a.ok("redirect target", "the peer accepts redirected frames (it has GRO or an XDP program)")
	case !d.uplink:
		return a.none("redirect target", "the peer has GRO off and no XDP program, which picot does not need")
	}
	return a.warn("redirect target", "ethtool -K PEER gro on, at the peer, while it is up",
		"the peer has GRO off and no XDP program: frames that an XDP program redirects to %s are lost silently; picot itself redirects none", d.Name)
}
