// SPDX-License-Identifier: Apache-2.0

package v1alpha1

// A SID has 24 bits for the network ID and 24 for the segment. No endpoint gets the lowest
// or the highest segment.
const (
	MaxID      = 1<<24 - 1
	MaxSegment = 1<<24 - 2
)

// MACAddress is a unicast Ethernet address in its one canonical text form: six
// pairs of lower-case hex digits joined by colons, such as 02:00:00:00:00:0a.
//
// +kubebuilder:validation:MaxLength=17
// +kubebuilder:validation:Pattern=`^[0-9a-f][02468ace](:[0-9a-f]{2}){5}$`
// +kubebuilder:validation:XValidation:rule="self != '00:00:00:00:00:00'",message="the zero address is not a workload address"
type MACAddress string

// IPAddress is an IPv4 or IPv6 address without a zone. An IPv4 address is
// written as IPv4, not IPv4-mapped.
//
// +kubebuilder:validation:MaxLength=39
// +kubebuilder:validation:XValidation:rule="isIP(self)",message="want an IPv4 or IPv6 address, without zone, not IPv4-mapped"
// +kubebuilder:validation:XValidation:rule="!isIP(self) || ip(self).isGlobalUnicast() || ip(self).isLinkLocalUnicast()",message="want the address of one host: not unspecified, loopback, multicast or broadcast"
type IPAddress string

// IPv6Address is an IPv6 address without a zone.
//
// +kubebuilder:validation:MaxLength=39
// +kubebuilder:validation:XValidation:rule="isIP(self) && ip(self).family() == 6",message="want an IPv6 address, without zone, not IPv4-mapped"
// +kubebuilder:validation:XValidation:rule="!isIP(self) || ip(self).isGlobalUnicast() || ip(self).isLinkLocalUnicast()",message="want the address of one host: not unspecified, loopback, multicast or broadcast"
type IPv6Address string

// Prefix is an IPv4 or IPv6 prefix in CIDR form whose host bits are zero.
//
// +kubebuilder:validation:MaxLength=43
// +kubebuilder:validation:XValidation:rule="isCIDR(self) && cidr(self) == cidr(self).masked()",message="want a prefix such as 10.0.0.0/24 or fd00::/64, host bits zero"
// +kubebuilder:validation:XValidation:rule="!isCIDR(self) || !(cidr(self).ip().isLoopback() || cidr('224.0.0.0/4').containsIP(cidr(self).ip()) || cidr('ff00::/8').containsIP(cidr(self).ip()))",message="want a prefix of unicast addresses, not loopback or multicast"
type Prefix string

// NetworkName is the name of a Network: a DNS label, so that it fits into a
// binding's name and into a label's value.
//
// +kubebuilder:validation:MinLength=1
// +kubebuilder:validation:MaxLength=63
// +kubebuilder:validation:Pattern=`^[a-z0-9]([-a-z0-9]*[a-z0-9])?$`
type NetworkName string

// Segment is the number by which other nodes recognise the frames of an endpoint.
//
// +kubebuilder:validation:Maximum=16777214
type Segment int32

// PortSecurity restricts the source addresses of a port's frames.
//
// +kubebuilder:validation:Enum=None;MAC;MACAndIP
type PortSecurity string

const (
	// PortSecurityNone allows every unicast source address, and lets any workload send
	// Router Advertisements and DHCP replies. picot may learn further addresses on the
	// port.
	PortSecurityNone PortSecurity = "None"
	// PortSecurityMAC allows only the endpoint's MAC as the source.
	PortSecurityMAC PortSecurity = "MAC"
	// PortSecurityMACAndIP allows only the endpoint's MAC and addresses as the source,
	// both in the IP header and inside ARP and NDP messages.
	PortSecurityMACAndIP PortSecurity = "MACAndIP"
)

// Rate is a quantity of bits per second, such as 100M or 2.5G.
//
// +kubebuilder:validation:MaxLength=34
// +kubebuilder:validation:XValidation:rule="self.matches('^[0-9]{1,16}([.][0-9]{1,15})?(k|M|G|T|P|Ki|Mi|Gi|Ti)?$') && !quantity(self).isLessThan(quantity('1k')) && !quantity(self).isGreaterThan(quantity('1P'))",message="write bits per second from 1k to 1P, such as 100M or 2.5G"
type Rate string

// Bandwidth limits the traffic of one endpoint. picot counts whole Ethernet frames,
// and drops those that exceed a limit.
//
// +kubebuilder:pruning:PreserveUnknownFields
type Bandwidth struct {
	// ingress limits what the workload receives, in bits per second from 1k to 1P, such as
	// 100M or 2.5G. picot drops the frames beyond it.
	// +optional
	Ingress Rate `json:"ingress,omitempty"`
	// egress limits what the workload sends, in bits per second from 1k to 1P, such as 100M or
	// 2.5G. picot drops the frames beyond it.
	// +optional
	Egress Rate `json:"egress,omitempty"`
}

// BindingSource records how a binding was created. It changes from learned to static when
// an endpoint claims the MAC or address, and never changes back.
//
// +kubebuilder:validation:Enum=learned;static
// +kubebuilder:validation:XValidation:rule="self == oldSelf || (oldSelf == 'learned' && self == 'static')",message="source goes only from learned to static"
type BindingSource string

const (
	// SourceLearned is a binding seen in traffic; it moves and expires.
	SourceLearned BindingSource = "learned"
	// SourceStatic is a binding that an endpoint or an operator declared;
	// learning never changes it.
	SourceStatic BindingSource = "static"
)

// EndpointReference refers to a NetworkEndpoint by name and UID.
type EndpointReference struct {
	// namespace is the namespace of the NetworkEndpoint.
	// +kubebuilder:validation:MaxLength=63
	// +required
	Namespace string `json:"namespace"`
	// name is the name of the NetworkEndpoint.
	// +kubebuilder:validation:MaxLength=253
	// +required
	Name string `json:"name"`
	// uid is the metadata.uid of the NetworkEndpoint. It tells the endpoint apart from a
	// later one with the same name. Leave it empty when you write a binding by hand.
	// +kubebuilder:validation:MaxLength=64
	// +optional
	UID string `json:"uid,omitempty"`
}
