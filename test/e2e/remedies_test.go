// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/lab"
	"picot.dev/picot/internal/lab/testnet"
	"picot.dev/picot/internal/model"
)

// plantedFault is a fault of twoWellNodes, the finding that node1 must have for it, and the way to follow the remedy.
type plantedFault struct {
	name  string
	early bool // the fault exists before the agents start
	local bool // the fault cannot affect the probes, so the test does not wait for them
	host  bool // the fault is one of the host, which only doctor reports

	plant string // a script for node1, which can use faultShell
	// hold plants a fault that no script can. If it returns a function, calling that follows the remedy.
	hold func(*cluster) func() error

	code   finding.Code
	object string
	remedy string // a regular expression that the printed remedy must match
	follow string // a script like plant, whose arguments are the groups of that match
}

// faultShell has the functions for the scripts of a plantedFault.
const faultShell = `
router() { nsenter --net=$ROUTER "$@"; }
edit() { sed "$2" $MANIFESTS/$1.yaml >$SAVED/new; mv $SAVED/new $MANIFESTS/$1.yaml; }
remove() { rm $MANIFESTS/$1.yaml; }
restore() { cp $SAVED/$1.yaml $SAVED/new; mv $SAVED/new $MANIFESTS/$1.yaml; }
network_mtu() { edit network-red "s/mtu: .*/mtu: $1/"; }
pod_mtu() {
	ip link set v-pod1 mtu $1; nsenter --net=$POD1 ip link set eth0 mtu $1
	nsenter --net=$NODE2 ip link set v-pod2 mtu $1; nsenter --net=$POD2 ip link set eth0 mtu $1
}
underlay_mtu() {
	router ip link set r1 mtu $1; router ip link set r2 mtu $1
	nsenter --net=$NODE2 ip link set up0 mtu $1; ip link set up0 mtu $1
}
firewall() { router nft "add table inet f; add chain inet f c { type filter hook forward priority 0; }; insert rule inet f c $*"; }
side_link() {
	ip link add side up type veth peer far; ip link set far up
	ip neigh add fe80::2 lladdr 02:00:00:00:77:77 dev side
}
`

// The kernel removes the routes of a device that is set down, and its IPv6 addresses. The scripts below restore
// them, as a node's network manager does.

