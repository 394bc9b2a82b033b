// SPDX-License-Identifier: Apache-2.0

package trace

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"picot.dev/picot/agent/remedy"
	"picot.dev/picot/fastpath/group"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// Node is the agent's state that a trace needs. The trace does not change it.
type Node struct {
	Name     string
	Snapshot *table.Snapshot
	Limits   walk.Limits
	Ports    []Port
	Uplinks  []string // the device name of each uplink, indexed by uplink number
	// UDPUplink is the element of Uplinks that stands for the UDP transport, or "" if the node does not use it.
	UDPUplink string
	// Via lists the SIDs that packets from other nodes visit on their way to this node (SRv6Node.spec.via).
	// FixedSource is true if all flows use the same outer IPv6 source address.
	Via         []netip.Addr
	FixedSource bool

	// IngressPolicies holds the Networks in which a policy restricts ingress.
	IngressPolicies map[string]bool
	// IngressPoliciesAnywhere is true if this node does not know all Networks of such a policy.
	IngressPoliciesAnywhere bool

	// Overridden holds the keys of the FDB entries that rest on the notice of a live migration.
	Overridden map[model.Key]bool

	// LastMinute has the recent frame counters of each port and uplink.
	LastMinute   []status.Recent
	PathProblems map[string]finding.Detail // the problem that probes have found on the path to each other node, by node name
	PathWarnings map[string]finding.Detail // the same for a problem that may not affect the traced frame
	// Pod returns the pod's end of the veth pair whose host end is the named device, or false if the agent
	// cannot see the pod's end. The field may be nil.
	Pod func(device string) (Pod, bool)
	// MissingRoute returns a fault if the pod of an endpoint lacks its Network's route to an address. It may be nil.
	MissingRoute func(endpoint model.EndpointKey, to netip.Addr) (finding.Detail, bool)
}

// Pod is the interface inside a pod: the other end of a port's veth pair.
type Pod struct {
	Interface string
	MAC       string
	Addresses []netip.Addr // the addresses of all interfaces of the pod
}

// Port is a device that is attached as a port, or waits to be.
type Port struct {
	Device, Endpoint string
	ID               table.PortID // the port's ID in the forwarding tables; 0 if the device is not attached
	Error            string       // the reason why the device is not attached
}

// Run returns what node n would do with the frame that r describes.
func Run(n Node, r Request) (*Result, error) {
	w, err := r.parse()
	if err != nil {
		return nil, err
	}
	x := &run{node: n, snap: n.Snapshot, result: &Result{Node: n.Name, Snapshot: n.Snapshot.Version, Steps: []Step{}}}
	if slices.Contains(n.Uplinks, w.in) && !x.isFromLAN(&w) {
		err = x.uplink(&w)
	} else {
		err = x.port(&w)
	}
	if err != nil {
		return nil, err
	}
	x.observe()
	return x.result, nil
}

// run holds the state of one trace.
type run struct {
	node   Node
	snap   *table.Snapshot
	result *Result
	frame  []byte // the traced frame, as it arrives on the port or uplink
	trace  walk.Trace
	from   table.Segment // the segment of the traced frame's sender
}

func (x *run) step(name, format string, a ...any) {
	x.result.Steps = append(x.result.Steps, Step{name, fmt.Sprintf(format, a...)})
}

func (x *run) note(format string, a ...any) {
	x.result.Notes = append(x.result.Notes, fmt.Sprintf(format, a...))
}

func (x *run) caveat(format string, a ...any) {
	x.result.Caveats = append(x.result.Caveats, fmt.Sprintf(format, a...))
}

func frameOfBytes(b []byte) Frame {
	return Frame{Length: len(b), Text: Describe(b), Hex: hex.EncodeToString(b)}
}

// find returns the port that has the given device name or endpoint name. It returns an error if there is no
// such port or the port is not attached yet.
func (x *run) find(in string) (Port, error) {
	var names []string
	var waiting error
	for _, p := range x.node.Ports {
		if in != p.Device && in != p.Endpoint {
			names = append(names, p.Device)
			continue
		}
		if i := p.ID.Index(); p.ID != 0 && i < len(x.snap.Ports) && x.snap.Ports[i].ID == p.ID {
			return p, nil
		}
		why := p.Error
		if why == "" {
			why = "see picot show ports"
		}
		waiting = fmt.Errorf("%w: --in %s: the device is not attached yet, so picot receives nothing from it: %s", ErrRequest, in, why)
	}
	if waiting != nil {
		return Port{}, waiting
	}
	slices.Sort(names)
	const most = 10
	if len(names) > most {
		names = append(names[:most], "...")
	}
	return Port{}, fmt.Errorf("%w: --in %q: no such device or endpoint on node %s: choose a port of [%s] or an uplink of [%s]",
		ErrRequest, in, x.node.Name, strings.Join(names, " "), strings.Join(x.node.Uplinks, " "))
}

