// SPDX-License-Identifier: Apache-2.0

package e2egateway

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"picot.dev/picot/gateway/bridge"
	db "picot.dev/picot/gateway/ovsdb"
	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/ovn"
)

// The external host on breth0 also simulates a second node. picot writes static MAC bindings for that node's address.
const (
	node2IP = "172.18.0.77"
	node2   = `apiVersion: v1
kind: Node
metadata:
  name: node2
  annotations: {k8s.ovn.org/l3-gateway-config: '{"default":{"mode":"shared","mac-address":"` + ovn.ExtMAC + `","ip-addresses":["` + node2IP + `/16"]}}'}
status: {addresses: [{type: InternalIP, address: ` + node2IP + `}]}
`
	otherMAC = "06:38:d6:00:00:99"
)

// neighbour is the address of an external host, and the network whose router talks to that host. This router is a
// follower: it does not learn MACs itself, and picot copies another router's MAC bindings to the follower.
type neighbour struct{ network, ip string }

var neighbours = []neighbour{{"1", ovn.ExtIP4}, {"1", node2IP}, {"u2", ovn.UplinkExtIP4}}

func newSiteWithNode2(t *testing.T) *site {
	s := newSite(t, ovn.Options{UDNs: 1, Uplinks: 2})
	s.flags = append(s.flags, "--static=always")
	testkit.Must(t, os.WriteFile(filepath.Join(s.manifests, "node2.yaml"), []byte(node2), 0o600))
	s.Run("ip", "-n", s.ExtNS(), "addr", "add", node2IP+"/16", "dev", "eth0")
	return s
}

func (s *site) hostOf(network string) (ns, nodeIP, nodeMAC string) {
	if network == "u2" {
		return strings.TrimSuffix(s.ExtNS(), "ext") + "upext", ovn.UplinkNodeIP4, ovn.UplinkMAC
	}
	return s.ExtNS(), ovn.NodeIP4, ovn.NodeMAC
}

// move changes the MAC address of the external hosts, which announce the new MAC once. The hosts send no ARP requests,
// because a router would learn the new MAC from those requests too.
func (s *site) move(mac string) (began time.Time) {
	s.t.Helper()
	// A router ignores the announcement until Open vSwitch has the flows for the router's existing MAC binding.
	s.Run("ovn-nbctl", "--wait=hv", "--timeout=200", "sync")
	began = time.Now()
	for _, network := range []string{"1", "u2"} {
		ns, nodeIP, nodeMAC := s.hostOf(network)
		s.Run("ip", "netns", "exec", ns, "sh", "-ec", fmt.Sprintf("sysctl -w net.ipv4.conf.eth0.arp_notify=1; "+
			"ip link set eth0 address %s; ip neigh replace %s lladdr %s dev eth0", mac, nodeIP, nodeMAC))
	}
	return began
}

// reach waits until each external host answers the router of the network that is listed with that host.
func (s *site) reach(all ...neighbour) {
	s.t.Helper()
	for _, n := range all {
		testkit.Eventually(s.t, "network "+n.network+" reaches "+n.ip, func() error {
			_, err := s.Try("ip", "netns", "exec", s.PodNS(n.network), "ping", "-c", "1", "-W", "0.2", n.ip)
			return err
		})
	}
}

// recovery changes the MAC address of the known external hosts and adds new hosts. It returns how long the networks'
// routers need to reach all of these hosts.
func (s *site) recovery(newHost int) time.Duration {
	s.t.Helper()
	added := []neighbour{{"1", fmt.Sprint("172.18.1.", newHost)}, {"u2", fmt.Sprint("172.19.1.", newHost)}}
	for _, n := range added {
		ns, _, _ := s.hostOf(n.network)
		s.Run("ip", "-n", ns, "addr", "add", n.ip+"/16", "dev", "eth0")
	}
	began := s.move(otherMAC)
	s.reach(slices.Concat(neighbours, added)...)
	took := time.Since(began)
	s.move(ovn.ExtMAC)
	s.reach(neighbours...)
	return took.Round(time.Millisecond)
}

// changes describes the state of OVN and Open vSwitch that picot changes, except for the copied MAC bindings.
type changes struct{ flows, ports, static string }

func (s *site) changes() (c changes) {
	s.t.Helper()
	for _, br := range []string{"breth0", "br-up1"} {
		st, err := bridge.New(bridge.Options{Bridge: br, Socket: s.Mgmt(br)}).Flows(s.t.Context())
		testkit.Must(s.t, err)
		st.Own.Sort()
		c.flows += st.Own.String()
		c.ports += s.Run("ovs-ofctl", "dump-ports-desc", "unix:"+s.Mgmt(br))
	}
	rows := strings.Fields(s.Run("ovn-nbctl", "--format=csv", "--data=bare", "--columns=_uuid,logical_port,ip,mac", "list", "Static_MAC_Binding"))
	c.static = strings.Join(slices.DeleteFunc(rows, func(r string) bool { return !db.Owned(strings.Split(r, ",")[0]) }), "\n")
	return c
}

