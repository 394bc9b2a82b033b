// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/containernetworking/plugins/pkg/ns"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/testkit"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/test/lab/testnet"
)

// services is an nftables ruleset that translates Service addresses as kube-proxy does.
const services = `table inet proxy { chain services { type nat hook prerouting priority dstnat;
	ip daddr 10.96.0.9 dnat ip to 10.88.0.2; ip6 daddr fd96::9 dnat ip6 to fd88::2; }; }`

// podBehindNode returns three network namespaces: a pod with eth0 and net1, a client that reaches the pod through its
// node, and the other end of net1.
func podBehindNode(t *testing.T) (pod, client, network *testnet.NS) {
	testkit.RequireRoot(t)
	testkit.RequireTool(t, "nft", "ethtool")
	node := testnet.New(t, "node")
	pod = testnet.New(t, "pod")
	client = testnet.New(t, "client")
	network = testnet.New(t, "network")
	testnet.Veth(t, testnet.End{NS: pod, Name: "eth0", Addrs: []string{"10.88.0.2/24", "fd88::2/64"}},
		testnet.End{NS: node, Name: "pod", Addrs: []string{"10.88.0.1/24", "fd88::1/64"}})
	testnet.Veth(t, testnet.End{NS: client, Name: "eth0", Addrs: []string{"192.0.2.2/24", "2001:db8::2/64"}},
		testnet.End{NS: node, Name: "uplink", Addrs: []string{"192.0.2.1/24", "2001:db8::1/64"}})
	testnet.Veth(t, testnet.End{NS: pod, Name: "net1", MTU: 3000},
		testnet.End{NS: network, Name: "port", MTU: 3000, Addrs: []string{"10.0.0.1/24", "fd00::1/64"}})
	client.IP(t, "route add default via 192.0.2.1")
	client.IP(t, "route add default via 2001:db8::1")
	node.Sysctl(t, "net.ipv4.ip_forward", "1")
	node.Sysctl(t, "net.ipv6.conf.all.forwarding", "1")
	node.Exec(t, "nft", services)
	pod.Sysctl(t, "net.ipv4.conf.all.rp_filter", "1")
	// Turn checksum offload off, so that the receivers verify the checksums.
	pod.Exec(t, "ethtool", "-K", "eth0", "tx", "off")
	return pod, client, network
}

// A pod sends each reply through the interface on which the request arrived, even if the pod's route to the client uses
// the other interface.
func TestRepliesLeaveByTheInterfaceOfTheRequest(t *testing.T) {
	wide := []cniapi.Route{{Dst: netip.MustParsePrefix("192.0.0.0/8")}, {Dst: netip.MustParsePrefix("2001::/16")}}
	for name, a := range map[string]cniapi.Attachment{
		"default-route":           {DefaultRoute: true},
		"routes":                  {Routes: wide},
		"default-route of Multus": {DefaultRoute: true, MultusDefaultRoute: true},
	} {
		t.Run(name, func(t *testing.T) {
			pod, client, network := podBehindNode(t)
			a.Interface = "net1"
			a.Dormant = true
			a.Addresses = []netip.Prefix{netip.MustParsePrefix("10.0.0.5/24"), netip.MustParsePrefix("fd00::5/64")}
			a.Gateways = []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("fd00::1")}
			if !a.MultusDefaultRoute {
				pod.IP(t, "route add default via 10.88.0.1")
				pod.IP(t, "route add default via fd88::1")
			}
			netns, err := ns.GetNS(pod.Path())
			testkit.Must(t, err)
			defer netns.Close()
			s := &setup{call: new(call), netns: netns, attachments: []cniapi.Attachment{a}}
			testkit.Must(t, s.restoreDefaultRoutes(), s.configure(netns, &a, s.routes(&a)))
			if a.MultusDefaultRoute {
				pod.IP(t, "-4 route del default dev net1")
				pod.IP(t, "-6 route del default dev net1")
			}

			server := serveEcho(t, pod)
			for to, from := range map[string]*testnet.NS{
				"10.96.0.9": client, "[fd96::9]": client, "10.88.0.2": client, "[fd88::2]": client, "10.0.0.5": network, "[fd00::5]": network,
			} {
				// The first size fits the MTUs of both interfaces, the second fits only one MTU, and the third fits
				// neither.
				for _, size := range []int{11, 2000, 5000} {
					if err := echo(from, "udp", to+":53", size); err != nil {
						t.Fatalf("a request of %d bytes to %s got no answer: %v", size, to, err)
					}
				}
				for _, protocol := range []string{"udp", "tcp"} {
					if err := echo(from, protocol, to+":54", 1); !errors.Is(err, unix.ECONNREFUSED) {
						t.Errorf("closed %s port of %s: %v", protocol, to, err)
					}
				}
			}

			// The pod's packets to another port of the client are not replies, so they must follow picot's route.
			network.Addr(t, "port", "192.0.2.2/32")
			other := listenUDP(t, network)
			_, err = server.WriteToUDPAddrPort([]byte("new"), netip.MustParseAddrPort("192.0.2.2:53"))
			testkit.Must(t, err, other.SetDeadline(time.Now().Add(testkit.Patience)))
			_, err = other.Read(make([]byte, 3))
			testkit.Must(t, err)

			pod.IP(t, "link del net1")
			testkit.Must(t, deleteTables(pod.Path()))
			if left := pod.Exec(t, "nft", "list", "tables"); strings.Contains(left, "picot") {
				t.Errorf("after DEL the pod has %s", left)
			}
		})
	}
}

func listenUDP(t *testing.T, in *testnet.NS) (c *net.UDPConn) {
	testkit.Must(t, in.Do(func() (err error) {
		c, err = net.ListenUDP("udp", &net.UDPAddr{Port: 53})
		return err
	}))
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func serveEcho(t *testing.T, in *testnet.NS) *net.UDPConn {
	c := listenUDP(t, in)
	go func() {
		for buffer := make([]byte, 1<<16); ; {
			n, from, err := c.ReadFrom(buffer)
			if err != nil {
				return
			}
			_, _ = c.WriteTo(buffer[:n], from)
		}
	}()
	return c
}

// echo sends one request and waits for the answer. It uses a connected socket, which accepts an answer only from the
// address to which the request was sent.
func echo(from *testnet.NS, protocol, to string, size int) error {
	return from.Do(func() error {
		c, err := net.DialTimeout(protocol, to, testkit.Patience)
		if err != nil {
			return err
		}
		defer c.Close()
		_, err = c.Write(make([]byte, size))
		err = errors.Join(err, c.SetDeadline(time.Now().Add(testkit.Patience)))
		if err != nil {
			return err
		}
		n, err := c.Read(make([]byte, size))
		if err == nil && n != size {
			err = fmt.Errorf("the answer has %d bytes", n)
		}
		return err
	})
}
