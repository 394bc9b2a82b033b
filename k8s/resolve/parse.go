// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"cmp"
	"fmt"
	"math"
	"net/netip"
	"slices"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/policy"
)

// ParseNetwork validates a Network without regard to other objects. If it returns a problem, the returned
// network is incomplete. It has the addresses of spec.nat but not their routes, which depend on [Resolver.EnableNAT].
func ParseNetwork(o *v1alpha1.Network) (model.Network, []model.Problem) {
	p := problems{object: model.Ref{Kind: v1alpha1.KindNetwork, Name: o.Name}}
	s := &o.Spec
	n := model.Network{
		Name:         p.networkName("metadata.name", o.Name),
		PortSecurity: cmp.Or(securityLevels().optional(&p, "spec.portSecurity", s.PortSecurity), model.DefaultSecurity),
		Bandwidth:    p.bandwidth("spec.bandwidth", s.Bandwidth),
		AFPacket:     isAFPacket().optional(&p, "spec.portDriver", s.PortDriver),
		Multicast:    multicastModes().optional(&p, "spec.multicast", s.Multicast),
		Generation:   o.Generation,
	}
	if id := cmp.Or(s.ID, o.Status.ID); id != 0 {
		n.ID = uint32(p.rangeOf("spec.id", id, 1, v1alpha1.MaxID))
	} else {
		p.list = append(p.list, model.Problem{Object: p.object, Field: "spec.id", Cause: "the network has no id",
			Remedy: "write one from 1 to 16777215; only the controller of a cluster allocates them", Is: model.ErrNoID})
	}
	for i, x := range s.Prefixes {
		field := fmt.Sprintf("spec.prefixes[%d]", i)
		if px := p.prefix(field, string(x)); slices.Contains(n.Prefixes, px) {
			p.invalid(field, "list it once", "%s is listed twice", px)
		} else if px.IsValid() {
			n.Prefixes = append(n.Prefixes, px)
		}
	}
	n.MTU = p.rangeOf("spec.mtu", cmp.Or(s.MTU, model.DefaultMTU), minMTU, maxMTU)
	if n.MTU > 0 && n.MTU < minMTU6 && n.Has6() {
		p.invalid("spec.mtu", "give at least 1280 (RFC 8200 section 5)", "%d is too small for the network's IPv6 prefixes", s.MTU)
	}
	n.External = p.external(s)
	n.Gateway = p.gateway(s.Gateway, &n)
	n.SetRoutes(p.routes(s.Routes, &n))
	n.Grants, n.Allocation = p.grants(s.Grants), p.allocation(s.Allocation)
	if n.IsPlainSwitch() && len(s.Prefixes) == 0 && len(n.Allocation.Ranges) > 0 {
		p.invalid("spec.allocation.ranges", "add their subnets to spec.prefixes, or remove them", "a network without prefixes allocates no addresses")
	}
	n.DHCP = p.dhcp(s.DHCP)
	n.Learning = p.learning(s.Learning)
	n.Isolation = p.isolation(s.Isolation)
	generatesDefinitions().optional(&p, "spec.attachmentDefinitions", s.AttachmentDefinitions) // only the controller uses its value
	n.NAT = p.nat(s, &n)
	return n, p.list
}

func (p *problems) gateway(g *v1alpha1.Gateway, n *model.Network) model.Gateway {
	if g == nil {
		return model.Gateway{}
	}
	out := model.Gateway{MAC: model.ReservedMAC()}
	if g.MAC != "" && string(g.MAC) != out.MAC.String() {
		out.MAC = p.mac("spec.gateway.mac", string(g.MAC))
	}
	if len(g.Addresses) == 0 {
		p.invalid("spec.gateway.addresses", "add an address, or remove the gateway", "the gateway has no address")
	}
	for i, s := range g.Addresses {
		field := fmt.Sprintf("spec.gateway.addresses[%d]", i)
		a := p.ip(field, string(s))
		if a.IsValid() && (n.IsPlainSwitch() || !n.Contains(a) || (a.Is6() && !n.Has6())) {
			p.invalid(field, "give an address within spec.prefixes", "%s is outside the network", a)
		}
		out.Addresses = append(out.Addresses, a)
	}
	return out
}

