// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

const twoPortsPolicy = `apiVersion: k8s.cni.cncf.io/v1beta1
kind: MultiNetworkPolicy
metadata: {name: web, namespace: default, annotations: {k8s.v1.cni.cncf.io/policy-for: red}}
spec:
  podSelector: {}
  policyTypes: [Ingress]
  ingress:
  - ports: [{port: 443}]
  - ports: [{port: 5000, protocol: UDP}]
`

// udpBetween returns a flow from one pod to a port of another.
func (c *cluster) udpBetween(from, to *lab.Pod, address netip.AddrPort) *udpFlow {
	c.t.Helper()
	return c.udpBetweenHosts(from.Do, to.Do, address)
}

// udpBetweenHosts is udpBetween for any hosts, given the functions that run code in their network namespaces.
func (c *cluster) udpBetweenHosts(from, to func(func() error) error, address netip.AddrPort) *udpFlow {
	c.t.Helper()
	f := &udpFlow{}
	c.must(to(func() (err error) {
		f.to, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(address))
		return err
	}))
	c.t.Cleanup(func() { f.to.Close() })
	c.must(from(func() (err error) {
		f.from, err = net.DialUDP("udp", nil, f.to.LocalAddr().(*net.UDPAddr))
		return err
	}))
	c.t.Cleanup(func() { f.from.Close() })
	return f
}

// awaitDecided waits until the node of a pod has read n of its frames, and the only other node has decided all that it got.
func (c *cluster) awaitDecided(p *lab.Pod, n uint64, other *lab.Node) {
	c.t.Helper()
	testkit.Until(c.t, "both nodes decide the frames", func() bool {
		var sent, decided uint64
		own, far := c.status(p.Node), c.status(other)
		for _, port := range own.Ports {
			sent += port.Remote
		}
		for _, u := range far.AllUplinks() {
			decided += u.Local + u.Dropped
		}
		return portOf(c.t, own, p.Device).RX >= n && decided >= sent
	})
}

// wantNoIncompleteDatagram fails the test if a pod's kernel holds fragments, or has given up on a datagram.
func (c *cluster) wantNoIncompleteDatagram(p *lab.Pod) {
	c.t.Helper()
	waiting := regexp.MustCompile(`FRAG6?: inuse [1-9].*`)
	testkit.Eventually(c.t, "no datagram is incomplete", func() error {
		out, err := p.Command(c.ctx, "cat", "/proc/net/sockstat", "/proc/net/sockstat6").Output()
		if found := waiting.Find(out); found != nil {
			return fmt.Errorf("%s has %s", p.Name, found)
		}
		return err
	})
	out, err := p.Command(c.ctx, "nstat", "-as", "IpReasmFails", "Ip6ReasmFails").Output()
	c.must(err)
	if bytes.Contains(out, []byte("ReasmFails")) { // nstat leaves out the counters that are 0
		c.t.Errorf("%s could not reassemble some datagrams:\n%s", p.Name, out)
	}
}

// One pod sends more large datagrams than the receiver's 4 MiB for reassembly could hold, and picot drops most of them.
// The large datagrams of another pod must still arrive.
func TestDroppedDatagramsLeaveNoFragments(t *testing.T) {
	t.Parallel()
	testkit.RequireTool(t, "nstat")
	for name, x := range map[string]struct{ policy, sender, receiver string }{
		"policy":        {policy: twoPortsPolicy},
		"egress limit":  {sender: "requestedBandwidth: {egress: 1M}"},
		"ingress limit": {receiver: "requestedBandwidth: {ingress: 1M}"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, defaults, lab.Routed)
			if x.policy != "" {
				c.must(c.WriteManifest("policy", x.policy))
			}
			var pods []*lab.Pod
			nodes := []*lab.Node{c.node(lab.NodeOptions{Workers: 2}), c.node(lab.NodeOptions{Workers: 2})}
			for i, spec := range []string{x.sender, x.receiver, "", ""} {
				o := podOptions(nodes[i%2], i+1)
				o.Spec = spec
				p, err := c.AddPod(o)
				c.must(err)
				pods = append(pods, p)
			}
			c.start(2)
			sender, receiver := pods[0], pods[1]
			for _, to := range receiver.Addresses {
				other := c.udpBetween(pods[2], receiver, netip.AddrPortFrom(to, 5000))
				flood := c.udpBetween(sender, receiver, netip.AddrPortFrom(to, 9))
				for range 50 {
					before := portOf(t, c.status(sender.Node), sender.Device).RX
					for range 12 {
						c.must(flood.send(8000))
					}
					c.awaitDecided(sender, before+12*6, receiver.Node) // so that no ring is ever full
				}
				time.Sleep(time.Second) // the ingress limit earns the next datagrams in half of this time
				for range 20 {
					c.must(other.send(3000))
					c.must(other.receive())
				}
			}
			c.wantNoIncompleteDatagram(receiver)
		})
	}
}
