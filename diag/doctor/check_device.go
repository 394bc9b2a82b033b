// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"slices"
	"strings"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/usertext"
	cniapi "picot.dev/picot/k8s/cni/api"
)

func deviceChecks(c *Config, f *Facts) (out []Check) {
	if f.PreviewErr != nil {
		out = append(out, c.subject("device").skipped("devices and addresses", f.PreviewErr))
	}
	if !slices.ContainsFunc(f.Devices, func(d Device) bool { return d.Uplink }) && !f.Agent.Runs {
		out = append(out, c.subject("device").none("uplinks", "not checked: the agent chooses them; to check a device now, name it with --uplink"))
	}
	for i := range f.Devices {
		d := &f.Devices[i]
		switch a := (subject{"device", finding.Device(d.Name)}); {
		case d.Faulty:
			// Further findings would be consequences. Their remedies could also disrupt a device that the node uses.
			out = append(out, a.none("settings", "not checked until the finding about the device is fixed"))
		case d.Err != nil:
			out = append(out, a.skipped("device settings", d.Err))
		case d.Uplink:
			out = append(out, uplinkChecks(a, c, f, d)...)
		default:
			out = append(out, portChecks(a, c, f, d)...)
		}
	}
	return out
}

func uplinkChecks(a subject, c *Config, f *Facts, d *Device) []Check {
	out := []Check{a.ok("uplink", "%s, driver %s", d.Kind, d.Driver), rssCheck(a, c, f, d, d.Queues)}
	if !d.ForNative {
		return out // the UDP transport leaves the device to the kernel
	}
	out = append(out, addressCheck(a, d), sameMTUCheck(a, f, d), socketsCheck(a, d), queuesCheck(a, c, d), redirectTarget(a, d))
	return append(out, offloadChecks(a, d)...)
}

func portChecks(a subject, c *Config, f *Facts, d *Device) []Check {
	out := append(shaperChecks(a, d), closedCheck(a, d))
	switch {
	case d.Whole:
		return append(out, a.ok("driver", "af_xdp with whole TCP and UDP packets"), socketsCheck(a, d))
	case d.Packet && f.Host.NoXDP != nil:
		return append(out, a.ok("driver", "af_packet, because %v", f.Host.NoXDP))
	case d.Packet && f.Host.NoHandover && d.Kind == "veth" && cniapi.IsDeviceName(d.Name):
		return append(out, a.ok("driver", "af_packet, because %v", errNoHandover))
	case d.XDPKnown && !d.Native && d.Kind == "veth" && !d.WantsAFPacket:
		remedy := fmt.Sprintf("recreate the veth pair with as many receive queues here as its peer has transmit queues (ip link add name %s numrxqueues N type veth peer numtxqueues N)", usertext.Shell(d.Name))
		return append(out, a.note(finding.TooFewQueues, remedy,
			"it gets the driver af_packet, which is slower for small frames, because the peer has more transmit queues than the %d receive queues here", d.Queues))
	case d.Packet:
		return append(out, a.ok("driver", "af_packet, which depends neither on queues nor on offloads"))
	}
	out = append(out, a.ok("driver", "af_xdp with single segments, which is slower for TCP, because %s", d.WhyNotWhole))
	out = append(out, socketsCheck(a, d), queuesCheck(a, c, d))
	return append(out, offloadChecks(a, d)...)
}

// closedCheck checks that a workload's frames cannot reach the host.
func closedCheck(a subject, d *Device) Check {
	switch {
	case !d.Up:
		return a.ok("closed", "down until an agent closes it to the node")
	case !d.Closed:
		return a.note(finding.PortOpenToHost, "ip link set dev "+usertext.Shell(d.Name)+" down; the agent sets it up when it has closed it",
			"it is up, and no agent has closed it: its frames reach the host")
	case d.Tapped:
		return a.note(finding.PortOpenToHost, "find the program with ss -0p on the node, and make it ignore the device (in dhcpcd.conf: denyinterfaces picot*)",
			"another program has a packet socket on it: if that is a DHCP client, the workload can answer it and configure the node")
	}
	return a.ok("closed", "up, and its frames do not reach the node")
}

// addressCheck checks that duplicate address detection has confirmed one of an uplink's IPv6 addresses, which the
// node needs to resolve its next hops. The agent reports an uplink that has no address at all.
func addressCheck(a subject, d *Device) Check {
	var duplicate, tentative []string
	for _, x := range d.Addresses {
		switch {
		case x.Failed:
			duplicate = append(duplicate, x.Prefix.String())
		case x.Tentative:
			tentative = append(tentative, x.Prefix.String())
		default:
			return a.ok("source address", "%s", x.Prefix.Addr())
		}
	}
	switch {
	case len(tentative) > 0:
		return a.note(finding.UplinkAddressTentative, "run doctor again in a second", "its addresses are still tentative: %s", strings.Join(tentative, ", "))
	case len(duplicate) > 0:
		return a.problem(finding.UplinkAddressDuplicate, "give it an address of its own: ip -6 addr add ADDRESS/LENGTH dev "+usertext.Shell(d.Name),
			"its addresses are duplicates of another host's: %s", strings.Join(duplicate, ", "))
	}
	return a.none("source address", "it has none")
}

