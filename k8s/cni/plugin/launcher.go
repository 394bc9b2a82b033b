// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"context"
	"fmt"
	"net"
	"os"
	"slices"

	"github.com/containernetworking/cni/pkg/types"
	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/nft"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// launcherMetric is the metric of the routes of a launcher pod's interface. They are meant for the guest, so the pod
// itself must prefer the default route of eth0.
const launcherMetric = 1 << 24

// launcherRoutes replaces the IPv4 routes that an ordinary pod would get with those of the guest's lease.
func launcherRoutes(a *cniapi.Attachment, routes []*types.Route) []*types.Route {
	routes = slices.DeleteFunc(routes, func(r *types.Route) bool { return r.Dst.IP.To4() != nil })
	for _, r := range a.LeaseRoutes {
		routes = append(routes, &types.Route{Dst: ipNet(r.Dst), GW: r.GW.AsSlice()})
	}
	for _, r := range routes {
		r.Priority = launcherMetric
	}
	return routes
}

// tryToBlockPodDHCP calls blockPodDHCP, and has the agent record an Event if that fails. The VM still starts, because
// its guest gets the same address from both servers.
func (s *setup) tryToBlockPodDHCP(a *cniapi.Attachment) {
	err := s.netns.Do(func(ns.NetNS) error { return blockPodDHCP(a.MAC) })
	if err == nil {
		return
	}
	fmt.Fprintf(os.Stderr, "picot: cannot block KubeVirt's DHCP server on %s: %v\n", a.Interface, err)
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	_ = s.ask(ctx, cniapi.PathNotBlocked, &cniapi.Request{Network: a.Network, Error: err.Error()}, nil) // the runtime's log has the warning
}

// blockPodDHCP keeps a guest's requests from KubeVirt's DHCP server in the pod, which would compete with picot's. The
// pod's bridge still forwards them. That bridge does not exist yet, so the rule knows the guest by its MAC, as the
// server does. Call it in the pod's network namespace. In nft's language:
//
//	input: udp dport 67 @th,288,48 MAC drop
func blockPodDHCP(guestMAC string) error {
	const (
		serverPort      = 67
		destinationPort = 2      // the offset in the UDP header
		clientMAC       = 8 + 28 // the offset of chaddr from the start of the UDP header (RFC 2131)
	)
	mac, err := net.ParseMAC(guestMAC)
	if err != nil {
		return err
	}
	drop := nft.Rule{Exprs: []expr.Any{
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
		&expr.Cmp{Register: 1, Data: []byte{unix.IPPROTO_UDP}},
		&expr.Payload{Base: expr.PayloadBaseTransportHeader, Offset: destinationPort, Len: 2, DestRegister: 1},
		&expr.Cmp{Register: 1, Data: binaryutil.BigEndian.PutUint16(serverPort)},
		&expr.Payload{Base: expr.PayloadBaseTransportHeader, Offset: clientMAC, Len: uint32(len(mac)), DestRegister: 1},
		&expr.Cmp{Register: 1, Data: mac},
		&expr.Verdict{Kind: expr.VerdictDrop},
	}}
	input := nft.Chain{
		Name: "input", Type: nftables.ChainTypeFilter, Hook: nftables.ChainHookInput, Priority: *nftables.ChainPriorityFilter, Rules: []nft.Rule{drop},
	}
	return nft.Append(nft.Table{Family: nftables.TableFamilyIPv4, Name: "picot-dhcp", Chains: []nft.Chain{input}})
}
