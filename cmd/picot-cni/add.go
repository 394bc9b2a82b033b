// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"

	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/cni/pkg/types"
	current "github.com/containernetworking/cni/pkg/types/100"
	"github.com/containernetworking/cni/pkg/version"
	"github.com/containernetworking/plugins/pkg/ipam"
	"github.com/containernetworking/plugins/pkg/ns"

	"picot.dev/picot/internal/cni"
)

func add(args *skel.CmdArgs) error {
	c, err := parse(args)
	if err != nil {
		return err
	}
	result, err := c.before()
	if err != nil {
		return types.NewError(types.ErrInvalidNetworkConfig, err.Error(), "")
	}
	if err := c.available(); err != nil {
		return err
	}
	netns, err := ns.GetNS(args.Netns)
	if err != nil {
		return types.NewError(types.ErrInvalidNetNS, "open CNI_NETNS: "+err.Error(), "")
	}
	defer netns.Close()
	if err := c.attach(netns, result); err != nil {
		return asCNI(err)
	}
	return types.PrintResult(result, c.CNIVersion)
}

// before returns the result of the plugins before this one. Behind another plugin the
// networks are those of the pod's annotation, else the one that the configuration names.
func (c *call) before() (*current.Result, error) {
	if c.RawPrevResult == nil {
		if c.Network == "" {
			return nil, errors.New(`the network configuration names no network: add "network": "NAME", or put the plugin behind another one`)
		}
		return &current.Result{CNIVersion: current.ImplementedSpecVersion}, nil
	}
	if c.Network != "" || c.IPAM.Type != "" || c.IsDefaultGateway {
		return nil, errors.New("behind another plugin the pod's annotation picot.dev/networks names the networks: remove network, ipam and isDefaultGateway from the configuration")
	}
	if err := version.ParsePrevResult(&c.PluginConf); err != nil {
		return nil, err
	}
	return current.NewResultFromResult(c.PrevResult)
}

// attach makes the pod's interfaces and describes them in the result. The result of a
// plugin before this one stays as it is: runtimes take its addresses for the Pod's, and
// other plugins' CHECK wants all of them on its own interface. If attach fails it leaves
// nothing behind.
func (c *call) attach(netns ns.NetNS, result *current.Result) (err error) {
	plan := cni.Request{Interface: c.IfName, Network: c.Network, MAC: c.RuntimeConfig.MAC}
	if c.IPAM.Type == "" {
		plan.Addresses = c.RuntimeConfig.IPs
	}
	ctx := context.Background()
	var all []cni.Attachment
	if err := c.ask(ctx, cni.PathPlan, &plan, &all); err != nil || len(all) == 0 {
		return err
	}
	var routes []*types.Route
	if c.IPAM.Type != "" {
		defer func() {
			if err != nil {
				err = errors.Join(err, ipam.ExecDel(c.IPAM.Type, c.StdinData))
			}
		}()
		if routes, err = c.assign(&all[0], result); err != nil {
			return err
		}
	}
	for _, a := range all { // a copy: the agent's next answer must not choose what is deleted
		if err := makeVeth(&a, c.id, netns); err != nil {
			return err
		}
		defer func() {
			if err != nil {
				err = errors.Join(err, deleteDevice(a.Device))
			}
		}()
	}
	if err := c.ask(ctx, cni.PathAttach, &cni.Request{Attachments: all}, &all); err != nil {
		return err // the agent deleted what it made
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.ask(ctx, cni.PathDetach, &cni.Request{}, nil))
		}
	}()
	for i := range all {
		routes := append(routes, c.routes(&all[i])...)
		if err := configure(netns, &all[i], routes); err != nil {
			return err
		}
		if c.PrevResult == nil {
			c.describe(result, &all[i])
			result.Routes = append(result.Routes, routes...)
		}
	}
	return nil
}

