// SPDX-License-Identifier: Apache-2.0

package policy

import (
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// ForField is the path of [ForAnnotation] in a Problem.
const ForField = "metadata.annotations"

// These constants limit the size of a policy, because every node parses it.
const (
	maxSelectors = 1000  // peers with selectors
	maxEntries   = 10000 // rules, ports, prefixes, and the requirements and values of selectors
	// These limits hold for each selector.
	maxRequirements = 64
	maxValues       = 1000
)

// Parse validates a policy without regard to other objects, and returns its first mistake, if any. A policy with a
// mistake isolates the pods that it selects and allows nothing. If the mistake is in policy-for, it does so in every
// network.
//
// A policy has no last valid state. An edit of a policy is often meant to close a pod, and that state would keep the
// pod open. A rebooted node would also lack that state. picot's CRD refuses to store an invalid policy. With a mistake
// in policy-for, the object does not say which Network it is meant for. A well-formed name that leads nowhere is no
// such mistake: tools often create a policy before its Network.
//
// The result's Networks are the names in policy-for, as if no NetworkAttachmentDefinition existed.
func Parse(o *Object) (model.Policy, []model.Problem) {
	if o.parsed != nil {
		return *o.parsed, slices.Clone(o.problems)
	}
	p := parser{key: model.PolicyKey{Namespace: o.Namespace, Name: o.Name}}
	out := model.Policy{PolicyKey: p.key, UID: string(o.UID), Generation: o.Generation, For: p.targets(o.Annotations[ForAnnotation])}
	out.Everywhere = len(p.problems) > 0
	if o.specError != nil {
		field, reason := describe(o.specError)
		p.invalid(field, "write the spec of a NetworkPolicy", "%s", reason)
	}
	for _, target := range out.For {
		out.Networks = append(out.Networks, target.Name)
	}
	slices.Sort(out.Networks)
	out.Networks = slices.Compact(out.Networks)
	out.Pods = p.selector("spec.podSelector", &o.Spec.PodSelector)
	out.Ingress.Isolates, out.Egress.Isolates = p.types(&o.Spec)
	for i, r := range o.Spec.Ingress {
		out.Ingress.Rules = append(out.Ingress.Rules, p.rule(fmt.Sprintf("spec.ingress[%d]", i), "from", r.From, r.Ports))
	}
	for i, r := range o.Spec.Egress {
		out.Egress.Rules = append(out.Egress.Rules, p.rule(fmt.Sprintf("spec.egress[%d]", i), "to", r.To, r.Ports))
	}
	if p.selectors > maxSelectors || p.entries > maxEntries {
		p.invalid("spec", "use fewer and wider ones", "a policy can have %d peers with selectors, and %d rules, ports, prefixes and terms of selectors", maxSelectors, maxEntries)
	}
	out.Invalid = len(p.problems) > 0
	for _, d := range []*model.Direction{&out.Ingress, &out.Egress} {
		if out.Invalid || !d.Isolates {
			d.Rules = nil
		}
	}
	out.Size = sizeOf(&out)
	return out, p.problems
}

// sizeOf measures a policy as [model.MaxNamespaceSize] describes.
func sizeOf(p *model.Policy) int {
	size := model.PolicySize + len(p.For) + p.Pods.Size()
	for _, r := range slices.Concat(p.Ingress.Rules, p.Egress.Rules) {
		size += 1 + len(r.Peers) + len(r.Ports)
		for _, peer := range r.Peers {
			size += len(peer.Except) + peer.Namespaces.Size() + peer.Pods.Size()
		}
	}
	return size
}

// parser validates one policy. It keeps only the first mistake, because a tenant can write thousands.
type parser struct {
	key      model.PolicyKey
	problems []model.Problem

	selectors, entries int
}

func (p *parser) invalid(field, remedy, format string, args ...any) {
	if p.problems == nil {
		p.problems = []model.Problem{{Object: p.key.Ref(), Field: field, Cause: fmt.Sprintf(format, args...), Remedy: remedy, Is: model.ErrInvalid}}
	}
}

// targets parses the annotation policy-for.
func (p *parser) targets(text string) (list []model.Ref) {
	const remedy = "write NAME or NAMESPACE/NAME of a NetworkAttachmentDefinition or Network, and separate several with commas"
	const effect = "so the policy isolates its pods in every Network and allows nothing"
	for entry := range strings.SplitSeq(text, ",") {
		target := model.Ref{Namespace: p.key.Namespace, Name: strings.TrimSpace(entry)}
		if namespace, name, ok := strings.Cut(target.Name, "/"); ok {
			target.Namespace = namespace
			target.Name = name
		} else if target.Name == "" {
			continue
		}
		if len(validation.IsDNS1123Label(target.Namespace))+len(validation.IsDNS1123Subdomain(target.Name)) > 0 {
			p.invalid(ForField, remedy, "%s has the invalid entry %.80q, %s", ForAnnotation, entry, effect)
			continue
		}
		if slices.Contains(list, target) {
			continue
		}
		list = append(list, target)
		if len(list) > model.MaxPolicyTargets {
			p.invalid(ForField, "split the policy", "%s has more than %d entries, %s", ForAnnotation, model.MaxPolicyTargets, effect)
			break
		}
	}
	if len(list) == 0 {
		p.invalid(ForField, remedy, "%s is missing or empty, %s", ForAnnotation, effect)
	}
	return list
}

// types returns the directions in which a policy isolates. An unknown type stands for both.
func (p *parser) types(s *networkingv1.NetworkPolicySpec) (ingress, egress bool) {
	if len(s.PolicyTypes) == 0 {
		return true, len(s.Egress) > 0
	}
	for i, t := range s.PolicyTypes {
		switch t {
		case networkingv1.PolicyTypeIngress:
			ingress = true
		case networkingv1.PolicyTypeEgress:
			egress = true
		default:
			p.invalid(fmt.Sprintf("spec.policyTypes[%d]", i), "write Ingress or Egress", "%.50q is not a policy type", t)
			return true, true
		}
	}
	return ingress, egress
}

func (p *parser) selector(field string, in *metav1.LabelSelector) model.Selector {
	if in == nil {
		return nil
	}
	requirements := len(in.MatchLabels) + len(in.MatchExpressions)
	values := 0
	for _, r := range in.MatchExpressions {
		values += len(r.Values)
	}
	if requirements > maxRequirements || values > maxValues {
		p.invalid(field, "give the pods or namespaces a common label", "a selector can have %d labels and expressions, and %d values", maxRequirements, maxValues)
		return nil
	}
	p.entries += requirements + values
	s, err := ParseSelector(in)
	if err != nil {
		p.invalid(field, SelectorRemedy, "%v", err)
	}
	return s
}

func (p *parser) rule(field, peersField string, peers []networkingv1.NetworkPolicyPeer, ports []networkingv1.NetworkPolicyPort) (r model.PolicyRule) {
	p.entries += 1 + len(ports)
	for i, x := range peers {
		r.Peers = append(r.Peers, p.peer(fmt.Sprintf("%s.%s[%d]", field, peersField, i), x))
	}
	for i, x := range ports {
		r.Ports = append(r.Ports, p.port(fmt.Sprintf("%s.ports[%d]", field, i), x))
	}
	return r
}

func (p *parser) peer(field string, in networkingv1.NetworkPolicyPeer) model.Peer {
	switch selects := in.PodSelector != nil || in.NamespaceSelector != nil; {
	case in.IPBlock == nil && !selects:
		p.invalid(field, "add podSelector, namespaceSelector or ipBlock", "the peer is empty")
	case in.IPBlock != nil && selects:
		p.invalid(field, "write them as two peers", "the peer has an ipBlock and a selector")
	case in.IPBlock != nil:
		return p.block(field+".ipBlock", in.IPBlock)
	}
	p.selectors++
	out := model.Peer{Namespaces: model.NamespaceNamed(p.key.Namespace), Pods: p.selector(field+".podSelector", in.PodSelector)}
	if in.NamespaceSelector != nil {
		out.Namespaces = p.selector(field+".namespaceSelector", in.NamespaceSelector)
	}
	return out
}

func (p *parser) block(field string, in *networkingv1.IPBlock) model.Peer {
	out := model.Peer{Block: p.prefix(field+".cidr", in.CIDR)}
	for i, text := range in.Except {
		field := fmt.Sprintf("%s.except[%d]", field, i)
		x := p.prefix(field, text)
		if !out.Block.Contains(x.Addr()) || x.Bits() <= out.Block.Bits() {
			p.invalid(field, "write a smaller prefix inside cidr", "%s is not a part of %s", x, out.Block)
		}
		out.Except = append(out.Except, x)
	}
	return out
}

// prefix parses a prefix. Like Kubernetes, it ignores the host bits.
func (p *parser) prefix(field, text string) netip.Prefix {
	p.entries++
	x, err := netip.ParsePrefix(text)
	if err != nil || x.Addr().Is4In6() {
		p.invalid(field, "write a prefix such as 10.0.0.0/24 or fd00::/64", "%.80q is not a prefix", text)
	}
	return x.Masked()
}

func (p *parser) port(field string, in networkingv1.NetworkPolicyPort) model.PolicyPort {
	out := model.PolicyPort{Protocol: p.protocol(field+".protocol", in.Protocol)}
	numbered := in.Port != nil && in.Port.Type == intstr.Int
	switch {
	case in.EndPort != nil && !numbered:
		p.invalid(field+".endPort", "write a number in port, or remove endPort", "the range has no first port")
	case in.Port == nil:
		out.Last = math.MaxUint16
	case !numbered:
		out.Name = in.Port.StrVal
		if len(validation.IsValidPortName(out.Name)) > 0 {
			p.invalid(field+".port", "write a number without quotes, or the name of a container's port", "%.50q is not the name of a port", out.Name)
		}
	default:
		out.First = p.number(field+".port", in.Port.IntVal, 1)
		out.Last = out.First
		if in.EndPort != nil {
			out.Last = p.number(field+".endPort", *in.EndPort, in.Port.IntVal)
		}
	}
	return out
}

func (p *parser) number(field string, n, lowest int32) uint16 {
	if n < lowest || n > math.MaxUint16 {
		p.invalid(field, "correct the number", "%d is not within %d to 65535", n, lowest)
	}
	return uint16(n)
}

func (p *parser) protocol(field string, name *corev1.Protocol) uint8 {
	switch {
	case name == nil || *name == corev1.ProtocolTCP:
		return packet.ProtoTCP
	case *name == corev1.ProtocolUDP:
		return packet.ProtoUDP
	case *name == corev1.ProtocolSCTP:
		return packet.ProtoSCTP
	}
	p.invalid(field, "write TCP, UDP or SCTP", "%.50q is not a protocol", *name)
	return 0
}
