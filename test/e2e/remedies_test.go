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

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// plantedFault describes a fault that the test creates in a cluster from twoWellNodes. It also holds the finding that
// node1 must report for the fault, and the commands that repair the fault.
type plantedFault struct {
	name  string
	early bool // the fault exists before the agents start
	local bool // the fault cannot affect the probes between the nodes, so the test does not wait for them
	host  bool // the fault is in the host's configuration, so only "picot doctor" reports it

	plant string // a shell script that creates the fault; it runs on node1 and can call faultShell's functions
	// hold creates a fault that a script cannot create. It returns a function that repairs the fault, or nil.
	hold func(*cluster) func() error

	code   finding.Code
	object string
	remedy string // a regular expression that the printed remedy must match
	follow string // a shell script that applies the remedy; its arguments are the groups captured from the remedy
}

// faultShell defines the shell functions that the scripts of a plantedFault can call.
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

// Each fault causes exactly one finding, which is the same in the agent's status and in "picot doctor". Applying the
// printed remedy clears the finding, and the pods then reach each other with packets of their full MTU.
func TestEachFaultGivesOneFindingThatItsRemedyClears(t *testing.T) {
	requireAFXDP(t)
	t.Parallel()
	testkit.RequireTool(t, "ip", "tc", "nft", "ethtool", "ping")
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
		testkit.Until(t, "the first probe is answered", func() bool { return c.status(node).Nodes[0].Answered > 0 })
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
	testkit.Eventually(t, "one finding "+string(x.code), func() error {
		inStatus := withoutTrustNote(c.status(node).Findings)
		if (x.host && len(inStatus) > 0) || (!x.host && !x.isAllOf(inStatus)) {
			return fmt.Errorf("the status has %q", inStatus)
		}
		found = c.doctor(node)
		if !x.isAllOf(found) || (!x.host && !slices.Equal(found, inStatus)) {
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
	size := strconv.Itoa(c.status(node).Ports[0].MTU - 28) // the IPv4 and ICMP headers take 28 bytes
	testkit.Eventually(t, "the longest packet arrives", func() error {
		_, err := c.Pods()[0].Run(c.ctx, "ping", "-c1", "-W1", "-Mdo", "-s", size, c.Pods()[1].IP4().String())
		return err
	})
}

// isAllOf reports whether the list has the fault's finding and no other.
func (x plantedFault) isAllOf(list finding.List) bool {
	return len(list) == 1 && list[0].Code == x.code && list[0].Object.String() == x.object
}

// awaitProbes waits until one more probe to the other node is answered, several probes are lost, or no probe can be
// sent. If the probes caused a second finding for the same fault, that finding would exist by then.
func (c *cluster) awaitProbes(n *lab.Node) {
	c.t.Helper()
	const enoughLost = 6
	var before status.Node
	if nodes := c.status(n).Nodes; len(nodes) > 0 {
		before = nodes[0]
	}
	testkit.Until(c.t, "the probes have a result", func() bool {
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
	variables := fmt.Sprintf("SAVED=%s MANIFESTS=%s ROUTER=%s PICOT=%s STATE=%s", saved, c.Manifests(), c.UnderlayNetns(), picot, c.StateDir())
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
