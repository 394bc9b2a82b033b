// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/containernetworking/cni/pkg/types"
	current "github.com/containernetworking/cni/pkg/types/100"
	"github.com/containernetworking/plugins/plugins/ipam/host-local/backend/allocator"

	cniapi "picot.dev/picot/k8s/cni/api"
)

// The agent cannot run the node's IPAM plugins. So a prediction has only the addresses that the configuration or the
// pod names. The address that host-local chooses depends on its earlier leases, and is not predicted.

// A Choice lists the ranges from which host-local chooses one address.
type Choice []Range

// Range is a range of host-local, which never chooses the Gateway.
type Range struct {
	Subnet               netip.Prefix
	First, Last, Gateway netip.Addr
}

// maxRanges limits the cost of a prediction, because a tenant may write the configuration.
const maxRanges = 16

// predictIPAM is like runIPAMPlugin, but leaves out the addresses that host-local would choose.
func (s *setup) predictIPAM(d *delegate) ([]Choice, error) {
	if d.plugin == "static" {
		named, err := staticResult(d.stdin, s.asked.IPs)
		if err != nil {
			return nil, err
		}
		return nil, s.assign(named)
	}
	named, choices, err := hostLocalResult(d.stdin)
	if err != nil {
		return nil, err
	}
	a := &s.attachments[0]
	for _, c := range choices {
		overlaps := func(r Range) bool { return slices.ContainsFunc(a.Prefixes, r.Subnet.Overlaps) }
		if len(a.Prefixes) > 0 && !slices.ContainsFunc(c, overlaps) {
			return nil, fmt.Errorf("subnet %s is outside the prefixes of Network %s %v", c[0].Subnet, a.Network, a.Prefixes)
		}
	}
	if err := s.assign(named); err != nil {
		return nil, err
	}
	for _, c := range choices {
		a.Gateways = append(a.Gateways, c[0].Gateway) // checkPlan only needs to know that there is one
	}
	return choices, nil
}

// staticResult returns the addresses and routes that the plugin static would return for this configuration and request.
func staticResult(stdin []byte, asked []string) (*current.Result, error) {
	var conf struct {
		IPAM struct {
			Addresses []struct {
				Address string
				Gateway net.IP
			}
			Routes []*types.Route
		}
	}
	if err := json.Unmarshal(stdin, &conf); err != nil {
		return nil, err
	}
	result := &current.Result{CNIVersion: current.ImplementedSpecVersion, Routes: conf.IPAM.Routes}
	texts := asked
	if len(asked) == 0 {
		for _, a := range conf.IPAM.Addresses {
			texts = append(texts, a.Address)
		}
	}
	for i, text := range texts {
		address, err := types.ParseCIDR(text)
		if err != nil {
			return nil, err
		}
		ip := &current.IPConfig{Address: *address}
		if len(asked) == 0 {
			ip.Gateway = conf.IPAM.Addresses[i].Gateway
		}
		result.IPs = append(result.IPs, ip)
	}
	return result, nil
}

// hostLocalResult returns that part of host-local's result which its input determines, and its remaining choices.
func hostLocalResult(stdin []byte) (*current.Result, []Choice, error) {
	conf, err := loadHostLocal(stdin)
	if err != nil {
		return nil, nil, err
	}
	result := &current.Result{CNIVersion: current.ImplementedSpecVersion, Routes: conf.Routes}
	var choices []Choice
	asked := conf.IPArgs
	for _, set := range conf.Ranges {
		var ip net.IP
		if i := slices.IndexFunc(asked, set.Contains); i >= 0 {
			ip = asked[i]
			asked = slices.DeleteFunc(asked, ip.Equal)
		} else if len(set) == 1 && set[0].RangeStart.Equal(set[0].RangeEnd) {
			ip = set[0].RangeStart
		} else {
			choices = append(choices, choiceOf(set))
			continue
		}
		r, err := set.RangeFor(ip)
		if err != nil {
			return nil, nil, err
		}
		if ip.Equal(r.Gateway) {
			return nil, nil, fmt.Errorf("%s is the gateway of its range: choose another address", ip)
		}
		result.IPs = append(result.IPs, &current.IPConfig{Address: net.IPNet{IP: ip, Mask: r.Subnet.Mask}, Gateway: r.Gateway})
	}
	if len(asked) > 0 {
		return nil, nil, fmt.Errorf("no range is left for the address %s: ask for one address in each set of ranges", asked[0])
	}
	return result, choices, checkCounts(len(conf.Ranges), len(conf.Routes))
}

// loadHostLocal reads a configuration with host-local's own code.
func loadHostLocal(stdin []byte) (*allocator.IPAMConfig, error) {
	var decoded allocator.Net
	if err := json.Unmarshal(stdin, &decoded); err != nil {
		return nil, err
	}
	if sets := decoded.IPAM.Ranges; len(slices.Concat(sets...)) > maxRanges {
		return nil, fmt.Errorf("it has more than %d ranges, so %w", maxRanges, cniapi.ErrUnpredictable)
	}
	conf, _, err := allocator.LoadIPAMConfig(stdin, "")
	if err != nil {
		// Older versions accept more, such as a gateway outside the subnet.
		return nil, fmt.Errorf("%w (the node may have another version, so %w)", err, cniapi.ErrUnpredictable)
	}
	return conf, nil
}

func choiceOf(set allocator.RangeSet) (c Choice) {
	addr := func(ip net.IP) netip.Addr {
		a, _ := netip.AddrFromSlice(ip)
		return a.Unmap()
	}
	for _, r := range set {
		c = append(c, Range{prefixOf((*net.IPNet)(&r.Subnet)), addr(r.RangeStart), addr(r.RangeEnd), addr(r.Gateway)})
	}
	return c
}
