// SPDX-License-Identifier: Apache-2.0

package v1alpha1

// DHCP controls how guests get their network settings by DHCPv4, DHCPv6 and Router
// Advertisements.
//
// +kubebuilder:pruning:PreserveUnknownFields
type DHCP struct {
	// server selects who answers DHCPv4 and DHCPv6. With Picot, the default, each node
	// gives its endpoints their own addresses. With Network, picot forwards the
	// requests to the external port and to the endpoints that have the role DHCPServer. A guest
	// then needs port security MAC to use a leased address that its endpoint does not list.
	// +kubebuilder:default=Picot
	// +optional
	Server DHCPProvider `json:"server,omitempty"`

	// routerAdvertisements selects who sends Router Advertisements. With Picot, the default,
	// each node sends them to its endpoints that have spec.autoconfigureIPv6. With Network,
	// picot forwards solicitations to the external port and to the endpoints that have the
	// role Router.
	// +kubebuilder:default=Picot
	// +optional
	RouterAdvertisements DHCPProvider `json:"routerAdvertisements,omitempty"`

	// dnsServers are the name servers that picot gives to guests. DHCPv4 carries the
	// IPv4 addresses; DHCPv6 and Router Advertisements carry the IPv6 addresses.
	// +kubebuilder:validation:MaxItems=8
	// +listType=atomic
	// +optional
	DNSServers []IPAddress `json:"dnsServers,omitempty"`

	// searchDomains is the DNS search list that picot gives to guests, in lower case and
	// without a dot at the end. The first entry is also their domain name.
	// +kubebuilder:validation:MaxItems=6
	// +listType=atomic
	// +optional
	SearchDomains []DomainName `json:"searchDomains,omitempty"`

	// leaseSeconds is the duration of picot's leases in seconds: at least 20, by default 3600.
	// A guest renews its lease after half of this time, and then gets any changed settings.
	// +kubebuilder:validation:Minimum=20
	// +kubebuilder:default=3600
	// +optional
	LeaseSeconds int32 `json:"leaseSeconds,omitempty"`
}

// DHCPProvider selects who answers DHCP or sends Router Advertisements: picot on every node, or a
// host in the network.
//
// +kubebuilder:validation:Enum=Picot;Network
type DHCPProvider string

const (
	// ProviderPicot means that the agent of each node provides the service.
	ProviderPicot DHCPProvider = "Picot"
	// ProviderNetwork means that the endpoints with the matching role provide the service.
	ProviderNetwork DHCPProvider = "Network"
)

// DomainName is a DNS name in lower case, without a dot at the end.
//
// +kubebuilder:validation:MaxLength=128
// +kubebuilder:validation:XValidation:rule="self.matches('^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?([.][a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?)*$')",message="write a domain such as example.com, in lower case and without a dot at the end"
type DomainName string

// GuestRoute is a route that picot gives to a guest.
//
// +kubebuilder:validation:XValidation:rule="!has(self.via) || self.via.contains(':') == self.to.contains(':')",message="give a next hop of the same address family as the destination"
// +kubebuilder:pruning:PreserveUnknownFields
type GuestRoute struct {
	// to is the destination, such as 192.168.0.0/16. 0.0.0.0/0 and ::/0 replace the default
	// route.
	// +required
	To Prefix `json:"to"`
	// via is the next hop. It defaults to the network's gateway. Without a gateway, the
	// guest then reaches the destination directly.
	// +optional
	Via IPAddress `json:"via,omitempty"`
}
