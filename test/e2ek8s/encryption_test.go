// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"

	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

const (
	secretText = "a pod's secret"
	forgedText = "a forged frame"
)

// tappedCluster has two nodes on one link, each with a pod in the Network red. An attacker on the link reads all
// packets, and sends forged packets.
type tappedCluster struct {
	*kubelab.Cluster
	ends     [2]*tappedNode
	markers  int          // the number of SRv6Nodes that catchUp has created
	readable atomic.Int64 // packets on the link that contain secretText
	entered  atomic.Int64 // frames with forgedText that a pod has received
}

// tappedNode is one node of a tappedCluster.
type tappedNode struct {
	*lab.Node
	pod           *lab.Pod
	inPod, onLink *wire
	uplinkMAC     net.HardwareAddr
	locator       netip.Prefix // the node's locator, as its agent last reported it
	secrets       atomic.Int64 // frames with secretText that the pod has received
	passed        atomic.Int64 // packets with forgedText that reached the node's network stack through the uplink
}

// countText adds 1 to a counter if a frame contains a text.
func countText(counter *atomic.Int64, frame []byte, text string) {
	if bytes.Contains(frame, []byte(text)) {
		counter.Add(1)
	}
}

// newTappedCluster returns a cluster in which the controller writes the SRv6Nodes. The nodes share a link, so native
// SRv6 would work without a route. Only the transport setting prevents the agents from using native SRv6.
func newTappedCluster(t *testing.T, transport model.Transport) *tappedCluster {
	underlay := lab.Options{Transport: transport, Underlay: lab.Shared, Discover: true}
	c := &tappedCluster{Cluster: kubelab.NewOn(t, underlay, apitest.Options{})}
	c.AddOpenRed() // the test frames are not IP
	for i, n := range c.Nodes() {
		c.Register(n)
		end := &tappedNode{Node: n, pod: c.NewPod(n, string(rune('a'+i)))}
		testkit.Must(t, n.Do(func() error {
			uplink, err := net.InterfaceByName(lab.UplinkDevice)
			if err == nil {
				end.uplinkMAC = uplink.HardwareAddr
			}
			return err
		}))
		end.inPod = newWire(c.Cluster, end.pod)
		end.inPod.onFrame(func(frame []byte) {
			countText(&c.entered, frame, forgedText)
			countText(&end.secrets, frame, secretText)
		})
		end.onLink = newWireAt(c.Cluster, c.Underlay().Do, n.RouterIf)
		end.onLink.onFrame(func(frame []byte) { countText(&c.readable, frame, secretText) })
		newWireAt(c.Cluster, n.Do, lab.UplinkDevice).onFrame(func(frame []byte) { countText(&end.passed, frame, forgedText) })
		c.ends[i] = end
	}
	c.StartAgents(1)
	c.wantSecretsDelivered()
	return c
}

// frame returns a frame with a text from one node's pod to the other's.
func (c *tappedCluster) frame(from, to *tappedNode, text string) []byte {
	return slices.Concat(kubelab.ParsedMAC(to.pod.MAC), kubelab.ParsedMAC(from.pod.MAC), []byte{0x88, 0xb5}, []byte(text), make([]byte, 46))
}

// wantSecretsDelivered waits until each pod has received a new frame from the other.
func (c *tappedCluster) wantSecretsDelivered() {
	c.T.Helper()
	for i, from := range c.ends {
		to := c.ends[1-i]
		before := to.secrets.Load()
		testkit.Until(c.T, "a frame to reach the pod on "+to.Name, func() bool {
			from.inPod.send(c.frame(from, to, secretText))
			return to.secrets.Load() > before
		})
	}
}

// catchUp waits until the agents have seen all earlier writes to SRv6Nodes. It creates one more SRv6Node and waits
// until the agents know this new object. That is enough, because a watch delivers writes in order.
func (c *tappedCluster) catchUp(agents ...*lab.Node) {
	c.T.Helper()
	c.markers++
	name := fmt.Sprint("marker", c.markers)
	c.Server.Apply(c.T, fmt.Sprintf(`{apiVersion: picot.dev/v1alpha1, kind: SRv6Node, metadata: {name: %s}, spec: {locator: "2001:db8:77:%x::/64"}}`, name, c.markers))
	for _, n := range agents {
		_, err := n.WaitStatus(testkit.Context(c.T), func(s status.Status) error {
			if !slices.ContainsFunc(s.Nodes, func(peer status.Node) bool { return peer.Node == name }) {
				return fmt.Errorf("it does not know %s: %+v", name, s.Nodes)
			}
			return nil
		})
		testkit.Must(c.T, err)
	}
}

// received returns how many frames a node's agent has received from the node's pod. received also updates n.locator.
func (c *tappedCluster) received(n *tappedNode) (frames uint64) {
	s, err := n.Status(testkit.Context(c.T))
	testkit.Must(c.T, err)
	if locator, err := netip.ParsePrefix(s.Locator); err == nil {
		n.locator = locator
	}
	for _, p := range s.Ports {
		frames += p.RX
	}
	return frames
}

