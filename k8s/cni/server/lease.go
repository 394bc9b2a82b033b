// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/hostroutes"
	"picot.dev/picot/internal/model"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/router"
)

// With the binding bridge, KubeVirt runs a DHCP server in the launcher pod, and the guest takes whichever answer
// comes first. That server offers the IPv4 address, MTU and routes that the pod's interface had after ADD, and the
// pod's name servers. It does not start if the interface has no IPv4 address.

// podLease holds the settings that KubeVirt's DHCP server offers for one interface.
type podLease struct {
	// Silent is true if picot gave the interface no IPv4 address, so that the server does not start.
	Silent bool          `json:"silent,omitempty"`
	Routes []model.Route `json:"routes,omitempty"`
	// DNS holds the pod's name servers and search domains. It is empty if they come from the cluster or the node.
	DNS corev1.PodDNSConfig `json:"dns,omitzero"`
}

// instanceNetworks holds the fields of a VirtualMachineInstance's spec that decide what KubeVirt's server offers.
type instanceNetworks struct {
	Domain struct {
		Devices struct{ Interfaces []instanceInterface }
	}
	Networks []struct {
		Name   string
		Multus *struct{ Default bool }
	}
	DNSPolicy corev1.DNSPolicy
	DNSConfig corev1.PodDNSConfig
}

type instanceInterface struct {
	Name   string
	Bridge *struct{}
}

// readInstanceNetworks reads the bindings of a pod's VM. The result is empty for an ordinary pod.
func (s *Server) readInstanceNetworks(ctx context.Context, o *podObjects) (*instanceNetworks, error) {
	var instance struct{ Spec instanceNetworks }
	if o.vm == nil {
		return &instance.Spec, nil
	}
	body, err := s.o.Client.Core().RESTClient().Get().SetHeader("Accept", "application/json").
		AbsPath("/apis", kubeVirtGroup, "v1/namespaces", o.pod.Namespace, "virtualmachineinstances", o.vm.Name).DoRaw(ctx)
	if err == nil {
		err = json.Unmarshal(body, &instance)
	}
	if err != nil {
		return nil, retryLater("read %s %s/%s: %v", kindInstance, o.pod.Namespace, o.vm.Name, err)
	}
	return &instance.Spec, nil
}

// bridges reports whether the pod's interface with this name has the binding bridge. KubeVirt names that interface
// after a hash of the network's name in the VM, or after its position if the VM is older than that scheme.
func (v *instanceNetworks) bridges(ifname string) bool {
	position := 0
	for _, n := range v.Networks {
		names := []string{router.ClusterInterface}
		if n.Multus != nil && !n.Multus.Default {
			position++
			sum := sha256.Sum256([]byte(n.Name))
			names = []string{"pod" + hex.EncodeToString(sum[:])[:11], fmt.Sprint("net", position)}
		}
		if slices.Contains(names, ifname) {
			return slices.ContainsFunc(v.Domain.Devices.Interfaces, func(i instanceInterface) bool { return i.Name == n.Name && i.Bridge != nil })
		}
	}
	return false
}

// prepareLauncher changes the attachment of a launcher pod, so that KubeVirt's DHCP server agrees with picot's or is
// silent. It returns that server's lease, or nil if the interface has another binding than bridge.
func prepareLauncher(a *cniapi.Attachment, n *model.Network, e *model.Endpoint, instance *instanceNetworks) *podLease {
	var lease podLease
	bridge, address := instance.bridges(a.Interface), leasedAddress(n, e)
	switch {
	case bridge && n.DHCP.ServerInNetwork && a.Interface != router.ClusterInterface: // a runtime needs an address on eth0
		lease.Silent, a.Launcher = true, true
		a.Addresses = slices.DeleteFunc(a.Addresses, is4)
	case address.IsValid():
		lease.Routes, a.Launcher = guestOf(n, e).IPv4(address.Addr()).ForLauncher(address).Routes, true
		for _, r := range lease.Routes {
			a.LeaseRoutes = append(a.LeaseRoutes, cniapi.Route{Dst: r.To, GW: r.Via})
		}
		// KubeVirt offers the first address. picot offers the network's prefix length, whichever the pod asked for.
		others := slices.DeleteFunc(a.Addresses, func(p netip.Prefix) bool { return p.Addr() == address.Addr() })
		a.Addresses = slices.Insert(others, 0, address)
	}
	if !bridge {
		return nil
	}
	if instance.DNSPolicy == corev1.DNSNone {
		lease.DNS = corev1.PodDNSConfig{Nameservers: instance.DNSConfig.Nameservers, Searches: instance.DNSConfig.Searches}
	}
	return &lease
}

func is4(p netip.Prefix) bool { return p.Addr().Is4() }

// leasedAddress returns the IPv4 address that picot's DHCP server offers to an endpoint, or the zero Prefix.
func leasedAddress(n *model.Network, e *model.Endpoint) netip.Prefix {
	for _, a := range e.Addresses {
		if p := n.PrefixOf(a); a.Is4() && p.IsValid() {
			return netip.PrefixFrom(a, p.Bits())
		}
	}
	return netip.Prefix{}
}

func guestOf(n *model.Network, e *model.Endpoint) hostroutes.Guest {
	return hostroutes.Guest{Network: n, Addresses: slices.Concat(e.Addresses, e.VirtualAddresses), Requested: e.Guest.Routes}
}
