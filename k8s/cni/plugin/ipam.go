// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"

	"github.com/containernetworking/cni/pkg/invoke"
	"github.com/containernetworking/cni/pkg/types"
	current "github.com/containernetworking/cni/pkg/types/100"

	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/netconf"
)

// delegate is an IPAM plugin to run, with the configuration for its standard input.
type delegate struct {
	plugin string
	stdin  []byte
}

// delegate returns the IPAM plugin that the CNI configuration names, or nil if it names none. It returns an
// error if picot does not allow that plugin or one of its configuration fields.
func (c *call) delegate() (*delegate, error) {
	if len(c.IPAM) == 0 {
		return nil, nil
	}
	plugin, _ := c.IPAM["type"].(string)
	allowed := netconf.IPAMFields(plugin)
	if allowed == nil {
		return nil, fmt.Errorf(`invalid ipam.type %q: want "host-local", "static" or "dhcp", or remove ipam, and picot allocates the addresses`, plugin)
	}
	for _, field := range slices.Sorted(maps.Keys(c.IPAM)) {
		if !slices.Contains(allowed, field) {
			return nil, fmt.Errorf("ipam.%s is not allowed: use only %v", field, allowed)
		}
	}
	if err := checkProvided(c.IPAM["provide"]); err != nil {
		return nil, err
	}
	if !cniapi.IsNetworkName(c.Network) {
		return nil, fmt.Errorf(`invalid network %q: ipam needs "network" with the name of a Network`, c.Network)
	}
	fields := maps.Clone(c.IPAM)
	// Store the address leases in picot's own directory. The IPAM plugin's default directory also holds the
	// leases of the cluster's own network. A tenant could change those by giving a configuration the name of
	// that network.
	fields["dataDir"] = filepath.Join(cniapi.LeaseDir(c.runDir), c.Network)
	stdin, err := json.Marshal(map[string]any{
		"cniVersion": c.CNIVersion, "name": c.Name, "ipam": fields,
		"runtimeConfig": map[string]any{"ips": c.asked.IPs}, "cni.dev/valid-attachments": c.ValidAttachments,
	})
	return &delegate{plugin, stdin}, err
}

// allocate runs ADD of host-local or static.
func (d *delegate) allocate() (types.Result, error) {
	return invoke.DelegateAdd(context.Background(), d.plugin, d.stdin, &execWithoutArgs{})
}

// free runs DEL of host-local or static.
func (d *delegate) free() error {
	return invoke.DelegateDel(context.Background(), d.plugin, d.stdin, &execWithoutArgs{})
}

// execWithoutArgs runs a plugin without CNI_ARGS. Its input has the pod's request already, and host-local fails on the
// list of addresses that Multus puts there.
type execWithoutArgs struct{ childExec }

func (e *execWithoutArgs) ExecPlugin(ctx context.Context, path string, stdin []byte, environ []string) ([]byte, error) {
	return e.childExec.ExecPlugin(ctx, path, stdin, append(environ, "CNI_ARGS="))
}

// assign checks the answer r of an IPAM plugin, and stores its addresses, routes and DNS settings.
func (s *setup) assign(r types.Result) error {
	a := &s.attachments[0]
	assigned, err := current.NewResultFromResult(r)
	if err != nil {
		return err
	}
	if err := checkAssigned(a, assigned); err != nil {
		return err
	}
	// With an IPAM plugin, the pod gets its gateways and routes from that plugin, not from the Network.
	a.Assigned = true
	a.Addresses = nil
	a.Gateways = nil
	a.Prefixes = nil
	for _, ip := range assigned.IPs {
		a.Addresses = append(a.Addresses, prefixOf(&ip.Address))
		if gateway, ok := netip.AddrFromSlice(ip.Gateway); ok {
			a.Gateways = append(a.Gateways, gateway.Unmap())
		}
	}
	for _, r := range assigned.Routes {
		if i := slices.IndexFunc(a.Gateways, func(g netip.Addr) bool { return g.Is4() == (r.Dst.IP.To4() != nil) }); r.GW == nil && i >= 0 {
			r.GW = a.Gateways[i].AsSlice()
		}
		gateway, _ := netip.AddrFromSlice(r.GW)
		a.IPAMRoutes = append(a.IPAMRoutes, cniapi.Route{Dst: prefixOf(&r.Dst), GW: gateway.Unmap()})
	}
	s.ipamIPs = assigned.IPs
	s.ipamRoutes = assigned.Routes
	s.result.DNS = assigned.DNS
	return nil
}

// checkAssigned checks the result of an IPAM plugin against the limits that also apply to a pod's own
// requests.
func checkAssigned(a *cniapi.Attachment, r *current.Result) error {
	if err := checkCounts(len(r.IPs), len(r.Routes)); err != nil {
		return err
	}
	if slices.Contains(r.Routes, nil) {
		return errors.New("a route is null: remove it from ipam.routes")
	}
	for _, ip := range r.IPs {
		address := prefixOf(&ip.Address).Addr()
		if slices.Contains(a.Gateways, address) {
			return fmt.Errorf("%s is the gateway of Network %s: choose another address", address, a.Network)
		}
		if len(a.Prefixes) > 0 && !slices.ContainsFunc(a.Prefixes, func(p netip.Prefix) bool { return p.Contains(address) }) {
			return fmt.Errorf("address %s is outside the prefixes of Network %s %v", address, a.Network, a.Prefixes)
		}
	}
	return nil
}

// checkCounts returns an error if an interface cannot have so many addresses or routes.
func checkCounts(addresses, routes int) error {
	if addresses > cniapi.MaxAddresses || routes > cniapi.MaxRoutes {
		return fmt.Errorf("%d addresses and %d routes: an interface can have at most %d and %d", addresses, routes, cniapi.MaxAddresses, cniapi.MaxRoutes)
	}
	return nil
}