// port traces a frame from a workload port.
func (x *run) port(w *frameSpec) error {
	if w.fromNode != "" {
		return fmt.Errorf("%w: --from-node with --in %s: packets from other nodes arrive on an uplink: choose one of [%s]", ErrRequest, w.in, strings.Join(x.node.Uplinks, " "))
	}
	found, err := x.find(w.in)
	if err != nil {
		return err
	}
	p := &x.snap.Ports[found.ID.Index()]
	x.from = p.Segment
	in := In{
		Device: p.Name, Endpoint: found.Endpoint, NetworkID: uint32(p.Network), MAC: p.MAC.String(), Segment: uint32(p.Segment),
		Security: p.Security.String(), MayForward: mayForward(p),
	}
	for _, a := range p.Addresses {
		in.Addresses = append(in.Addresses, a.String())
	}
	if int(p.Net) < len(x.snap.Networks) && x.snap.Networks[p.Net].Known {
		in.Network = x.snap.Networks[p.Net].Name
	}
	x.result.In = in
	frame := w.frame
	if frame == nil {
		if p.External && w.srcMAC == nil {
			return fmt.Errorf("%w: no --src-mac: give the MAC of a host behind the external port %s", ErrRequest, p.Name)
		}
		// A guest that chooses its own addresses has only learned ones.
		learned := slices.DeleteFunc(x.addresses(p.Net, p.MAC), netip.Addr.IsLinkLocalUnicast)
		st := host{mac: p.MAC, known: true, name: "the endpoint " + found.Endpoint, addresses: slices.Concat(p.Addresses, learned), net: p.Net}
		x.resolveOnLAN(w, &st, p)
		frame, err = frameOf(w, &st, x.snap)
		if err != nil {
			return err
		}
		if request := x.unanswered(w, &st, p, frame); request != nil {
			x.note("the sender gets no further than asking for the MAC of %s; one that has it cached can still send", w.dst)
			frame = request
		}
	}
	x.frame = frame
	x.result.Frame = frameOfBytes(frame)
	x.trace, err = walk.TracePort(x.snap, p, x.node.Limits, frame, walk.AsReply(w.reply))
	if err != nil {
		return fmt.Errorf("%w: %w", ErrRequest, err)
	}
	x.step("port", "%s of %s, network %s, segment %d, port security %s", p.Name, found.Endpoint, in.Network, in.Segment, in.Security)
	x.explainSource(p)
	x.explainLookups(p.Net)
	x.explainOutside(p.Net)
	for _, c := range x.trace.Claims {
		claim := Claim{MAC: c.MAC.String(), Evidence: c.Class.String()}
		// Omit the IP address of an ARP probe or a duplicate address detection, because the sender does not
		// own that address yet.
		if c.IP != (packet.IP{}) && c.Flags&(snoop.ARPProbe|snoop.DAD) == 0 {
			claim.IP = c.IP.String()
		}
		x.result.Claims = append(x.result.Claims, claim)
	}
	if most := packet.EthernetLen + packet.VLANLen + p.MTU; p.MTU != 0 && len(frame) > most {
		x.note("%s has MTU %d: its workload should send no frame of this length, and a device or bridge may drop it before picot sees it; for a packet that offloads cut, trace one segment", p.Name, p.MTU)
	}
	if p.Down {
		x.fault(fmt.Sprintf("%s of %s is down, so it sends no frames", p.Name, found.Endpoint), "check that the pod or VM runs, and that its interface is up")
	}
	x.checkPod(p, found.Endpoint, frame, true)
	x.checkPodRoute(found.Endpoint, frame)
	x.checkResolvable(p)
	x.explainNoLease(p, found.Endpoint)
	if x.trace.Verdict == walk.Answered || (x.trace.Out != nil && x.trace.Verdict == walk.Dropped) {
		x.caveat("not checked: the port's rate limits for answers and ICMP errors")
	}
	if x.trace.Verdict == walk.Local || x.trace.Verdict == walk.Remote {
		x.explainLimit(p, "egress", p.Bandwidth.Egress)
	}
	x.conclude()
	for _, d := range x.trace.Dropped {
		if a, ok := remedy.For(x.snap, x.snap.PortByID(d.Port), d); ok {
			x.advise(a.Cause, a.Remedy)
		}
	}
	if x.trace.Out != nil && !x.trace.Verdict.Forwards() {
		x.result.Out = &Out{Device: p.Name, Endpoint: found.Endpoint, Frame: frameOfBytes(x.trace.Out)}
	}
	return nil
}

