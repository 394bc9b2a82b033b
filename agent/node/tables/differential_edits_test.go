// SPDX-License-Identifier: Apache-2.0

package tables

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/policy"
)

// The edits choose among few names, labels and addresses, so that the objects often affect each other.
var (
	networkNames   = []string{"blue", "green", "red", "white", "yellow"}
	namespaceNames = []string{"shop", "bank", "lab"}
	// One NetworkAttachmentDefinition has the name of a Network, and so hides that Network from policies.
	definitionNames = []string{"front", "back", "blue"}
	// The last address is outside the only prefix that a Network can have.
	hostAddresses = []string{"10.0.0.1", "10.0.0.2", "10.0.0.3", "192.0.2.1"}
)

const (
	namespaceLabel = "team"
	podLabel       = "app"

	listedPort   = 80 // the TCP port that every policy with ports lists
	unlistedPort = 81 // a TCP port that no policy lists
	// manyPorts makes a policy so large that the resolver trims it while its namespace has no endpoint on the node.
	manyPorts = 600
)

// step makes one random change. The node often sees several changes before it updates its tables.
func (h *history) step() {
	var choices []func() string
	for _, kind := range []struct {
		weight int
		change func() (description string)
	}{
		{5, h.editNetwork},
		{5, h.editNamespace},
		{4, h.editDefinition},
		{7, h.editPolicy},
		{7, h.editEndpoint},
		{5, h.editRemoteHost},
		{3, h.editNeighbor},
		{2, h.holdPolicies},
		{4, h.releasePolicies},
		{1, h.restart},
	} {
		for range kind.weight {
			choices = append(choices, kind.change)
		}
	}
	change := pick(h, choices...)
	h.log = append(h.log, change())
	h.updateRecords()
	if h.oneIn(3) {
		h.node.apply(h.node.resolver.Take())
	}
}

// deletes decides whether an edit deletes its object.
func (h *history) deletes() bool { return h.oneIn(5) }

// newMeta returns the metadata of a new object, which has a new UID.
func (h *history) newMeta(namespace, name string) metav1.ObjectMeta {
	h.revision++
	uid := types.UID(fmt.Sprintf("%06d", h.revision))
	return metav1.ObjectMeta{Namespace: namespace, Name: name, UID: uid, ResourceVersion: fmt.Sprint(h.revision)}
}

// labels returns no labels or one label, for an object or for a selector.
func (h *history) labels(key string) map[string]string {
	value := pick(h, "", "x", "x", "y")
	if value == "" {
		return nil
	}
	return map[string]string{key: value}
}

// absentNetworks returns more names than a policy may list. No Network has one of these names.
func absentNetworks() (names []string) {
	for i := range model.MaxPolicyTargets + 2 {
		names = append(names, fmt.Sprint("absent", i))
	}
	return names
}

func localMAC(number int) packet.MAC { return packet.MACFromUint64(2<<40 | uint64(number)) }

func (h *history) editNetwork() string {
	name := pick(h, networkNames...)
	var network *v1alpha1.Network
	if !h.deletes() {
		network = h.randomNetwork(name)
	}
	setOrDelete(h.networks, name, network)
	h.node.resolver.SetNetwork(name, network)
	h.node.resolver.ResolveNetworks() // the agent does so after each event of a Network
	if network == nil {
		return "delete Network " + name
	}
	return fmt.Sprintf("set Network %s: UID %s, prefixes %v, external port %v, selector %v",
		name, network.UID, network.Spec.Prefixes, network.Spec.External != nil, network.Spec.NamespaceSelector.MatchLabels)
}

// randomNetwork usually returns a new version of the existing Network, and otherwise a new Network with its name.
func (h *history) randomNetwork(name string) *v1alpha1.Network {
	number := 1 + slices.Index(networkNames, name)
	network := &v1alpha1.Network{ObjectMeta: h.newMeta("", name)}
	spec := &network.Spec
	spec.ID = int32(2*number + h.random.IntN(2))
	if old := h.networks[name]; old != nil && !h.oneIn(6) {
		network.UID = old.UID
		spec.ID = old.Spec.ID
	}
	spec.NamespaceSelector = &v1alpha1.LabelSelector{MatchLabels: h.labels(namespaceLabel)}

	// A Network without prefixes takes any subnet if it has an external port, and otherwise only link-local addresses.
	if h.oneIn(2) {
		spec.Prefixes = []v1alpha1.Prefix{"10.0.0.0/24"}
	} else if h.oneIn(2) {
		spec.External = &v1alpha1.ExternalPort{Device: "eth1", VLAN: int32(number)}
	}

	rules := []v1alpha1.IsolationRule{{From: h.isolationPeers(), To: h.isolationPeers()}}
	spec.Isolation = pick(h, nil, nil, &v1alpha1.Isolation{Allow: rules}, &v1alpha1.Isolation{Deny: rules})
	if h.oneIn(2) {
		spec.Grants = []v1alpha1.Grant{{
			Namespaces:   []string{pick(h, namespaceNames...)},
			PodLabels:    h.labels(podLabel),
			Roles:        []v1alpha1.Role{"Router"},
			PortSecurity: "None",
		}}
	}
	return network
}

