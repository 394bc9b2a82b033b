// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"

	"github.com/containernetworking/cni/pkg/skel"
	current "github.com/containernetworking/cni/pkg/types/100"

	"picot.dev/picot/internal/hostroutes"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// A Planner answers a request like [cniapi.PathPlan], or like [cniapi.PathPlanDHCP] if dhcp is true.
type Planner func(r *cniapi.Request, dhcp bool) ([]cniapi.Attachment, error)

// Predict runs those steps of ADD that need no pod and change nothing. It returns the attachments for which ADD would
// ask the agent, or the error with which ADD would fail before that. config is the plugin's input, and cniArgs is
// the value of CNI_ARGS. primary lists the addresses that the pod's eth0 has, unless this call creates that interface.
// sampled lists those addresses that only stand for any free one of a range.
func Predict(config []byte, cniArgs, ifname string, primary []netip.Addr, planner Planner) (_ []cniapi.Attachment, sampled []netip.Addr, _ error) {
	c, err := parse(&skel.CmdArgs{StdinData: config, Args: cniArgs, IfName: ifname})
	if err != nil {
		return nil, nil, err
	}
	c.planner = planner
	result, err := c.previousResult()
	if err != nil {
		return nil, nil, err
	}
	c.PrevResult = nil // readPlan would look for the previous plugin's interface in the pod
	s := &setup{call: c, result: result}
	if err := s.readPlan(); err != nil || len(s.attachments) == 0 {
		return nil, nil, err
	}
	if len(c.IPAM) > 0 && !c.usesDHCP() {
		if err := s.checkNoIPs(); err != nil {
			return nil, nil, err
		}
		var assigned *current.Result
		assigned, sampled, err = c.sampleIPAM()
		if err == nil {
			err = s.assign(assigned)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("IPAM plugin %s: %w", c.IPAM["type"], err)
		}
	}
	box := sandbox{primary: primary}
	if c.chained() {
		box.taken = []string{ifname}
	} else if ifname == podInterface {
		box.primary = nil
	}
	return s.attachments, sampled, cmp.Or(s.checkPlan(), s.checkSandbox(box))
}

// ipamRange is a range of the IPAM plugin host-local.
type ipamRange struct {
	Subnet                        netip.Prefix
	RangeStart, RangeEnd, Gateway netip.Addr
}

// sampleIPAM returns a result that the IPAM plugin static or host-local could give. The agent cannot run them.
func (c *call) sampleIPAM() (_ *current.Result, sampled []netip.Addr, _ error) {
	var conf struct {
		IPAM struct {
			ipamRange
			Ranges    [][]ipamRange
			Addresses []struct {
				Address netip.Prefix
				Gateway netip.Addr
			}
		}
	}
	if err := json.Unmarshal(c.StdinData, &conf); err != nil {
		return nil, nil, err
	}
	result := &current.Result{CNIVersion: current.ImplementedSpecVersion}
	add := func(p netip.Prefix, gateway netip.Addr) {
		result.IPs = append(result.IPs, &current.IPConfig{Address: ipNet(p), Gateway: gateway.AsSlice()})
	}
	for _, set := range append(conf.IPAM.Ranges, []ipamRange{conf.IPAM.ipamRange}) {
		if len(set) > 0 && set[0].Subnet.IsValid() {
			r := set[0]
			ip := c.askedIn(r.Subnet)
			if !ip.IsValid() {
				ip = cmp.Or(r.RangeEnd, lastHost(r.Subnet))
				if ip != r.RangeStart || len(set) > 1 {
					sampled = append(sampled, ip)
				}
			}
			add(netip.PrefixFrom(ip, r.Subnet.Bits()), cmp.Or(r.Gateway, r.Subnet.Masked().Addr().Next()))
		}
	}
	if c.IPAM["type"] != "static" {
		return result, sampled, nil
	}
	for _, text := range c.asked.IPs {
		p, err := netip.ParsePrefix(text)
		if err != nil {
			return nil, nil, err
		}
		add(p, netip.Addr{})
	}
	if len(c.asked.IPs) == 0 {
		for _, a := range conf.IPAM.Addresses {
			add(a.Address, a.Gateway)
		}
	}
	return result, sampled, nil
}

// lastHost returns the address before the last one of a subnet.
func lastHost(subnet netip.Prefix) netip.Addr {
	for !subnet.IsSingleIP() {
		_, subnet = hostroutes.Halves(subnet.Masked())
	}
	return subnet.Addr().Prev()
}

// askedIn returns the address that the pod asks for in a subnet, or the zero Addr.
func (c *call) askedIn(subnet netip.Prefix) netip.Addr {
	for _, text := range c.asked.IPs {
		text, _, _ = strings.Cut(text, "/")
		if ip, err := netip.ParseAddr(text); err == nil && subnet.Contains(ip) {
			return ip
		}
	}
	return netip.Addr{}
}
