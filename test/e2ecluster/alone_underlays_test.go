// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/testnet"
)

// With the unedited install.yaml, networks work over the UDP transport on each underlay of test/lab/cluster. On one
// the test then changes the transport to native SRv6. Each underlay gets a new cluster. The shared cluster has the
// underlay dual-stack, TestQuickStartToRemoval has ipv4, and TestPodsLeaseFromTheLAN has bridge.
func TestUnderlays(t *testing.T) {
	for _, x := range []struct {
		name, underlay string
		foreignXDP     bool
		want           model.Transport
	}{
		{name: "routed-ipv4 with foreign XDP", underlay: "routed-ipv4", foreignXDP: true, want: model.UDP},
		{name: "routed-ipv6", underlay: "routed-ipv6", want: model.UDP},
		{name: "names", underlay: "names", want: model.Native},
	} {
		t.Run(x.name, func(t *testing.T) {
			c := startOn(t, x.underlay)
			if x.foreignXDP {
				for _, node := range nodes {
					testnet.ForeignXDP(t, c.namespaceOf(t, node), "eth0")
				}
			}
			before := c.uplinkPrograms(t)
			if x.foreignXDP && strings.Count(before, "prog/xdp") != len(nodes) {
				t.Fatalf("want a foreign XDP program on each node, got %q", before)
			}

			c.run(t, `kubectl apply -f deploy/data.yaml -f deploy/install.yaml
				kubectl -n picot-system wait --for=jsonpath='{.status.numberReady}'=2 daemonset/picot-agent --timeout=3m`)
			testkit.Eventually(t, "the default transport", func() error { return c.usesTransport(model.UDP) })
			if x.want != model.UDP {
				c.changeTransport(t, x.want)
			}
			c.carriesTraffic(t, x.want, before)
		})
	}
}

// carriesTraffic checks that pods on all nodes reach each other over a transport. programs is the result of
// uplinkPrograms before the installation.
func (c *cluster) carriesTraffic(t *testing.T, want model.Transport, programs string) {
	t.Helper()
	c.passesConnectivityTest(t)
	t.Log(c.run(t, "kubectl picot status --wait 1m; kubectl picot show nodes"))
	testkit.Must(t, c.usesTransport(want))

	// With the UDP transport, an agent must not change the XDP program of its uplink.
	if now := c.uplinkPrograms(t); want == model.UDP && now != programs {
		t.Errorf("the XDP programs of the uplinks changed from %q to %q", programs, now)
	}
}

// forgeFromAPod sends ESP packets with a guessed SPI from a pod of the primary network on node1. The receiving agent
// must drop each packet, even if the packet has node1's address as its source.
func (c *cluster) forgeFromAPod(t *testing.T) {
	t.Helper()
	c.run(t, `kubectl run forger --image=busybox:1.35 --overrides='{"spec": {"nodeName": "node1"}}' -- sleep 777
		kubectl wait --for=condition=Ready pod/forger --timeout=2m`)
	c.resolvesServices(t, "forger")
	dropped := func(node string) (n uint64) {
		s, err := c.agentStatus(node)
		testkit.Must(t, err)
		for _, u := range s.AllUplinks() {
			n += u.Drops[walk.ReasonUDPUnknownSession.String()]
		}
		return n
	}
	const masquerade = "iptables -t nat -A POSTROUTING -s 10.244.0.0/16 -o eth0 -j MASQUERADE"
	for _, x := range []struct{ name, prepare, node, address string }{
		{"to its own node", "true", "node1", "172.30.0.11"},
		{"to the other node", "true", "node2", "172.30.0.12"},
		{"masqueraded", masquerade, "node2", "172.30.0.12"},
	} {
		before := dropped(x.node)
		// The busybox of the pod cannot send UDP, so the node's bash sends in the pod's network namespace.
		c.on(t, "node1", fmt.Sprintf(`%s; nsenter -n -t $(pgrep -f "^sleep 777") bash -c "printf \"SPI?\\x00\\x00\\x00\\x01\\x00\\x00%%080d\" 0 >/dev/udp/%s/%d"`,
			x.prepare, x.address, model.DefaultUDPPort))
		testkit.Eventually(t, "the agent to drop the packet "+x.name, func() error {
			if n := dropped(x.node) - before; n != 1 {
				return fmt.Errorf("%s counted %d packets of an unknown session, want 1", x.node, n)
			}
			return nil
		})
	}
	c.on(t, "node1", `iptables -t nat -nvL POSTROUTING | grep "^ *1 .*MASQUERADE"`)
}

// uplinkPrograms returns the IDs of the XDP programs on each node's eth0.
func (c *cluster) uplinkPrograms(t *testing.T) (all string) {
	t.Helper()
	for _, node := range nodes {
		all += c.on(t, node, `ip link show eth0 2>&1 | grep -o "prog/xdp.* id [0-9]*" || true`)
	}
	return all
}

// agentStatus returns the status of a node's agent.
func (c *cluster) agentStatus(node string) (s status.Status, err error) {
	out, err := c.command("test/lab/cluster/cluster exec " + node + " " + c.files + "/picot/picot show status -o json").Output()
	if len(out) == 0 {
		return s, fmt.Errorf("the agent on %s printed no status: %w", node, err)
	}
	return s, json.Unmarshal(out, &s)
}

// usesTransport returns an error unless each agent reaches the other node over this transport.
func (c *cluster) usesTransport(want model.Transport) error {
	for _, node := range nodes {
		s, err := c.agentStatus(node)
		if err != nil {
			return err
		}
		if len(s.ReachedNodes()) != 1 || s.Transport != string(want) {
			return fmt.Errorf("%s does not reach the other node over %s: %+v", node, want, s.Nodes)
		}
	}
	return nil
}