func (h *history) isolationPeers() []v1alpha1.IsolationPeer {
	return []v1alpha1.IsolationPeer{{
		NamespaceSelector: &v1alpha1.LabelSelector{MatchLabels: h.labels(namespaceLabel)},
		PodSelector:       &v1alpha1.LabelSelector{MatchLabels: h.labels(podLabel)},
	}}
}

func (h *history) editNamespace() string {
	name := pick(h, namespaceNames...)
	if h.oneIn(10) {
		delete(h.namespaces, name)
		h.node.resolver.SetNamespace(name, nil)
		return "delete namespace " + name
	}
	namespace := &corev1.Namespace{Name: name, Labels: h.labels(namespaceLabel)}
	h.namespaces[name] = namespace
	h.node.resolver.SetNamespace(name, namespace)
	return fmt.Sprintf("set namespace %s: labels %v", name, namespace.Labels)
}

func (h *history) editDefinition() string {
	key := model.Ref{Namespace: pick(h, namespaceNames...), Name: pick(h, definitionNames...)}
	if h.deletes() {
		delete(h.definitions, key)
		h.node.resolver.SetDefinition(key.Namespace, key.Name, nil, false)
		return fmt.Sprintf("delete definition %s/%s", key.Namespace, key.Name)
	}
	two := []string{pick(h, networkNames...), pick(h, networkNames...)}
	var ofAnotherPlugin []string
	largeTrunk := append(absentNetworks(), two...)
	networks := pick(h, ofAnotherPlugin, two[:1], two, largeTrunk)
	h.definitions[key] = networks
	h.node.resolver.SetDefinition(key.Namespace, key.Name, networks, true)
	last := networks[max(0, len(networks)-len(two)):]
	return fmt.Sprintf("set definition %s/%s: %d Networks, ending with %v", key.Namespace, key.Name, len(networks), last)
}

func (h *history) editPolicy() string {
	key := model.PolicyKey{Namespace: pick(h, namespaceNames...), Name: pick(h, "first", "second")}
	if h.deletes() {
		delete(h.policies, key)
		h.node.resolver.SetPolicy(key, nil)
		return fmt.Sprint("delete policy ", key)
	}
	old := h.policies[key]
	p := h.randomPolicy(key)
	if old != nil && !h.oneIn(5) { // an update, and not a new policy with the same name
		p.UID = old.UID
		p.Annotations = pick(h, p.Annotations, old.Annotations, old.Annotations)
	}
	h.policies[key] = p
	h.node.resolver.SetPolicy(key, p)
	return fmt.Sprintf("set policy %v: UID %s, for %.40q", key, p.UID, p.Annotations[policy.ForAnnotation])
}

func (h *history) randomPolicy(key model.PolicyKey) *policy.Object {
	p := &policy.Object{ObjectMeta: h.newMeta(key.Namespace, key.Name)}
	tooMany := strings.Join(absentNetworks(), ",")
	targets := pick(h, "front", "front", "back", "blue", "green, front", "red, white",
		"shop/front, yellow", "bank/back, back, yellow", tooMany)
	p.Annotations = map[string]string{policy.ForAnnotation: targets}
	p.Spec.PodSelector.MatchLabels = h.labels(podLabel)

	peer := networkingv1.NetworkPolicyPeer{PodSelector: &metav1.LabelSelector{MatchLabels: h.labels(podLabel)}}
	if !h.oneIn(3) {
		peer.NamespaceSelector = &metav1.LabelSelector{MatchLabels: h.labels(namespaceLabel)}
	}
	peers := []networkingv1.NetworkPolicyPeer{peer}
	var ports []networkingv1.NetworkPolicyPort
	for i := range pick(h, 0, 1, 1, manyPorts) {
		ports = append(ports, networkingv1.NetworkPolicyPort{Port: new(intstr.FromInt32(int32(listedPort + 2*i)))})
	}
	if !h.oneIn(4) {
		p.Spec.Ingress = []networkingv1.NetworkPolicyIngressRule{{From: peers, Ports: ports}}
	}
	if h.oneIn(3) {
		p.Spec.Egress = []networkingv1.NetworkPolicyEgressRule{{To: peers}}
	}
	return p
}