func (p *problems) learning(l *v1alpha1.Learning) model.Learning {
	out := model.Learning{Enabled: true}
	if l == nil {
		return out
	}
	if l.Enabled != nil {
		out.Enabled = *l.Enabled
	}
	if m := l.Limits; m != nil {
		out.MACs = p.limit("macs", m.MACs, 65535)
		out.AddressesPerMAC = p.limit("addressesPerMAC", m.AddressesPerMAC, 65535)
		out.ObservationsPerSecond = p.limit("observationsPerSecond", m.ObservationsPerSecond, 1000000)
	}
	return out
}

func (p *problems) limit(name string, v, hi int32) int {
	if v == 0 {
		return 0
	}
	return p.rangeOf("spec.learning.limits."+name, v, 1, hi)
}

// ParseEndpoint validates a NetworkEndpoint without regard to other objects. The Resolver adds the port
// security, roles and rate limits, which follow from the network.
func ParseEndpoint(o *v1alpha1.NetworkEndpoint) (model.Endpoint, []model.Problem) {
	p := problems{object: model.Ref{Kind: v1alpha1.KindNetworkEndpoint, Namespace: o.Namespace, Name: o.Name}}
	s := &o.Spec
	e := model.Endpoint{
		Namespace: p.namespace(o.Namespace), Name: p.subdomain("metadata.name", o.Name),
		UID:       string(o.UID),
		Network:   p.networkName("spec.network", string(s.Network)),
		Node:      p.subdomain("spec.nodeName", s.NodeName),
		Interface: p.device("spec.interface", s.Interface),
		PodLabels: s.PodLabels,
		Profile:   Profile(s.PodLabels, s.Ports),
		Guest:     p.guest(s),
		Groups:    p.groups(s.Groups),

		RequestedBandwidth: p.bandwidth("spec.requestedBandwidth", s.RequestedBandwidth),
		NoGRO:              s.GRO != nil && !*s.GRO,
	}
	if s.MTU != 0 {
		e.MTU = p.rangeOf("spec.mtu", s.MTU, minMTU, maxMTU)
	}
	// No selector could match an invalid label, so the workload would escape the policies that are meant for it.
	if _, err := policy.ParseSelector(&metav1.LabelSelector{MatchLabels: s.PodLabels}); err != nil {
		p.invalid(LabelsField, "write valid labels, with a space only after the colon", "%v", err)
	}
	for i, port := range s.Ports {
		if !Profile(nil, s.Ports[i:i+1]).Known() {
			p.invalid(fmt.Sprintf("spec.ports[%d]", i), "give a name, a port from 1 to 65535, and TCP, UDP or SCTP", "invalid port %.20q", port.Name)
		}
	}
	if s.InstanceID != "" {
		e.InstanceID = p.subdomain("spec.instanceID", s.InstanceID)
	}
	if s.Reservation != "" {
		e.Reservation = p.subdomain("spec.reservation", s.Reservation)
	}
	if s.MAC != "" {
		e.MAC = p.mac("spec.mac", string(s.MAC))
	} else if len(s.Addresses)+len(s.VirtualAddresses) > 0 {
		p.invalid("spec.mac", "add the MAC, or remove the addresses", "addresses need a MAC")
	}
	e.Addresses = p.distinct(FieldAddresses, s.Addresses, nil)
	e.VirtualAddresses = p.distinct(FieldVirtualAddresses, s.VirtualAddresses, e.Addresses)
	return e, p.list
}

// Profile returns the profile of a workload. It is unknown if a port is invalid, or if it would exceed the limits.
func Profile(labels map[string]string, ports []v1alpha1.NamedPort) model.Profile {
	named := make([]model.NamedPort, len(ports))
	for i, x := range ports {
		if x.Name == "" || x.Port < 1 || x.Port > math.MaxUint16 {
			return ""
		}
		named[i] = model.NamedPort{Name: x.Name, Protocol: model.ProtocolNumber(cmp.Or(x.Protocol, "TCP")), Port: uint16(x.Port)}
	}
	return model.NewProfile(labels, named)
}