func faultsOverUDP() []plantedFault {
	return []plantedFault{
		{
			name:  "mtu 1500",
			plant: `network_mtu 1500; pod_mtu 1500`,
			code:  finding.MTUTooLarge, object: "Network red",
			remedy: `set mtu: (\d+) in the Network and recreate its pods`,
			follow: `test $1 = 1406; network_mtu $1; pod_mtu $1`,
		},
		{
			name:  "mtu 1500 that must stay",
			plant: `network_mtu 1500; pod_mtu 1500`,
			code:  finding.MTUTooLarge, object: "Network red",
			remedy: `raise the MTU of the underlay to (\d+)`, follow: `underlay_mtu $1`,
		},
		{
			name:  "a pod's MTU is too large",
			plant: `pod_mtu 1446`,
			code:  finding.MTUTooLarge, object: "Network red",
			remedy: `set mtu: (\d+) in the Network and recreate its pods`, follow: `network_mtu $1; pod_mtu $1`,
		},
		{
			name:  "the route's MTU is one byte too small",
			plant: `ip route add $(ip -o route get $ADDRESS2 | cut -d" " -f1-5) mtu 1499`,
			code:  finding.MTUTooLarge, object: "Network red",
			remedy: `set mtu: (\d+) in the Network and recreate its pods`, follow: `network_mtu $1; pod_mtu $1`,
		},
		{
			name:  "wrong node address",
			plant: `edit node-node1 "s/$ADDRESS1/203.0.113.9/"`,
			code:  finding.AddressNotLocal, object: "SRv6Node node1",
			remedy: `correct spec.addresses`, follow: `restore node-node1`,
		},
		{
			name: "wrong node address from the start", early: true,
			plant: `edit node-node1 "s/$ADDRESS1/203.0.113.9/"`,
			code:  finding.AddressNotLocal, object: "SRv6Node node1",
			remedy: `correct spec.addresses`, follow: `restore node-node1`,
		},
		{
			name:  "blocked port",
			plant: `firewall meta l4proto udp drop`,
			code:  finding.NodeSilent, object: "Node node2",
			remedy: `allow UDP to port (\d+)`, follow: `firewall udp dport $1 accept`,
		},
		{
			name:  "no route to the address",
			plant: `ip route add unreachable $ADDRESS2`,
			code:  finding.NoRouteToNode, object: "Node node2",
			remedy: `route`, follow: `ip route del unreachable $ADDRESS2`,
		},
		{
			name: "no Secret", early: true,
			plant: `remove secret`,
			code:  finding.UDPSecretMissing, object: "Node node1",
			remedy: `create the Secret`, follow: `restore secret`,
		},
		{
			name: "port in use", early: true,
			hold: holdUDPPort,
			code: finding.UDPPortUnavailable, object: "Node node1",
			remedy: `stop that process`,
		},
		{
			name:  "uplink down",
			plant: `ip route save >$SAVED/routes; ip link set up0 down`,
			code:  finding.UplinkDown, object: "Device up0",
			remedy: `(ip link set dev up0 up)`, follow: `$1; ip route restore <$SAVED/routes`,
		},
		{
			name: "dead agent on the other node",
			hold: killSecondAgent,
			code: finding.NodeSilent, object: "Node node2",
			remedy: `check that its agent runs`,
		},
		{
			name: "the other node has no SRv6Node", early: true,
			plant: `remove node-node2`,
			code:  finding.SRv6NodeMissing, object: "SRv6Node node2",
			remedy: `create it`, follow: `restore node-node2`,
		},
		{
			name: "this node has no SRv6Node", early: true,
			plant: `remove node-node1`,
			code:  finding.SRv6NodeMissing, object: "SRv6Node node1",
			remedy: `create it`, follow: `restore node-node1`,
		},
		{
			name: "duplicate locator", early: true,
			plant: `edit node-node2 "s|$LOCATOR2|$LOCATOR1|"`,
			code:  finding.ObjectConflict, object: "SRv6Node node2",
			remedy: `its own locator`, follow: `restore node-node2`,
		},
		{
			name: "invalid Network", local: true,
			plant: `network_mtu 9`,
			code:  finding.ObjectInvalid, object: "Network red",
			remedy: `\d+`, follow: `restore network-red`,
		},
		{
			name: "port down", local: true,
			plant: `ip link set v-pod1 down`,
			code:  finding.PortDown, object: "NetworkEndpoint default/pod1",
			remedy: `(ip link .*)`, follow: `$1`,
		},
		{
			name: "the endpoint's device is missing", local: true,
			plant: `edit endpoint-pod1 s/v-pod1/none/`,
			code:  finding.PortDeviceMissing, object: "NetworkEndpoint default/pod1",
			remedy: `name another device`, follow: `restore endpoint-pod1`,
		},
		{
			name: "endpoint on the node's own device", local: true,
			plant: `ip link add own up type veth; ip addr add 203.0.113.1/24 dev own; edit endpoint-pod1 s/v-pod1/own/`,
			code:  finding.PortDeviceRefused, object: "NetworkEndpoint default/pod1",
			remedy: `correct spec.interface`, follow: `restore endpoint-pod1`,
		},
		{
			name: "qdisc on a port", host: true,
			plant: `tc qdisc add dev v-pod1 root tbf rate 1mbit burst 10k limit 10k`,
			code:  finding.QdiscBypassed, object: "Device v-pod1",
			remedy: `run: (.*)`, follow: `$1`,
		},
	}
}