// conclude adds the verdict and its meaning to the trace's result. For a forwarded frame it also describes
// the frame that picot would send to the local port or the other node.
func (x *run) conclude() {
	t, r := &x.trace, x.result
	r.Verdict = t.Verdict.String()
	x.explainPolicies()
	switch t.Verdict {
	case walk.Dropped, walk.Consumed:
		info := t.Reason.Info()
		r.Reason = info.Name
		r.Meaning = info.Meaning
		r.Check = info.Check
		if t.Out != nil {
			r.Meaning += "; picot sends an ICMP error to the sender"
		}
	case walk.Answered:
		r.Meaning = "picot answers on the port that the frame came from"
		if t.ToAgent && t.Message.Probe {
			x.caveat("not checked: whether the owner still has this learned address; the agent asks it, and answers only if so")
		} else if t.ToAgent && !answersCheck(t) {
			x.caveat("not checked: the contents of the request; the agent ignores one that is invalid or names another server")
		}
	case walk.Local:
		p := &x.snap.Ports[t.Port]
		r.Meaning = "picot delivers it to a port of this node"
		if p.External {
			r.Meaning = "picot sends it to the LAN"
		}
		if t.GroupKind == group.Request {
			r.Meaning = "picot knows no member with this address, and passes only the request for it on"
		}
		r.Out = &Out{Device: p.Name, Endpoint: x.endpoint(t.Port), Frame: frameOfBytes(t.Out), MTU: p.MTU, MayForward: mayForward(p)}
		x.explainLimit(p, "ingress", p.Bandwidth.Ingress)
		x.checkPod(p, r.Out.Endpoint, t.Out, false)
		if p.External {
			x.caveat("picot's part ends at %s; not checked: the rate limit of requests, the switch and the outside host", p.Name)
			break
		}
		x.caveat("picot's part ends at %s; not checked: free space in its rings, and the routes and the firewall in the pod", p.Name)
	case walk.Remote:
		r.Meaning = "picot sends it to another node"
		r.Out = x.remote()
		if r.Out.UDP != nil {
			x.caveat("not checked: free space in the UDP socket, the host's routes and firewall, and the underlay")
		} else {
			x.caveat("not checked: free space in the uplink's rings, and the underlay")
		}
	}
	if t.LaterFragment {
		x.caveat("not checked: the first fragment of this datagram; if picot drops that, it also drops this one")
	}
	if t.Fragments > 1 {
		r.Meaning += fmt.Sprintf(" in %d IPv4 fragments, of which the first is shown", t.Fragments)
	}
	x.step("verdict", "%s", strings.TrimSpace(r.Verdict+" "+r.Reason))
}

// remote describes the SRv6 packet that would be sent to another node.
func (x *run) remote() *Out {
	b := x.trace.Out
	h := packet.IPv6(b[packet.EthernetLen:])
	o := &Outer{
		NextHop: packet.MAC(b[0:6]).String(), Source: h.Source().String(), SID: h.Destination().String(),
		FlowLabel: binary.BigEndian.Uint32(h) & 0xfffff, Length: len(h),
	}
	final := h.Destination()
	if srh := packet.SRH(b[packet.EthernetLen+packet.IPv6Len:]); h.NextHeader() == packet.ProtoRouting && srh.Valid() {
		for i := srh.LastEntry(); i >= 0; i-- {
			o.Segments = append(o.Segments, srh.Segment(i).String())
		}
		final = srh.Segment(0)
		o.SID = final.String()
	}
	out := &Out{Device: x.uplinkName(x.trace.Uplink), Frame: frameOfBytes(b), Outer: o}
	if i, ok := x.snap.NodeBySource(final.Hi); ok {
		v := &x.snap.Nodes[i]
		out.Node = v.Name
		for _, hop := range v.NextHops {
			if _, mac := hop.Encap.MACs(); int(hop.Uplink) == x.trace.Uplink && mac == packet.MAC(b[0:6]) {
				out.MTU = hop.MTU
			}
		}
		if v.PathMTU != 0 {
			out.MTU = min(out.MTU, v.PathMTU)
		}
		out.Transport = string(model.Native)
		if packet.MAC(b[0:6]) == srv6.UDPMAC {
			out.Transport = string(model.UDP)
			o.NextHop = ""
			out.MTU = 0
			out.UDP = &UDP{To: v.UDP.String()}
		}
	}
	return out
}

// findNode returns the other node with that name, or an error that lists the known ones.
func (x *run) findNode(name string) (*table.NodeView, error) {
	var names []string
	for i := range x.snap.Nodes {
		v := &x.snap.Nodes[i]
		if !v.Known || v.Name == x.node.Name {
			continue
		}
		if v.Name == name {
			return v, nil
		}
		names = append(names, v.Name)
	}
	slices.Sort(names)
	return nil, fmt.Errorf("%w: --from-node %q: no such node: choose one of [%s]", ErrRequest, name, strings.Join(names, " "))
}

// addresses returns the IP addresses that are bound to a MAC.
func (x *run) addresses(net table.NetIndex, mac packet.MAC) (all []netip.Addr) {
	for at, n := range x.snap.AllNeighbors() {
		if at.Net == net && n.MAC() == mac {
			all = append(all, at.IP.Addr())
		}
	}
	slices.SortFunc(all, netip.Addr.Compare)
	return all
}
