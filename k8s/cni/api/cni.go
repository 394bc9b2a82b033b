// SPDX-License-Identifier: Apache-2.0

// Package api defines the messages between the CNI plugin (cmd/picot-cni) and the agent of its node
// (k8s/cni/server). They are JSON bodies on the agent's control socket.
//
// The plugin configures the pod's network namespace, which an agent in a container may not be able to open.
// The agent talks to the API server, for which the plugin has no credentials. Plugin and agent can be of
// different versions, so never remove or change a field.
package api

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net/netip"
	"path/filepath"
	"regexp"
	"strings"
)

// ErrUnpredictable is the result of a prediction if the outcome of ADD depends on what another plugin does.
var ErrUnpredictable = errors.New("picot cannot know the result")

// These are the CNI paths of the agent's control socket. Each takes a POST with a [Request]. The body of an
// error response is a CNI error with code, msg and details.
const (
	// PathStatus is the request that succeeds if the agent can attach pods now.
	PathStatus = "/cni/status"
	// PathAsks is the request that checks whether a pod asks for picot networks in its annotation.
	PathAsks = "/cni/asks"
	// PathPlan is the request that returns the [Attachment]s that a pod should get. It changes nothing.
	PathPlan = "/cni/plan"
	// PathAttach is the request that creates the endpoints for Request.Attachments and waits until they are
	// ready.
	PathAttach = "/cni/attach"
	// PathPlanDHCP and PathAttachDHCP replace those two requests for an interface that leases its address
	// afterwards.
	PathPlanDHCP   = "/cni/plan-dhcp"
	PathAttachDHCP = "/cni/attach-dhcp"
	// PathDetach is the request that deletes the endpoints of the attachment whose ID is Request.ID.
	PathDetach = "/cni/detach"
	// PathGC is the request that deletes the endpoints that one CNI network configuration has created on this
	// node. The endpoints of the attachments in Request.Valid are kept.
	PathGC = "/cni/gc"
	// PathFailed is the request that tells the agent why an ADD has failed, so that it can report that on the
	// pod's VM.
	PathFailed = "/cni/failed"
	// PathNotBlocked is the request that tells the agent why the plugin could not follow [Attachment.BlockPodDHCP].
	PathNotBlocked = "/cni/not-blocked"
)

// PodAnnotations is the capability by which a runtime passes the annotations of a pod to a plugin.
const PodAnnotations = "io.kubernetes.cri.pod-annotations"

// Versions returns the versions of the CNI specification that the plugin supports, oldest first.
func Versions() []string { return []string{"0.3.0", "0.3.1", "0.4.0", "1.0.0", "1.1.0"} }

// Request is the body of each request from the CNI plugin to the agent.
type Request struct {
	// ID is the [ID] of the attachment that the request is about. In a PathGC request it is the [ConfigID] of
	// a CNI network configuration instead.
	ID  string `json:"id"`
	Pod Pod    `json:"pod"`

	// Interface, Network, MAC, Addresses, Device and Bandwidth describe the interface that the pod asks for.
	// Only PathPlan requests use them.
	Interface string `json:"interface,omitempty"`
	Network   string `json:"network,omitempty"`
	// MAC is the MAC address that the pod asks for. If it is empty, the agent chooses one.
	MAC string `json:"mac,omitempty"`
	// Addresses are the IP addresses that the pod asks for, with or without a prefix length.
	Addresses []string `json:"addresses,omitempty"`
	// Device names an existing device of the node to use as the pod's port. If it is empty, the plugin
	// creates a device.
	Device    string    `json:"device,omitempty"`
	Bandwidth Bandwidth `json:"bandwidth,omitzero"`

	// Trunk lists the interface's VLANs. The plan then has one more attachment for each, in this order.
	Trunk []VLAN `json:"trunk,omitempty"`

	Attachments []Attachment `json:"attachments,omitempty"`
	// Valid lists the IDs of the attachments whose endpoints a PathGC request must not delete.
	Valid []string `json:"valid,omitempty"`
	// Error is the plugin's error in a PathFailed or PathNotBlocked request.
	Error string `json:"error,omitempty"`
}

// Pod identifies a pod by the values that the container runtime passes in CNI_ARGS.
type Pod struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	// UID is the pod's UID, or empty if the container runtime does not pass it.
	UID string `json:"uid,omitempty"`
}