func faultsOverNativeSRv6() []plantedFault {
	return []plantedFault{
		{
			name:  "the uplink is too narrow",
			plant: `ip link set up0 mtu 1400`,
			code:  finding.MTUTooLarge, object: "Network red",
			remedy: `raise the MTU of the underlay to (\d+)`, follow: `underlay_mtu $1`,
		},
		{
			name:  "a pod's MTU is too large",
			plant: `pod_mtu 1500`,
			code:  finding.MTUTooLarge, object: "Network red",
			remedy: `set mtu: (\d+) in the Network and recreate its pods`, follow: `network_mtu $1; pod_mtu $1`,
		},
		{
			name:  "IPv6 does not fit",
			plant: `edit network-red /mtu/d; pod_mtu 1280; underlay_mtu 1333`,
			code:  finding.MTUTooLarge, object: "Network red",
			remedy: `^raise the MTU of the underlay to (\d+)`, follow: `underlay_mtu $1`,
		},
		{
			name:  "a router is too narrow",
			plant: `router ip link set r2 mtu 1400`,
			code:  finding.PathDropsLongPackets, object: "Node node2",
			remedy: `raise the MTU of the underlay to (\d+)`, follow: `underlay_mtu $1`,
		},
		{
			name:  "a narrow router stays",
			plant: `router ip link set r2 mtu 1400`,
			code:  finding.PathDropsLongPackets, object: "Node node2",
			remedy: `set mtu: (\d+) in the Network and recreate its pods`, follow: `network_mtu $1; pod_mtu $1`,
		},
		{
			name:  "blocked path",
			plant: `firewall ip6 daddr { $LOCATOR1, $LOCATOR2 } meta l4proto != ipv6-icmp drop`,
			code:  finding.PathFiltered, object: "Node node2",
			remedy: `allow IPv6 next header (\d+)`, follow: `firewall meta l4proto $1 accept`,
		},
		{
			name:  "the router has no route",
			plant: `router ip -6 route del $LOCATOR2`,
			code:  finding.PathUnrouted, object: "Node node2",
			remedy: `add one to (\S+)`, follow: `router ip -6 route add $1 via $ADDRESS2`,
		},
		{
			name:  "no route to the locator",
			plant: `ip -6 route add unreachable $LOCATOR2 metric 1`,
			code:  finding.NoRouteToNode, object: "Node node2",
			remedy: `route`, follow: `ip -6 route replace $LOCATOR2 via $ROUTER1 metric 1`,
		},
		{
			name:  "the route avoids the uplink",
			plant: `side_link; ip -6 route add $LOCATOR2 via fe80::2 dev side metric 1`,
			code:  finding.RouteAvoidsUplink, object: "Node node2",
			remedy: `route`, follow: `ip -6 route replace $LOCATOR2 via $ROUTER1 metric 1`,
		},
		{
			name:  "one of two next hops avoids the uplink",
			plant: `side_link; ip -6 route add $LOCATOR2 metric 1 nexthop via fe80::2 dev side nexthop via $ROUTER1`,
			code:  finding.RouteAvoidsUplink, object: "Node node2",
			remedy: `route`, follow: `ip -6 route del $LOCATOR2 via fe80::2 dev side metric 1`,
		},
		{
			name:  "silent next hop",
			plant: `ip -6 route add $LOCATOR2 via fe80::99 dev up0 metric 1`,
			code:  finding.UnderlayNextHopSilent, object: "Node node2",
			remedy: `next hop|route`, follow: `ip -6 route replace $LOCATOR2 via $ROUTER1 metric 1`,
		},
		{
			name:  "uplink down",
			plant: `ip -6 route save >$SAVED/routes; ip link set up0 down`,
			code:  finding.UplinkDown, object: "Device up0",
			remedy: `(ip link set dev up0 up)`,
			follow: `$1; ip addr replace $ADDRESS1/64 dev up0 nodad; ip -6 route restore <$SAVED/routes`,
		},
		{
			name:  "no carrier",
			plant: `router sysctl -w net.ipv6.conf.r1.keep_addr_on_down=1; router ip link set r1 down`,
			code:  finding.UplinkNoCarrier, object: "Device up0",
			remedy: `the port at its other end`,
			follow: `router ip link set r1 up; router ip -6 route replace $LOCATOR1 via $ADDRESS1 dev r1 onlink`,
		},
		{
			name:  "IPv6 off on the uplink",
			plant: `ip -6 route save >$SAVED/routes; sysctl -w net.ipv6.conf.up0.disable_ipv6=1`,
			code:  finding.UplinkUnsuitable, object: "Device up0",
			remedy: `(sysctl -w \S+=0)`,
			follow: `$1; ip addr replace $ADDRESS1/64 dev up0 nodad; ip -6 route restore <$SAVED/routes`,
		},
		{
			name: "foreign XDP program", early: true,
			hold: attachForeignProgram,
			code: finding.UplinkHasForeignProgram, object: "Device up0",
			remedy: `(ip link .* off)`, follow: `$1`,
		},
		{
			name:  "the host has an address in its locator",
			plant: `ip addr add ${LOCATOR1%/*}5 dev lo`,
			code:  finding.LocatorRefused, object: "SRv6Node node1",
			remedy: `choose a prefix that nothing else uses`, follow: `ip addr del ${LOCATOR1%/*}5/128 dev lo`,
		},
		{
			name: "the uplink's peer has no GRO", host: true,
			plant: `router ethtool -K r1 gro off`,
			code:  finding.RedirectsLost, object: "Device up0",
			remedy: `ethtool -K PEER (gro on)`, follow: `router ethtool -K r1 $1`,
		},
		{
			name: "foreign route in picot's table", host: true,
			plant: `ip -6 route add 2001:db8:77::/64 dev up0 proto bird table 28777`,
			code:  finding.RouteTableShared, object: "Node node1",
			remedy: `(ip -6 [^,]*)`, follow: `$1`,
		},
		{
			name: "a rule before the guard", host: true,
			plant: `ip -6 rule add pref 5 lookup 100`,
			code:  finding.RuleBeforeGuard, object: "Node node1",
			remedy: `the priority (\d+)`, follow: `ip -6 rule del pref 5; ip -6 rule add pref $1 lookup 100`,
		},
	}
}

