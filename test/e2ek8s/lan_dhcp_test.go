// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/containernetworking/cni/pkg/types"
	"github.com/insomniacslk/dhcp/dhcpv4"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// dhcpWrapper runs the real plugin with another socket than this machine's /run/cni/dhcp.sock.
const dhcpWrapper = `#!/bin/sh
exec %s <<END
$(sed 's|"type":"dhcp"|&,"daemonSocketPath":"%s"|')
END
`

const dhcpIPAM = `"ipam": {"type": "dhcp"}`

// leaseLab is a LAN whose nodes have the reference plugin dhcp.
type leaseLab struct {
	*lanLab
	dir      string    // has the wrapper and the daemon's socket
	released *sync.Map // the MACs whose DHCPRELEASE has arrived at the router
}

func (l leaseLab) socket() string { return filepath.Join(l.dir, "s") }

// client returns a pod with a default route on eth0. It is not attached yet.
func (l leaseLab) client(n *lab.Node, name, config string) *kubelab.Member {
	r := l.Runtime(n)
	r.CNI.Path = []string{l.dir, kubelab.PluginDir()}
	m := &kubelab.Member{Runtime: r, Sandbox: r.NewSandbox(name, ""), List: r.Config("1.1.0", `"network": "lan", `+config)}
	l.Sh(m.NS, "ip link add eth0 up type veth peer name cluster", "ip link set cluster up",
		"ip address add 10.244.0.2/24 dev eth0", "ip route add default via 10.244.0.1")
	return m
}

// fails checks that ADD fails and leaves nothing, and that DEL then succeeds.
func (l leaseLab) fails(m *kubelab.Member, code uint, text string) {
	l.T.Helper()
	_, err := m.Add(m.List, m.Sandbox)
	l.T.Log(err)
	wantCode(l.T, m.PodName, err, code, text)
	l.waitNoEndpoint()
	l.Sh(m.NS, "! ip link show net1")
	testkit.Must(l.T, m.Del(m.List, m.Sandbox))
}

func (l leaseLab) waitNoEndpoint() {
	testkit.Until(l.T, "no endpoint or binding is left", func() bool {
		endpoints, fdb, neighbors := l.Lists()
		return len(endpoints)+len(fdb)+len(neighbors) == 0
	})
}

func (l leaseLab) waitReleased(mac string) {
	testkit.Until(l.T, "the router has got the DHCPRELEASE of "+mac, func() bool {
		_, ok := l.released.LoadAndDelete(mac)
		return ok
	})
}

// prepareLeases installs the wrapper of the plugin dhcp, and starts to record the released leases.
func (l leaseLab) prepareLeases() {
	testkit.WriteProgram(l.T, filepath.Join(l.dir, "dhcp"), fmt.Appendf(nil, dhcpWrapper, kubelab.ReferencePlugin(l.T, "dhcp"), l.socket()))
	newWire(l.Cluster, l.router).onFrame(func(frame []byte) {
		const headers = 14 + 20 + 8
		m, err := dhcpv4.FromBytes(frame[min(headers, len(frame)):])
		if err == nil && m.MessageType() == dhcpv4.MessageTypeRelease {
			l.released.Store(m.ClientHWAddr.String(), true)
		}
	})
}

func (l leaseLab) startDaemon() {
	// The daemon enters each pod's network namespace, so one serves both nodes.
	serve(l.Cluster, l.laptop, kubelab.ReferencePlugin(l.T, "dhcp"), "daemon", "-socketpath", l.socket())
	l.succeeds(l.laptop, "test -S "+l.socket())
}

func TestPodsLeaseFromTheLAN(t *testing.T) {
	t.Parallel()
	l := leaseLab{lanLab: newLANLab(t, false), dir: t.TempDir(), released: &sync.Map{}}
	l.prepareLeases()
	l.fails(l.client(l.N1, "early", dhcpIPAM), types.ErrTryAgainLater, "no DHCP daemon answers")
	l.startDaemon()

	l.refusesWrongRequests()
	l.waitingPodDelaysNoOther()
	l.podEndsWithoutDaemonAndAgent()
}

