// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/containernetworking/cni/pkg/invoke"
	"github.com/containernetworking/cni/pkg/types"
	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/netdev"
	"picot.dev/picot/internal/usertext"
)

// The IPAM plugin dhcp asks its daemon on the node, which runs a DHCP client on the pod's interface. So unlike the
// other IPAM plugins, it needs an open port. The endpoint does not list the leased address: the agent learns it
// like that of a guest, so a lease gives the pod no further right.

const (
	// leaseTimeout is how long a pod waits for a lease. The daemon would try for longer than a runtime waits.
	leaseTimeout = 30 * time.Second
	// releaseDelay gives the agent time to forward a DHCPRELEASE. No server answers that message.
	releaseDelay = 100 * time.Millisecond
	// arpTimeout is how long the kernel tries to resolve an address: three requests, a second apart (arp(7)).
	arpTimeout = 3 * time.Second
)

func (c *config) usesDHCP() bool { return c.IPAM["type"] == "dhcp" }

// checkProvided limits the options in ipam.provide to those that only describe the pod. With others, such as the client
// identifier, a tenant could make the daemon take or release the lease of another host.
func checkProvided(provide any) error {
	allowed := []any{"host-name", "user-class", "vendor-class-identifier"}
	options, _ := provide.([]any) // the plugin itself refuses other types
	for _, option := range options {
		fields, _ := option.(map[string]any)
		for name, value := range fields {
			// The daemon ignores the case of a field's name.
			if strings.EqualFold(name, "option") && !slices.Contains(allowed, value) {
				return fmt.Errorf("the option %v is not allowed in ipam.provide: use only %v", value, allowed)
			}
		}
	}
	return nil
}

// checkLease refuses a request that does not fit the IPAM plugin dhcp.
func (s *setup) checkLease() error {
	priority, isNumber := s.IPAM["priority"].(int64)
	switch {
	case !s.usesDHCP():
		return nil
	case s.IPAM["priority"] != nil && (!isNumber || priority < 0):
		return invalid(fmt.Errorf("invalid ipam.priority in the network configuration %s: want a metric without quotes, such as 100", s.Name))
	case s.forGuest:
		return invalid(fmt.Errorf("ipam type dhcp is not for a guest, which runs its own DHCP client: remove ipam from the network configuration %s", s.Name))
	case len(s.asked.IPs) > 0:
		return invalid(fmt.Errorf("the pod asks for ips, but a DHCP server chooses its address: remove ips, or ipam from the network configuration %s", s.Name))
	}
	return nil
}

// prepareLease refuses a pod that cannot get a lease, before any device or endpoint is created.
func (s *setup) prepareLease() error {
	if !s.usesDHCP() {
		return nil
	}
	// The plugin has no STATUS. A DEL without a lease changes nothing, and shows whether the daemon answers.
	return s.askDaemon(invoke.DelegateDel)
}

// acquireLease gets the address and the routes from a DHCP server. After a timeout the daemon keeps trying, but on
// a deleted interface. If it has just got a lease, the DEL that follows each failed ADD ends the renewals.
func (s *setup) acquireLease() error {
	if !s.usesDHCP() {
		return nil
	}
	s.onFailure(func() error {
		s.releaseLease()
		return nil
	})
	ctx, cancel := context.WithTimeout(context.Background(), leaseTimeout)
	defer cancel()
	d, _ := s.delegate() // previousResult has reported its error
	lease, err := invoke.DelegateAdd(ctx, d.plugin, d.stdin, &childExec{})
	if err == nil {
		return s.acceptLease(lease)
	}
	check := "check"
	if ctx.Err() == nil { // the daemon has given up, or has refused the configuration
		check = fmt.Sprintf("IPAM plugin dhcp: %v: check the network configuration and the log of the node's DHCP daemon, and", err)
	}
	return retryLater("no DHCP server gave %s a lease in Network %s: %s that the server runs and has a free address; "+
		"in a pod or VM it needs the role DHCPServer, and for a LAN read the Events in kubectl describe pnet %[2]s", s.IfName, usertext.Shell(s.Network), check)
}