// editEndpoint replaces or deletes the endpoint that a namespace has in a Network on this node, and its FDBEntry.
func (h *history) editEndpoint() string {
	network := pick(h, networkNames...)
	key := model.EndpointKey{Namespace: pick(h, namespaceNames...), Name: network}
	mac := localMAC(1 + slices.Index(namespaceNames, key.Namespace))
	if h.deletes() || h.oneIn(4) { // more often than other objects, so that a namespace sometimes has no endpoint
		delete(h.endpoints, key)
		h.node.resolver.SetEndpoint(key, nil)
		h.setBinding(model.MACKey(network, mac), nil)
		return fmt.Sprint("delete endpoint ", key)
	}
	endpoint := &v1alpha1.NetworkEndpoint{
		ObjectMeta: h.newMeta(key.Namespace, key.Name),
		Spec: v1alpha1.NetworkEndpointSpec{
			NodeName:  simulatedNodeName,
			Network:   v1alpha1.NetworkName(network),
			MAC:       v1alpha1.MACAddress(mac.String()),
			Addresses: []v1alpha1.IPAddress{v1alpha1.IPAddress(pick(h, hostAddresses...))},
			PodLabels: h.labels(podLabel),
		},
	}
	h.endpoints[key] = endpoint
	h.node.resolver.SetEndpoint(key, endpoint)
	owner := model.EndpointRef{EndpointKey: key, UID: string(endpoint.UID)}
	h.setBinding(model.MACKey(network, mac), &model.Binding{Static: true, Node: simulatedNodeName, Endpoint: owner})
	return fmt.Sprintf("set endpoint %v: addresses %v, labels %v", key, endpoint.Spec.Addresses, endpoint.Spec.PodLabels)
}

// remoteHost returns the MAC and the binding of a pod on another node.
func (h *history) remoteHost() (packet.MAC, *model.Binding) {
	number := 1 + h.random.IntN(3)
	b := &model.Binding{Static: true, Node: pick(h, "there", "elsewhere"), Segment: uint32(number)}
	b.Endpoint.EndpointKey = model.EndpointKey{Namespace: pick(h, namespaceNames...), Name: fmt.Sprint("remote", number)}
	return localMAC(0x100 + number), b
}

// editRemoteHost replaces or deletes the FDBEntry of a pod on another node.
func (h *history) editRemoteHost() string {
	mac, b := h.remoteHost()
	key := model.MACKey(pick(h, networkNames...), mac)
	if h.deletes() {
		h.setBinding(key, nil)
		return fmt.Sprint("delete FDBEntry ", key)
	}
	b.Profile = model.NewProfile(h.labels(podLabel), nil)
	h.setBinding(key, b)
	return fmt.Sprintf("set FDBEntry %v: endpoint %v, profile %q", key, b.Endpoint.EndpointKey, b.Profile)
}

// editNeighbor replaces or deletes the Neighbor of a pod on another node. A local endpoint may ask for the same address.
func (h *history) editNeighbor() string {
	key := model.AddrKey(pick(h, networkNames...), netip.MustParseAddr(pick(h, hostAddresses...)))
	if h.deletes() {
		h.setBinding(key, nil)
		return fmt.Sprint("delete Neighbor ", key)
	}
	mac, b := h.remoteHost()
	b.MAC = mac
	h.setBinding(key, b)
	return fmt.Sprintf("set Neighbor %v: MAC %v", key, mac)
}

func (h *history) setBinding(key model.Key, b *model.Binding) {
	setOrDelete(h.bindings, key, b)
	h.node.setBinding(key, b)
}

// holdPolicies delays the changes of a namespace's policies until the next comparison.
func (h *history) holdPolicies() string {
	namespace := pick(h, namespaceNames...)
	h.node.resolver.HoldPolicies(namespace)
	return "hold the policies of " + namespace
}

// releasePolicies frees the memory of unused policies, as the agent does periodically.
func (h *history) releasePolicies() string {
	h.node.resolver.ReleasePolicies()
	return "release unused policies"
}

// restart replaces the node by one that starts from its checkpoint.
func (h *history) restart() string {
	h.settle()
	checkpoint := model.NewState()
	checkpoint.Apply(model.Diff(checkpoint, *h.node.tables.State()))
	h.node = h.startNode(&checkpoint)
	h.reached[restarted]++
	return "restart"
}