// distinct parses a list of addresses. None may occur twice, or in the list "others".
func (p *problems) distinct(field string, texts []v1alpha1.IPAddress, others []netip.Addr) (list []netip.Addr) {
	for i, x := range texts {
		field := fmt.Sprintf("%s[%d]", field, i)
		if a := p.ip(field, string(x)); slices.Contains(list, a) || slices.Contains(others, a) {
			p.invalid(field, "list it once", "%s is listed twice", a)
		} else if a.IsValid() {
			list = append(list, a)
		}
	}
	return list
}

func (p *problems) namespace(s string) string {
	if !dnsLabel.MatchString(s) {
		p.invalid("metadata.namespace", "write a DNS label, with at most 63 of a-z, 0-9 and -", "%q is not a namespace", s)
	}
	return s
}

// parseReceives converts what a node's agent has published. It skips addresses that it cannot use, because a
// user cannot correct a status.
func parseReceives(o *v1alpha1.ReceiveStatus) *model.Receives {
	if o == nil {
		return nil
	}
	r := &model.Receives{Transport: parseTransport(o.Transport), UDPPort: uint16(o.UDPPort)}
	r.PublicKey, _ = model.ParsePublicKey(o.PublicKey)
	for _, text := range o.Addresses {
		if a, err := netip.ParseAddr(text); err == nil && a.IsGlobalUnicast() && !a.Is4In6() {
			r.Addresses = append(r.Addresses, a.WithZone(""))
		}
	}
	if a, err := netip.ParseAddr(o.LinkLocal); err == nil && a.Is6() && a.IsLinkLocalUnicast() {
		r.LinkLocal = a.WithZone("")
	}
	return r
}

// ParseNode validates an SRv6Node without regard to other objects.
func ParseNode(o *v1alpha1.SRv6Node) (model.Node, []model.Problem) {
	p := problems{object: model.Ref{Kind: v1alpha1.KindSRv6Node, Name: o.Name}}
	n := model.Node{
		Name:     p.subdomain("metadata.name", o.Name),
		Locator:  p.locator("spec.locator", o.Spec.Locator),
		Dead:     meta.IsStatusConditionFalse(o.Status.Conditions, v1alpha1.ConditionAlive),
		Uplink:   o.Spec.Uplink,
		Receives: parseReceives(o.Status.Receives),
	}
	if text := o.Spec.PublicKey; text != "" {
		var ok bool
		n.PublicKey, ok = model.ParsePublicKey(text)
		if !ok {
			p.invalid("spec.publicKey", "write the output of picot key on that node", "want 32 bytes in base64")
		}
	}
	for i, text := range o.Spec.Addresses {
		field := fmt.Sprintf("spec.addresses[%d]", i)
		a := p.ip(field, string(text))
		if a.IsLinkLocalUnicast() {
			p.invalid(field, "give an address that other nodes can route to; a link-local address belongs in spec.nextHop", "%s is link-local", a)
		}
		n.Addresses = append(n.Addresses, a)
	}
	if o.Status.Locator != "" {
		n.Locator = p.locator("status.locator", o.Status.Locator)
	}
	if c := meta.FindStatusCondition(o.Status.Conditions, v1alpha1.ConditionAccepted); c != nil && c.Status == metav1.ConditionFalse {
		n.Refusal = c.Message
		n.Unusable = o.Status.Locator == ""
	}
	if h := o.Spec.NextHop; h != "" {
		n.NextHop = p.ip("spec.nextHop", string(h))
	}
	for i, v := range o.Spec.Via {
		field := fmt.Sprintf("spec.via[%d]", i)
		a := p.ip(field, string(v))
		if a.Is4() {
			p.invalid(field, "give a SID, which is an IPv6 address", "%s is not IPv6", a)
		}
		n.Via = append(n.Via, a)
	}
	return n, p.list
}