// Each fault gives exactly one finding, which is the same in the status and in doctor. Following its remedy as
// printed clears it, and the pods then reach each other with packets of their full MTU.
func TestEachFaultGivesOneFindingThatItsRemedyClears(t *testing.T) {
	t.Parallel()
	testnet.RequireTool(t, "ip", "tc", "nft", "ethtool", "ping")
	for transport, faults := range map[model.Transport][]plantedFault{model.UDP: faultsOverUDP(), model.Native: faultsOverNativeSRv6()} {
		for _, x := range faults {
			t.Run(string(transport)+" "+x.name, func(t *testing.T) {
				t.Parallel()
				x.run(twoWellNodes(t, transport))
			})
		}
	}
}

func (x plantedFault) run(c *cluster) {
	t, node := c.t, c.Nodes()[0]
	script := c.faultScripts()
	if !x.early {
		c.start(1)
		testnet.Until(t, "the first probe is answered", func() bool { return c.status(node).Nodes[0].Answered > 0 })
	}
	script(x.plant)
	var release func() error
	if x.hold != nil {
		release = x.hold(c)
	}
	if x.early {
		c.must(errors.Join(c.Nodes()[1].Start(c.ctx), node.Start(c.ctx)))
	}
	if !x.local && !x.host {
		c.awaitProbes(node)
	}

	var found finding.List
	testnet.Eventually(t, time.Minute, "one finding "+string(x.code), func() error {
		inStatus := withoutTrustNote(c.status(node).Findings)
		if x.host && len(inStatus) > 0 || !x.host && !x.isAllOf(inStatus) {
			return fmt.Errorf("the status has %q", inStatus)
		}
		if found = c.doctor(node); !x.isAllOf(found) || !x.host && !slices.Equal(found, inStatus) {
			return fmt.Errorf("doctor has %q, and the status %q", found, inStatus)
		}
		return nil
	})
	t.Log(found[0])
	match := regexp.MustCompile(x.remedy).FindStringSubmatch(found[0].Remedy)
	if match == nil {
		t.Fatalf("the remedy does not match %q", x.remedy)
	}
	script(x.follow, match[1:]...)
	if release != nil {
		c.must(release())
	}
	c.well(node)
	size := strconv.Itoa(c.status(node).Ports[0].MTU - 28) // less the headers of IPv4 and ICMP
	testnet.Eventually(t, time.Minute, "the longest packet arrives", func() error {
		_, err := c.Pods()[0].Run(c.ctx, "ping", "-c1", "-W1", "-Mdo", "-s", size, c.Pods()[1].IP4().String())
		return err
	})
}