func (s *site) unchanged(when string, want changes) {
	s.t.Helper()
	if got := s.changes(); got != want {
		s.t.Fatalf("%s:\n%+v\nwant:\n%+v", when, got, want)
	}
}

// working waits until an OVN gateway is ready and has written its flows and the static binding of node2.
func (s *site) working() {
	s.t.Helper()
	testkit.Eventually(s.t, "the OVN gateway works", func() error {
		if h := control.ReadGatewayHealth(s.t.Context(), s.runDir, "node1"); h == nil || !h.Ready {
			return fmt.Errorf("health: %+v", h)
		}
		if c := s.changes(); c.flows == "" || !strings.HasSuffix(c.static, ovn.ExtMAC) {
			return fmt.Errorf("%+v", c)
		}
		return nil
	})
}

func (s *site) logged(p *lab.Agent, text string) {
	s.t.Helper()
	testkit.Eventually(s.t, "the log has "+text, func() error {
		if !strings.Contains(p.Log(), text) {
			return errors.New(p.Log())
		}
		return nil
	})
}

func (s *site) cleanup() string {
	s.t.Helper()
	return s.Run(picotGateway, append([]string{"cleanup"}, s.flags...)...)
}

func TestStoppedGatewayIsAsGoodAsNone(t *testing.T) {
	t.Parallel()
	s := newSiteWithNode2(t)
	s.move(ovn.ExtMAC)
	s.reach(neighbours...)
	stock := s.changes()
	t.Log("without picot, traffic recovers in", s.recovery(1))

	old := s.startGateway()
	s.working()
	working := s.changes()
	next := s.startGateway()
	s.logged(next, "waiting for the other")
	// Pause the new process, so that it cannot hide a fault by restoring flows or rows that the old process removes.
	resume := testkit.Pause(t, next.PID())
	testkit.Must(t, old.Stop(t.Context()))
	s.unchanged("during an upgrade", working)
	resume()
	s.working()

	began := time.Now()
	testkit.Must(t, next.Stop(t.Context()))
	stopped := time.Since(began).Round(time.Millisecond)
	s.unchanged("after SIGTERM", stock)
	t.Log("after SIGTERM, picot ends in", stopped, "and traffic recovers in", s.recovery(2))

	// The DaemonSet is deleted during a rollout. The new process ends while it still waits to take over.
	old = s.startGateway()
	s.working()
	next = s.startGateway()
	s.logged(next, "waiting for the other")
	testkit.Must(t, errors.Join(syscall.Kill(next.PID(), syscall.SIGTERM), old.Stop(t.Context())))
	s.logged(next, "OVN gateway stopped")
	s.unchanged("after SIGTERM to both processes", stock)

	old = s.startGateway()
	s.working()
	testkit.Must(t, old.Kill())
	s.cleanup()
	s.unchanged("after SIGKILL and a cleanup", stock)
}

func TestAnotherOwnerKeepsWhatItMayRelyOn(t *testing.T) {
	t.Parallel()
	s := newSiteWithNode2(t)
	stock := s.changes()
	process := s.startGateway()
	s.working()
	want := s.changes()
	want.flows = ""
	// replace installs the flows that ovn-kubernetes writes when it suppresses flooding ("gate-on") or allows flooding
	// ("gate-off"). The simulated ovn-kubernetes writes only flows, and relies on picot's static binding.
	replace := func(mode string) {
		for _, br := range []string{"breth0", "br-up1"} {
			file := filepath.Join(t.TempDir(), "flows")
			testkit.Must(t, os.WriteFile(file, []byte(s.Script("render", mode, br)), 0o600))
			s.Script("replace", file, br)
		}
	}
	status := func(text string) {
		t.Helper()
		testkit.Eventually(t, "the status has "+text, func() error {
			if out, err := s.Try(picot, "show", "gateway", "--run-dir", s.runDir); err != nil || !strings.Contains(out, text) {
				return errors.New(out)
			}
			return nil
		})
	}
	replace("gate-on")
	status("1 static bindings of picot are left")
	row, _, _ := strings.Cut(want.static, ",")
	s.Run("ovn-nbctl", "set", "Static_MAC_Binding", row, `mac="`+otherMAC+`"`)
	want.static = strings.Replace(want.static, ovn.ExtMAC, otherMAC, 1)
	status("static-mac-binding-del rtoe-GR_t.1_net_node1 " + node2IP)
	testkit.Must(t, process.Stop(t.Context()))
	s.unchanged("after SIGTERM", want)

	process = s.startGateway("--disable-udn-arp-ndp-flood=false")
	status("1 static bindings of picot are left")
	testkit.Must(t, process.Stop(t.Context()))
	s.unchanged("after a run that does not suppress flooding", want)
	if out := s.cleanup(); !strings.Contains(out, "table=Static_MAC_Binding rows=1") {
		t.Errorf("the cleanup does not report the binding that it left:\n%s", out)
	}
	s.unchanged("after a cleanup", want)

	// ovn-kubernetes stops suppressing the flooding, so picot takes over and corrects its own static binding.
	process = s.startGateway()
	status("another program")
	replace("gate-off")
	s.working()

	testkit.Must(t, process.Stop(t.Context()))
	s.unchanged("after both have ended", stock)
}
