// SPDX-License-Identifier: Apache-2.0

package request

import (
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
)

// picot's frames bypass the node's qdiscs and netfilter, so some plugins behind it would succeed without effect. A
// plugin cannot see the later ones, but the agent can read them in the pod's NetworkAttachmentDefinition.

// Chain holds the requests to the plugins behind picot in a NetworkAttachmentDefinition.
type Chain struct {
	Definition types.NamespacedName
	multus.Chain
}

// applyChain gives planned attachments the rates of a later plugin "bandwidth". It returns an error if a later plugin
// asks for something that picot cannot honour.
func (in *Input) applyChain(all []cniapi.Attachment) error {
	if in.Chain == nil {
		return nil
	}
	r, pod := in.Call, in.Pod
	chain, name := in.Chain, in.Chain.Definition
	card, _ := in.Networks.Network(r.Network)
	// On a LAN, the node may reach the pod through another device.
	if chain.MapsPorts && !card.External.Enabled() {
		return Refuse("the plugin portmap of NetworkAttachmentDefinition %s would have no effect, because the node cannot reach Network %s", name, r.Network).
			Advise("remove the portMappings of interface %s, and use a hostPort or a Service on the pod's primary network", r.Interface)
	}
	changesMAC := chain.MAC != "" && (r.MAC == "" || chain.OverridesRequest) && !sameMAC(chain.MAC, all[0].MAC)
	if changesMAC && card.RightsOf(pod.Namespace, pod.Labels).PortSecurity.Enforced() {
		return Refuse("port security would drop all frames after the plugin tuning has set the MAC %s", chain.MAC).
			Advise("remove mac from NetworkAttachmentDefinition %s, and ask for that MAC in the pod's annotation", name)
	}
	for i := range all {
		a := &all[i]
		n, _ := in.Networks.Network(a.Network)
		if chain.Isolated && !isolates(&n, pod, in.NamespaceLabels) {
			return Refuse("the plugin firewall cannot isolate the pods of picot").
				Advise("deny the traffic between members in spec.isolation of Network %s, or remove ingressPolicy from NetworkAttachmentDefinition %s", a.Network, name)
		}
		limit := BypassedRates(chain.Bandwidth, &n, a.Interface)
		if chain.SomeSubnets && limit != (model.Bandwidth{}) {
			return Refuse("picot can limit only the traffic to all destinations").
				Advise("remove shapedSubnets and unshapedSubnets, or the plugin bandwidth, from NetworkAttachmentDefinition %s", name)
		}
		a.Bandwidth = cniapi.Bandwidth{Ingress: lowerRate(a.Bandwidth.Ingress, limit.Ingress), Egress: lowerRate(a.Bandwidth.Egress, limit.Egress)}
	}
	return nil
}

// isolates reports whether a Network keeps a pod apart from its replicas and from members without labels, in its own
// namespace and in others. Its rules may still make exceptions for chosen members, such as a router.
func isolates(n *model.Network, pod *metav1.ObjectMeta, namespaceLabels map[string]string) bool {
	const other = "another namespace" // no Namespace can have this name
	namespaces := map[string]model.Namespace{pod.Namespace: {Labels: namespaceLabels}, other: {}}
	member := func(namespace string, of labels.Set) model.Party {
		return model.Party{Namespace: namespace, Label: of.Lookup}
	}
	self := member(pod.Namespace, pod.Labels)
	peers := []model.Party{self, member(pod.Namespace, nil), member(other, pod.Labels), member(other, nil)}
	return !slices.ContainsFunc(peers, func(peer model.Party) bool {
		return n.Isolation.Allows(self, peer, namespaces) || n.Isolation.Allows(peer, self, namespaces)
	})
}

// BypassedRates returns the limits that picot must enforce for an interface, in place of qdiscs with these rates. The
// qdiscs of a trunk are meant for its VLANs too, although each has a port of its own.
func BypassedRates(qdiscs model.Bandwidth, n *model.Network, ifname string) model.Bandwidth {
	if n.AFPacket && !cniapi.IsVLAN(ifname) {
		qdiscs.Ingress = 0 // this driver sends through the port's qdisc
	}
	supported := func(r model.Rate) model.Rate {
		if r == 0 {
			return 0
		}
		return min(max(r, model.MinRate), model.MaxRate)
	}
	return model.Bandwidth{Ingress: supported(qdiscs.Ingress), Egress: supported(qdiscs.Egress)}
}

// lowerRate returns the stricter of a valid request and a limit.
func lowerRate(asked cniapi.Rate, limit model.Rate) cniapi.Rate {
	rate, _ := model.ParseRate(string(asked))
	if limit == 0 || (rate != 0 && rate <= limit) {
		return asked
	}
	return cniapi.Rate(limit.String())
}