// isAllOf reports whether the list has the fault's finding and no other.
func (x plantedFault) isAllOf(list finding.List) bool {
	return len(list) == 1 && list[0].Code == x.code && list[0].Object.String() == x.object
}

// awaitProbes waits until the probes have had their chance to report a fault a second time: one more is answered,
// enough are lost, or none can be sent.
func (c *cluster) awaitProbes(n *lab.Node) {
	c.t.Helper()
	const enoughLost = 6
	var before status.Node
	if nodes := c.status(n).Nodes; len(nodes) > 0 {
		before = nodes[0]
	}
	testnet.Until(c.t, "the probes have a result", func() bool {
		s := c.status(n)
		return len(s.Findings.WithCode(finding.Starting)) == 0 && !slices.ContainsFunc(s.Nodes, func(now status.Node) bool {
			return len(now.NextHops) > 0 && now.Answered == before.Answered && now.Lost < before.Lost+enoughLost
		})
	})
}

// faultScripts saves the manifests, and returns a function that runs a script of a plantedFault on node1.
func (c *cluster) faultScripts() func(script string, args ...string) {
	saved := c.t.TempDir()
	c.must(os.CopyFS(saved, os.DirFS(c.Manifests())))
	variables := fmt.Sprintf("SAVED=%s MANIFESTS=%s ROUTER=%s", saved, c.Manifests(), c.UnderlayNetns())
	for i, n := range c.Nodes() {
		variables += fmt.Sprintf(" NODE%[1]d=%[2]s POD%[1]d=%[3]s ADDRESS%[1]d=%[4]s LOCATOR%[1]d=%[5]s ROUTER%[1]d='%[6]s'",
			i+1, n.Netns(), c.Pods()[i].Netns(), n.Addresses[0], n.Locator, n.Router)
	}
	return func(script string, args ...string) {
		c.t.Helper()
		args = append([]string{"-ec", variables + faultShell + script, "sh"}, args...)
		if out, err := c.Nodes()[0].Command(c.ctx, "sh", args...).CombinedOutput(); err != nil {
			c.t.Fatalf("%s: %v: %s", script, err, out)
		}
	}
}

func killSecondAgent(c *cluster) func() error {
	c.must(c.Nodes()[1].Kill())
	return func() error { return c.Nodes()[1].Start(c.ctx) }
}

func holdUDPPort(c *cluster) func() error {
	var socket net.Conn
	c.must(c.Nodes()[0].Do(func() (err error) {
		socket, err = net.ListenUDP("udp4", &net.UDPAddr{Port: model.DefaultUDPPort})
		return err
	}))
	c.t.Cleanup(func() { socket.Close() })
	return socket.Close
}

func attachForeignProgram(c *cluster) func() error {
	pass, err := ebpf.NewProgram(&ebpf.ProgramSpec{Type: ebpf.XDP, Instructions: asm.Instructions{asm.Mov.Imm(asm.R0, 2), asm.Return()}})
	c.must(err)
	defer pass.Close()
	c.must(c.Nodes()[0].Do(func() error {
		l, err := netlink.LinkByName(lab.UplinkDevice)
		if err != nil {
			return err
		}
		return netlink.LinkSetXdpFdWithFlags(l, pass.FD(), unix.XDP_FLAGS_SKB_MODE)
	}))
	return nil
}