// Attachment is one interface of a pod in one network.
type Attachment struct {
	// Endpoint is the name of the interface's NetworkEndpoint, which is in the pod's namespace.
	Endpoint string `json:"endpoint"`
	Network  string `json:"network"`
	// Interface is the name of the interface in the pod, or a [VLANInterface].
	Interface string `json:"interface"`
	// Device names the pod's port on the node: the node's end of the veth pair, or the existing device that
	// Request.Device named.
	Device string `json:"device"`
	MAC    string `json:"mac"`
	MTU    int    `json:"mtu"`
	// Addresses are the interface's addresses, with the prefix length of their network. In the response to
	// PathPlan they are only the addresses that the pod requested, because none has been allocated yet.
	Addresses []netip.Prefix `json:"addresses,omitempty"`
	// Assigned is true if an IPAM plugin has chosen the addresses. The agent then allocates none.
	Assigned bool `json:"assigned,omitempty"`
	// Dormant is true if the pod is the target of a live migration. The plugin then sends no gratuitous ARP
	// or Neighbor Advertisement, because that announcement would move its addresses to this node before
	// the migration has finished.
	Dormant bool `json:"standby,omitempty"`
	// External is true if the network has an external port. Its Prefixes may then contain the nodes' addresses.
	External bool `json:"external,omitempty"`
	// Gateways are the addresses of the network's gateway, or of the LAN's router. The pod uses them to reach those
	// Prefixes of the network in which it has no address.
	Gateways []netip.Addr   `json:"gateways,omitempty"`
	Prefixes []netip.Prefix `json:"prefixes,omitempty"`
	// Routes are the routes that the pod requested. If DefaultRoute is true, the pod also gets default routes
	// via Gateways.
	Routes       []Route `json:"routes,omitempty"`
	DefaultRoute bool    `json:"defaultRoute,omitempty"`
	// MultusDefaultRoute is true if the pod asks for those in Multus' annotation. Multus may then delete default routes
	// before and after ADD.
	MultusDefaultRoute bool `json:"multusDefaultRoute,omitempty"`
	// MultusOtherDefaultRoute is true if that annotation asks for the default routes of another interface. Multus may then
	// delete those of this interface after ADD.
	MultusOtherDefaultRoute bool `json:"multusOtherDefaultRoute,omitempty"`
	// IPAMRoutes are the routes that an IPAM plugin returned. The agent gives them to a guest by DHCP.
	IPAMRoutes []Route `json:"ipamRoutes,omitempty"`
	// NetworkRoutes are the Network's routes for this pod. Only the response to PathAttach has them.
	NetworkRoutes []Route `json:"networkRoutes,omitempty"`
	// GroupRoutes are the destinations of the Network's groups. Only the response to PathAttach has them.
	GroupRoutes []netip.Prefix `json:"groupRoutes,omitempty"`
	// Launcher is true if the pod runs a KubeVirt guest. The interface then gets no other IPv4 routes than LeaseRoutes,
	// because KubeVirt's DHCP server offers them to the guest unless it is blocked. Only the response to PathAttach has
	// these fields.
	Launcher    bool    `json:"launcher,omitempty"`
	LeaseRoutes []Route `json:"leaseRoutes,omitempty"`
	// BlockPodDHCP is true if the guest's DHCP requests must not reach KubeVirt's server in the pod. Only the response
	// to PathAttach has it.
	BlockPodDHCP bool `json:"blockPodDHCP,omitempty"`
	// SLAAC is true if the pod gets the Router Advertisements of a LAN by default.
	SLAAC bool `json:"slaac,omitempty"`
	// IgnoreRouters is true if Router Advertisements are for the pod's guest, so the pod's kernel must ignore them.
	IgnoreRouters bool `json:"ignoreRouters,omitempty"`
	// Router is true if the pod runs picot router, so the plugin prepares its network namespace for that.
	Router bool `json:"router,omitempty"`
	// Guest is true if the interface is for a virtual machine, so the plugin sets no addresses or routes on it.
	Guest bool `json:"guest,omitempty"`
	// Bandwidth holds the rate limits that the pod requested.
	Bandwidth Bandwidth `json:"bandwidth,omitzero"`
	// Tap applies if the network configuration asks for a tap device.
	Tap Tap `json:"tap,omitzero"`
}

// Tap holds the settings of a tap device that depend on the pod.
type Tap struct {
	// Owner is the user who may open the tap without CAP_NET_ADMIN. It is nil if the pod names no user.
	Owner *int64 `json:"owner,omitempty"`
	// ShowAddresses is true if the tap must list the guest's addresses, because KubeVirt reads them there.
	ShowAddresses bool `json:"showAddresses,omitempty"`
	// MultiQueue is true if the pod's hypervisor opens several queues.
	MultiQueue bool `json:"multiQueue,omitempty"`
}

// ID returns the identifier of an attachment, which is derived from the name of the CNI network
// configuration, the container's ID and the interface name. The identifier begins with the configuration's
// [ConfigID]. It is stored in the [Label] of the attachment's endpoints, and in the interface alias of its
// devices.
func ID(config, container, ifname string) string {
	return ConfigID(config) + short(container, ifname)
}

// ConfigID returns the prefix that the IDs of all attachments of a network configuration share.
func ConfigID(config string) string { return short(config) + "." }

// Label is the key of the label that marks a NetworkEndpoint as created for the CNI plugin. Its value is the
// attachment's [ID].
const Label = "picot.dev/attachment"

// LeaseDir returns the directory below an agent's run directory in which the IPAM plugin host-local keeps its
// leases.
func LeaseDir(runDir string) string { return filepath.Join(runDir, "leases") }

// DeviceName returns the name of the node's end of a veth pair.
func DeviceName(id, ifname string) string { return "picot" + short(id, ifname)[:10] }

var deviceName = regexp.MustCompile(`^picot[0-9a-f]{10}$`)

// IsDeviceName reports whether a name has the form that [DeviceName] returns.
func IsDeviceName(name string) bool { return deviceName.MatchString(name) }

// PortMTU returns the MTU for the node's end of an attachment's veth pair. A veth silently drops a frame that
// exceeds the MTU of the receiving end (veth_forward_skb in drivers/net/veth.c). So the node's end also accepts the
// packets of a guest that ignores the network's MTU, and picot answers them with an ICMP error.
func PortMTU(podMTU int) int {
	const jumbo = 9216 // the largest MTU that is common on Ethernet
	return max(podMTU, jumbo)
}

// short returns a hash of its arguments as 24 hexadecimal digits.
func short(texts ...string) string {
	sum := sha256.Sum256([]byte(strings.Join(texts, "\x00")))
	return hex.EncodeToString(sum[:12])
}