// acceptLease checks a lease, which any host on the link may have sent, and stores its address and routes.
func (s *setup) acceptLease(lease types.Result) error {
	a := &s.attachments[0]
	if err := s.assign(lease); err != nil {
		return retryLater("use the DHCP lease: %v: correct the DHCP server or the Network", err)
	}
	if len(a.Addresses) != 1 || !a.Addresses[0].Addr().IsGlobalUnicast() {
		return retryLater("the DHCP lease %v is not a unicast address: correct the DHCP server", a.Addresses)
	}
	if a.DefaultRoute {
		if len(a.Gateways) == 0 {
			s.onFailure(s.addLeasedAddress)
			return retryLater("the DHCP lease names no router: set one in the DHCP server, or remove isDefaultGateway and default-route")
		}
		// call.routes adds the default route.
		s.ipamRoutes = slices.DeleteFunc(s.ipamRoutes, func(r *types.Route) bool { return prefixOf(&r.Dst).Bits() == 0 })
	}
	priority, _ := s.IPAM["priority"].(int64)
	for _, r := range s.ipamRoutes {
		r.Priority = int(priority) // older daemons ignore the field
	}
	return nil
}

// addLeasedAddress lets the daemon release a lease that the pod has not used. Since version 1.10 it sends the
// DHCPRELEASE from the leased address (RFC 2131 section 4.4.6), which the interface must therefore have.
func (s *setup) addLeasedAddress() error {
	a := &s.attachments[0]
	return s.netns.Do(func(ns.NetNS) error {
		link, err := netdev.LinkByName(a.Interface)
		if err != nil {
			return fmt.Errorf("find %s in the pod: %w", a.Interface, err)
		}
		return netlink.AddrAdd(link, &netlink.Addr{IPNet: new(ipNet(a.Addresses[0]))})
	})
}

// releaseLease ends the pod's lease. Call it while the port is open. It only warns of a failure, because a pod must
// always be able to end.
func (c *call) releaseLease() {
	if err := c.askDaemon(invoke.DelegateDel); err != nil {
		fmt.Fprintln(os.Stderr, "picot: if the pod has a DHCP lease, it stays until it expires:", err)
		return
	}
	_ = ns.WithNetNSPath(c.Netns, c.awaitARP) // without the namespace or the interface, nothing waits to be sent
	time.Sleep(releaseDelay)
}

// awaitARP waits until the pod's interface has no ARP request outstanding, or for arpTimeout. A DHCPRELEASE that is sent
// by unicast waits in the kernel until the server's MAC is known, and is lost if the interface is deleted before.
func (c *call) awaitARP(ns.NetNS) error {
	link, err := netdev.LinkByName(c.IfName)
	if err != nil {
		return err
	}
	unresolved := func(message []byte) bool {
		var n unix.NdMsg
		_, err := binary.Decode(message, binary.NativeEndian, &n)
		return err == nil && int(n.Ifindex) == link.Attrs().Index && n.State&unix.NUD_INCOMPLETE != 0
	}
	for end := time.Now().Add(arpTimeout); time.Now().Before(end); time.Sleep(releaseDelay) {
		neighbors, err := netdev.Request(unix.RTM_GETNEIGH, unix.NLM_F_DUMP, &netlink.Ndmsg{Family: unix.AF_INET})
		if !slices.ContainsFunc(neighbors, unresolved) {
			return err
		}
	}
	return nil
}

// askDaemon runs a command of the plugin dhcp, for at most detachTimeout. The daemon may never answer.
func (c *call) askDaemon(command func(context.Context, string, []byte, invoke.Exec) error) error {
	d, err := c.delegate()
	if err != nil {
		return invalid(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), detachTimeout)
	defer cancel()
	if err := command(ctx, d.plugin, d.stdin, &childExec{}); err != nil {
		return daemonError(ctx, err)
	}
	return nil
}

// noDaemon begins an error of the plugin dhcp, whose errors all have the same code. Test: TestPodsLeaseFromTheLAN.
const noDaemon = "error dialing DHCP daemon"

// daemonError adds the remedy to an error of the plugin dhcp.
func daemonError(ctx context.Context, err error) error {
	if ctx.Err() != nil || strings.HasPrefix(err.Error(), noDaemon) {
		return retryLater(`no DHCP daemon answers at /run/cni/dhcp.sock on this node: run the CNI plugin as "dhcp daemon", as the systemd unit cni-dhcp does`)
	}
	if _, err := invoke.FindInPath("dhcp", filepath.SplitList(os.Getenv("CNI_PATH"))); err != nil {
		return retryLater("this node lacks the CNI plugin dhcp: install the reference CNI plugins, and start their DHCP daemon")
	}
	return retryLater("IPAM plugin dhcp: %v: check the network configuration, and the log of the node's DHCP daemon", err)
}