// sameMTUCheck checks that no other native uplink has a larger MTU.
func sameMTUCheck(a subject, f *Facts, d *Device) Check {
	widest := d
	for i := range f.Devices {
		if other := &f.Devices[i]; other.ForNative && other.MTU > widest.MTU {
			widest = other
		}
	}
	if widest == d || len(f.Reported.WithCode(finding.MTUTooLarge)) > 0 {
		return a.ok("mtu", "%d", d.MTU)
	}
	return a.note(finding.UplinkMTUsDiffer, fmt.Sprintf("ip link set dev %s mtu %d", usertext.Shell(d.Name), widest.MTU),
		"its MTU is %d, and that of %s is %d: the maximum packet size depends on the uplink that a flow uses", d.MTU, widest.Name, widest.MTU)
}

// socketsCheck shows whether the device's AF_XDP sockets use zero-copy, and why not.
func socketsCheck(a subject, d *Device) Check {
	var facts []string
	for _, s := range d.Sockets {
		facts = append(facts, fmt.Sprintf("queue %d: %s", s.Queue, s.Mode()))
	}
	switch {
	case d.ZeroCopy && d.Uplink:
		facts = append(facts, "the driver has zero-copy, which an uplink uses only with --zero-copy, see docs/reference/requirements.md#zero-copy")
	case d.ZeroCopy && len(d.Sockets) > 0 && !d.Sockets[0].ZeroCopy:
		facts = append(facts, "the driver has no zero-copy for frames of several chunks, see docs/reference/requirements.md#zero-copy")
	case d.ZeroCopy:
		facts = append(facts, "the driver has zero-copy")
	case d.XDPKnown:
		facts = append(facts, "the driver has no zero-copy")
	default:
		facts = append(facts, "this kernel does not report whether the driver has zero-copy")
	}
	return a.ok("af_xdp sockets", "%s", strings.Join(facts, "; "))
}

func queuesCheck(a subject, c *Config, d *Device) Check {
	setQueues := "ethtool -L " + usertext.Shell(d.Name) + " combined"
	if d.Kind == "veth" {
		setQueues = "ethtool -L " + usertext.Shell(d.Name) + " rx"
	}
	switch sockets := len(d.Sockets); {
	case sockets > 0 && sockets < d.Queues:
		return a.problem(finding.QueuesWithoutSockets, fmt.Sprintf("%s %d, or stop the agent and start it again; on a cluster, delete its pod with --now", setQueues, sockets),
			"it has %d receive queues, but the agent has sockets on %d: frames on the others are dropped", d.Queues, sockets)
	case !d.Uplink:
		return a.ok("queues", "%d", d.Queues)
	case d.TXQueues > 0 && d.TXQueues < d.Queues:
		return a.ok("queues", "%d for %d workers; the device sends on only %d, and so does the agent", d.Queues, c.Workers, d.TXQueues)
	case d.Queues < c.Workers:
		return a.note(finding.TooFewQueues, fmt.Sprintf("%s %d, or --workers %d", setQueues, c.Workers, d.Queues),
			"it has %d queues for %d workers: some workers must send and receive through another worker", d.Queues, c.Workers)
	}
	return a.ok("queues", "%d for %d workers", d.Queues, c.Workers)
}

func offloadChecks(a subject, d *Device) []Check {
	var out []Check
	on := func(names ...string) (is []string) {
		for _, n := range names {
			if d.Features[n] {
				is = append(is, n)
			}
		}
		return is
	}
	if merged := on("rx-lro", "rx-gro-hw"); len(merged) > 0 {
		out = append(out, a.note(finding.ReceiveMerging, "ethtool -K "+usertext.Shell(d.Name)+" lro off rx-gro-hw off", "%s is on: the driver rejects native XDP, or merged frames reach the sockets", strings.Join(merged, ", ")))
	} else {
		out = append(out, a.ok("receive merging", "off (LRO, hardware GRO)"))
	}
	switch stripped := d.Features["rx-vlan-hw-parse"] || d.Kind == "veth"; {
	case d.Tags:
		out = append(out, a.ok("vlan tags", "the driver passes offloaded tags to the XDP program"))
	case !stripped:
		out = append(out, a.ok("vlan tags", "tags stay in the frame"))
	case d.Kind == "veth":
		out = append(out, a.note(finding.VLANTagsStripped, "use Linux 6.8 or later; until then, run ethtool -K DEVICE tx-vlan-offload off at the other end", "on this kernel the XDP program does not see offloaded tags: tagged frames enter the untagged network"))
	default:
		out = append(out, a.note(finding.VLANTagsStripped, "ethtool -K "+usertext.Shell(d.Name)+" rx-vlan-offload off", "the device strips tags and its driver does not pass them to the XDP program: tagged frames count as untagged"))
	}
	return out
}

// redirectTarget checks that XDP programs can redirect frames to a veth. That requires GRO or an XDP program
// on the veth's peer. picot itself redirects no frames to devices, so this matters only if other software
// redirects frames to an uplink.
func redirectTarget(a subject, d *Device) Check {
	switch {
	case d.Kind != "veth":
		return a.none("redirect target", "not a veth")
	case !d.XDPKnown:
		return a.none("redirect target", "unknown: this kernel does not report it")
	case d.Target:
		return a.ok("redirect target", "the peer accepts redirected frames (it has GRO or an XDP program)")
	}
	return a.note(finding.RedirectsLost, "ethtool -K PEER gro on, at the peer, while it is up",
		"the peer has GRO off and no XDP program: frames that an XDP program redirects to %s are lost silently; picot itself redirects none", d.Name)
}