// attack makes both pods send secretText, and sends forged packets to both nodes: plain SRv6, and SRv6 inside UDP. It
// returns when the nodes have received all these frames and packets.
func (c *tappedCluster) attack() {
	c.T.Helper()
	const secrets = 10
	for i, from := range c.ends {
		before := c.received(from)
		testkit.Until(c.T, from.Name+" to take the frames of its pod", func() bool {
			from.inPod.send(c.frame(from, c.ends[1-i], secretText))
			return c.received(from) >= before+secrets
		})
	}
	for i, from := range c.ends {
		to := c.ends[1-i]
		locator, err := srv6.LocatorFrom(to.locator)
		testkit.Must(c.T, err)
		const red = 100
		sid := srv6.NewSID(locator, srv6.DefaultFunction, red, 0).Addr()
		native := ipv6Packet(from.locator.Addr().Next(), sid, packet.ProtoEthernet, c.frame(from, to, forgedText))
		forged := [][]byte{native, udpPacket(from.Address, to.Address, native), udpPacket(from.Address, to.Address, c.frame(from, to, forgedText))}
		want := to.passed.Load() + int64(len(forged))
		for _, p := range forged {
			to.onLink.send(slices.Concat(to.uplinkMAC, from.uplinkMAC, []byte{0x86, 0xdd}, p))
		}
		testkit.Until(c.T, to.Name+" to receive the forged packets", func() bool { return to.passed.Load() >= want || c.entered.Load() > 0 })
	}
}

// wantNothingReadable fails and stops the test if the attacker has read a secret, or if a forged frame has reached a
// pod.
func (c *tappedCluster) wantNothingReadable(after string) {
	c.T.Helper()
	if c.readable.Load() > 0 || c.entered.Load() > 0 {
		c.T.Fatalf("after %s: %d packets on the link were readable, and %d forged frames reached a pod", after, c.readable.Load(), c.entered.Load())
	}
}

// The simulated attacker can read and forge frames with native SRv6. This shows that the next test, which runs the same
// attack against encrypted UDP, can fail.
func TestAttackerOnTheLinkReadsAndForgesNativeSRv6(t *testing.T) {
	t.Parallel()
	c := newTappedCluster(t, model.Native)
	c.attack()
	testkit.Until(t, "a readable packet and a forged frame", func() bool { return c.readable.Load() > 0 && c.entered.Load() > 0 })
}

// Only the agents' setting chooses the transport. With writes to Nodes and SRv6Nodes, an administrator can break the
// path between two nodes, but cannot make the nodes send or accept a frame without encryption. The test applies each
// write on top of the earlier writes. Some writes set fields that do not exist.
func TestNoWriteToANodeEndsTheEncryption(t *testing.T) {
	t.Parallel()
	c := newTappedCluster(t, model.UDP)
	check := func(after string, agents ...*lab.Node) {
		t.Helper()
		c.catchUp(agents...)
		c.attack()
		c.wantNothingReadable(after)
	}
	annotate := func(n *lab.Node, name string, value any) {
		c.Server.Patch(t, "/api/v1/nodes/"+n.Name, fmt.Sprintf(`{"metadata": {"annotations": {"picot.dev/%s": "%s"}}}`, name, value))
	}

	// Wait until the controller has copied the annotation "next-hop" to the SRv6Node. By then the controller has also
	// seen the annotation "transport".
	for _, n := range c.Nodes() {
		annotate(n, "transport", model.Native)
		annotate(n, "next-hop", n.Address)
		testkit.Until(t, "the controller to follow the annotations of "+n.Name, func() bool {
			var o struct{ Spec struct{ NextHop string } }
			c.Read(kubelab.NodesPath+n.Name, &o)
			return o.Spec.NextHop == n.Address.String()
		})
	}
	check("the annotations", c.Nodes()...)
	c.wantSecretsDelivered()

	// Each patch also removes the SRv6Node's labels, so that the controller no longer restores the spec.
	for _, spec := range []func(n *lab.Node) string{
		func(*lab.Node) string { return fmt.Sprintf(`"uplink": %q`, lab.UplinkDevice) },
		func(n *lab.Node) string { return fmt.Sprintf(`"locator": %q`, n.Locator) },
		func(n *lab.Node) string { return fmt.Sprintf(`"via": [%q]`, n.Address) },
		func(*lab.Node) string { return `"via": null, "addresses": null` },
	} {
		for _, n := range c.Nodes() {
			c.Server.Patch(t, kubelab.NodesPath+n.Name, `{"metadata": {"labels": null}, "spec": {`+spec(n)+`}}`)
		}
		check("the spec {"+spec(c.N1)+"}", c.Nodes()...)
	}

	// Cut the agent of node2 off from the API server. Otherwise the agent would restore the status of its SRv6Node at
	// once.
	c.Proxies[2].Cut()
	otherKey := base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{7}, 32))
	for _, receives := range []string{
		`{"publicKey": "` + otherKey + `"}`,
		`{"publicKey": null}`,
		`{"transport": "Native"}`,
		`{"addresses": null, "udpPort": null}`,
		`null`,
	} {
		for _, n := range c.Nodes() {
			c.Server.Patch(t, kubelab.NodesPath+n.Name+"/status", `{"status": {"receives": `+receives+`}}`)
		}
		check("the status "+receives, c.N1)
	}
	c.Proxies[2].Restore()

	for _, n := range c.Nodes() {
		c.Server.Delete(t, kubelab.NodesPath+n.Name)
	}
	c.attack()
	check("the controller has recreated the SRv6Nodes", c.Nodes()...)
	// When these new frames arrive, the agents have also processed all earlier packets.
	c.wantSecretsDelivered()
	c.wantNothingReadable("all writes")
}