func (l leaseLab) refusesWrongRequests() {
	for i, x := range [][2]string{
		{`"ipam": {"type": "dhcp", "daemonSocketPath": "/run/other.sock"}`, "ipam.daemonSocketPath is not allowed"},
		{`"ipam": {"type": "dhcp", "DAEMONSOCKETPATH": "/run/other.sock"}`, "is not allowed"},
		{`"ipam": {"type": "dhcp", "priority": "100"}`, "invalid ipam.priority"},
		{`"ipam": {"type": "./dhcp"}`, "invalid ipam.type"},
		{`"deviceType": "tap", ` + dhcpIPAM, "is not for a guest"},
	} {
		l.fails(l.client(l.N1, fmt.Sprint("wrong", i), x[0]), types.ErrInvalidNetworkConfig, x[1])
	}
	l.fails(l.client(l.N1, "fixed", dhcpIPAM).Asking("", "198.18.0.9/24"), types.ErrInvalidNetworkConfig, "remove ips")
	l.fails(l.client(l.N1, "option", `"ipam": {"type": "dhcp", "request": [{"option": "typo"}]}`), types.ErrTryAgainLater, `"typo"`)
	l.fails(l.client(l.N1, "unrouted", `"isDefaultGateway": true, `+dhcpIPAM).Asking(unroutedMAC), types.ErrTryAgainLater, "names no router")
	l.waitReleased(unroutedMAC)
}

// waitingPodDelaysNoOther runs other pods while one gets no answer. A busy machine may need several rounds until
// another pod has started within one such wait.
func (l leaseLab) waitingPodDelaysNoOther() {
	waiting := l.client(l.N1, "waiting", dhcpIPAM).Asking(unservedMAC)
	near := l.client(l.N1, "near", dhcpIPAM)
	far := l.client(l.N2, "far", `"ipam": {"type": "dhcp", "priority": 100, "request": [{"option": "121"}]}`).Asking(unroutedMAC)
	testkit.Until(l.T, "a pod has started while another waited for a lease", func() bool {
		failed := make(chan error, 1)
		go func() {
			_, err := waiting.Add(waiting.List, waiting.Sandbox)
			failed <- err
		}()
		testkit.Until(l.T, "the waiting pod has an endpoint", func() bool {
			_, err := l.Endpoint("waiting.net1")
			return err == nil || len(failed) > 0
		})
		l.usesItsLease(near, "gateway 198.18.0.254, 0.0.0.0/0 via 198.18.0.254", "net1")
		overtook := len(failed) == 0
		l.usesItsLease(far, "gateway <nil>, 10.7.0.0/24 via 0.0.0.0, 0.0.0.0/0 via 10.7.0.1", "eth0")
		wantNoAlarm(l.Cluster)
		err := <-failed
		l.T.Log(err)
		wantCode(l.T, "no server", err, types.ErrTryAgainLater, "no DHCP server gave net1 a lease")
		l.waitNoEndpoint()
		l.Sh(waiting.NS, "! ip link show net1")
		return overtook
	})
}

// usesItsLease follows a pod from ADD to DEL. wantDefault is the interface of the preferred default route.
func (l leaseLab) usesItsLease(m *kubelab.Member, wantRoutes, wantDefault string) {
	t := l.T
	result := attachWithRetries(m)
	if len(result.IPs) != 1 {
		t.Fatalf("%s got %v, want one address", m.PodName, result.IPs)
	}
	address := netip.MustParsePrefix(result.IPs[0].Address.String())
	routes := fmt.Sprint("gateway ", result.IPs[0].Gateway)
	for _, r := range result.Routes {
		routes += fmt.Sprintf(", %s via %s", &r.Dst, r.GW)
	}
	if routes != wantRoutes {
		t.Errorf("%s got %s, want %s", m.PodName, routes, wantRoutes)
	}
	l.waitBound(address.Addr()) // before the pod sends anything itself
	l.finds(l.laptop, address.Addr())
	l.Sh(m.NS, "ip route get 192.0.2.1 | grep 'dev "+wantDefault+"'",
		"ip route get 192.0.2.1 from 10.244.0.2 | grep 'dev eth0'",
		"ip route get 192.0.2.1 from "+address.Addr().String()+" | grep 'dev net1'")
	l.Sh(m.NS, "ip address show net1 | grep -F "+address.String())
	testkit.Must(t, m.Configured(m.List, m.Sandbox))
	testkit.Must(t, m.Del(m.List, m.Sandbox))
	l.waitReleased(result.Interfaces[1].Mac)
	testkit.Must(t, m.Del(m.List, m.Sandbox))
}

func (l leaseLab) podEndsWithoutDaemonAndAgent() {
	m := l.client(l.N1, "last", `"isDefaultGateway": true, `+dhcpIPAM)
	if routes := attachWithRetries(m).Routes; len(routes) != 1 {
		l.T.Errorf("got the routes %v, want one default route", routes)
	}
	testkit.Must(l.T, os.Remove(l.socket()), l.N1.Kill())
	m.Conf.NetNS = ""
	testkit.Must(l.T, m.Del(m.List, m.Sandbox), m.GC(m.List))
	l.Sh(m.NS, "! ip link show net1")
}