// ParseFDB validates an FDBEntry without regard to other objects. The result ok is false if the entry is
// invalid or names no managing node yet. Only an invalid entry has problems reported.
func ParseFDB(o *v1alpha1.FDBEntry) (k model.Key, e model.Binding, ok bool, list []model.Problem) {
	p := problems{object: model.Ref{Kind: v1alpha1.KindFDBEntry, Name: o.Name}}
	k.Network = p.networkName("spec.network", string(o.Spec.Network))
	k.MAC = p.mac("spec.mac", string(o.Spec.MAC))
	e.Static = p.source("spec.source", o.Spec.Source)
	e.Version = version(&o.ObjectMeta)
	p.checkName(o.Name, k.Name)
	st := o.Status
	if st == nil || st.ManagingNode == "" {
		return k, e, false, p.list
	}
	e.Node = p.subdomain("status.managingNode", st.ManagingNode)
	e.InstanceID = st.InstanceID
	e.Endpoint = parseEndpointRef(st.Endpoint)
	e.Segment = uint32(p.rangeOf("status.segment", int32(st.Segment), 0, v1alpha1.MaxSegment))
	e.Reservation = st.Reservation
	if st.Labels != nil {
		e.Profile = model.ParseProfile(*st.Labels, st.Ports)
	}
	e.Roles = p.roles("status.roles", st.Roles)
	e.AutoconfigureIPv6 = st.AutoconfigureIPv6
	e.Groups = model.ParseGroups(st.Groups)
	e.LastObserved = micro(st.LastObserved)
	e.Moves = st.Moves
	e.Tags, _ = packet.ParseTags(st.VLAN) // a wrong VLAN only misleads the probes
	return k, e, len(p.list) == 0, p.list
}

// ParseNeighbor validates a Neighbor without regard to other objects. For an invalid Neighbor, ok is false
// and the list holds the problems. For a valid Neighbor that has no MAC or no managing node yet, ok is also
// false, but the list is empty.
//
// A Neighbor that names an endpoint but no MAC reserves the address for that endpoint (see
// [model.Binding.Reserves]).
func ParseNeighbor(o *v1alpha1.Neighbor) (k model.Key, n model.Binding, ok bool, list []model.Problem) {
	p := problems{object: model.Ref{Kind: v1alpha1.KindNeighbor, Name: o.Name}}
	k.Network = p.networkName("spec.network", string(o.Spec.Network))
	ip := p.ip("spec.ip", string(o.Spec.IP))
	k.IP = packet.IPFromAddr(ip)
	if ip.IsValid() && ip.String() != string(o.Spec.IP) {
		p.invalid("spec.ip", "write "+ip.String(), "%q is not the canonical form", o.Spec.IP)
	}
	n.Static = p.source("spec.source", o.Spec.Source)
	n.Version = version(&o.ObjectMeta)
	p.checkName(o.Name, k.Name)
	st := o.Status
	if st == nil || st.ManagingNode == "" {
		return k, n, false, p.list
	}
	n.Node = p.subdomain("status.managingNode", st.ManagingNode)
	n.InstanceID = st.InstanceID
	n.Endpoint = parseEndpointRef(st.Endpoint)
	n.Virtual = st.Virtual && n.Static
	n.Reservation = st.Reservation
	n.Moves = st.Moves
	if st.MAC == "" {
		return k, n, false, p.list
	}
	n.MAC = p.mac("status.mac", string(st.MAC))
	if st.Router != nil {
		n.Router = model.RouterNo
		if *st.Router {
			n.Router = model.RouterYes
		}
	}
	n.LastObserved = micro(st.LastObserved)
	if !o.CreationTimestamp.IsZero() {
		n.Created = o.CreationTimestamp.UnixMicro()
	}
	n.Tags, _ = packet.ParseTags(st.VLAN) // a wrong VLAN only misleads the probes
	return k, n, len(p.list) == 0, p.list
}

// checkName checks that the name of a binding matches its network and its MAC or IP address. It skips the
// check if those are invalid.
func (p *problems) checkName(got string, want func() string) {
	if len(p.list) > 0 {
		return
	}
	if w := want(); got != w {
		p.invalid("metadata.name", "write "+w, "%q is not the name of this key", got)
	}
}

func parseEndpointRef(r *v1alpha1.EndpointReference) model.EndpointRef {
	if r == nil {
		return model.EndpointRef{}
	}
	return model.EndpointRef{Namespace: r.Namespace, Name: r.Name, UID: r.UID}
}

func version(m *metav1.ObjectMeta) model.Version {
	return model.Version{UID: string(m.UID), ResourceVersion: m.ResourceVersion}
}

func micro(t *metav1.MicroTime) int64 {
	if t == nil || t.IsZero() {
		return 0
	}
	return t.UnixMicro()
}