// assign has the IPAM plugin of the configuration assign the addresses, and returns its
// routes.
func (c *call) assign(a *cni.Attachment, result *current.Result) ([]*types.Route, error) {
	r, err := ipam.ExecAdd(c.IPAM.Type, c.StdinData)
	if err != nil {
		return nil, err
	}
	assigned, err := current.NewResultFromResult(r)
	if err != nil {
		return nil, err
	}
	a.Assigned, a.Addresses, a.Gateways, a.Prefixes = true, nil, nil, nil // the routes are the IPAM plugin's, too
	for _, ip := range assigned.IPs {
		length, _ := ip.Address.Mask.Size()
		address, _ := netip.AddrFromSlice(ip.Address.IP)
		a.Addresses = append(a.Addresses, netip.PrefixFrom(address.Unmap(), length))
		if gateway, ok := netip.AddrFromSlice(ip.Gateway); ok {
			a.Gateways = append(a.Gateways, gateway.Unmap())
		}
	}
	for _, r := range assigned.Routes {
		if i := slices.IndexFunc(a.Gateways, func(g netip.Addr) bool { return g.Is4() == (r.Dst.IP.To4() != nil) }); r.GW == nil && i >= 0 {
			r.GW = a.Gateways[i].AsSlice()
		}
	}
	result.DNS = assigned.DNS
	return assigned.Routes, nil
}

// routes returns the routes by the network's gateway: to the prefixes in which the pod has
// no address, and the default routes if the configuration wants them.
func (c *call) routes(a *cni.Attachment) (routes []*types.Route) {
	for _, g := range nextHops(a) {
		for _, p := range a.Prefixes {
			if p.Addr().Is4() == g.Is4() && !hasAddressIn(a, p.Addr()) {
				routes = append(routes, &types.Route{Dst: ipNet(p), GW: g.AsSlice()})
			}
		}
		if c.IsDefaultGateway {
			zero := net.IPNet{IP: make(net.IP, g.BitLen()/8), Mask: make(net.IPMask, g.BitLen()/8)}
			routes = append(routes, &types.Route{Dst: zero, GW: g.AsSlice()})
		}
	}
	return routes
}

// nextHops returns a gateway of each address family that the pod reaches directly.
func nextHops(a *cni.Attachment) (list []netip.Addr) {
	for _, is := range []func(netip.Addr) bool{netip.Addr.Is4, netip.Addr.Is6} {
		if !slices.ContainsFunc(a.Addresses, func(p netip.Prefix) bool { return is(p.Addr()) }) {
			continue
		}
		i := slices.IndexFunc(a.Gateways, func(g netip.Addr) bool {
			return is(g) && (a.Assigned || g.IsLinkLocalUnicast() || hasAddressIn(a, g))
		})
		if i >= 0 {
			list = append(list, a.Gateways[i])
		}
	}
	return list
}

// hasAddressIn reports whether ip is in the prefix of one of the pod's addresses.
func hasAddressIn(a *cni.Attachment, ip netip.Addr) bool {
	return slices.ContainsFunc(a.Addresses, func(p netip.Prefix) bool { return p.Masked().Contains(ip) })
}

// describe adds an attachment to what the runtime gets.
func (c *call) describe(result *current.Result, a *cni.Attachment) {
	result.Interfaces = append(result.Interfaces,
		&current.Interface{Name: a.Device, Mtu: a.MTU},
		&current.Interface{Name: a.Interface, Mac: a.MAC, Mtu: a.MTU, Sandbox: c.Netns})
	for _, p := range a.Addresses {
		ip := &current.IPConfig{Interface: current.Int(len(result.Interfaces) - 1), Address: ipNet(p)}
		for _, g := range nextHops(a) {
			if c.IsDefaultGateway && g.Is4() == p.Addr().Is4() {
				ip.Gateway = g.AsSlice()
			}
		}
		result.IPs = append(result.IPs, ip)
	}
}

func ipNet(p netip.Prefix) net.IPNet {
	return net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}
