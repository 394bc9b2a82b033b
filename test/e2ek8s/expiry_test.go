// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// The agents recover from expired watches without interrupting traffic. While the agents are disconnected from the API
// server, objects change and the server compacts its history. The server therefore rejects the agents' watches with
// status 410. The agents then apply the missed changes, and write only the objects that these changes require.
func TestWatchExpired(t *testing.T) {
	t.Parallel()
	c := kubelab.NewWith(t, apitest.Options{}, "--log-level", "debug")
	// Create the Node node3. Without it, a controller replica would delete the bindings that the test creates for
	// node3.
	c.Server.Apply(t, "apiVersion: v1\nkind: Node\nmetadata: {name: node3}\n")
	pods := fourReadyPods(c)
	a := pods[0]
	for _, to := range pods[1:] {
		c.Reaches(a, to)
	}
	// The test will delete these bindings of node3 while the agents are disconnected.
	plant(c, v1alpha1.SourceLearned, "node3", remoteMAC, remoteIPs...)
	for _, n := range c.Nodes() {
		c.Eventually(n.Name+" to know the learned host", func() error { return knows(c, n, remoteMAC, true) })
	}
	floods := startFloods(c, a, pods[1], pods[2])
	written := len(apiWrites(c))

	for _, n := range c.Nodes() {
		interruptWatches(c, n)
	}
	c.Proxies.Cut()
	testkit.Must(t, uproot(c, remoteMAC, remoteIPs...))
	endpoints := client.Resource{Name: v1alpha1.ResourceNetworkEndpoints, Namespace: lab.EndpointNamespace}
	testkit.Must(t, c.API.Delete(testkit.Context(t), endpoints, pods[3].Name, "", ""))
	testkit.Must(t, c.API.Create(testkit.Context(t), endpoints, &v1alpha1.NetworkEndpoint{
		APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindNetworkEndpoint,
		Name: "e",
		Spec: v1alpha1.NetworkEndpointSpec{Network: "red", NodeName: "node2", MAC: "02:00:00:00:00:0e",
			Addresses: []v1alpha1.IPAddress{"10.0.0.14", "fd00:10::e"}, Interface: "x-e"},
	}))
	c.Server.Kill(t)
	c.Server.Restart(t)
	c.Server.Compact(t)
	for _, n := range c.Nodes() {
		s, err := n.Status(testkit.Context(t))
		testkit.Must(t, err)
		// On a busy machine the restart can take longer than source.WatchFailureTimeout, and the agent is then rightly
		// unready. The tests of package source check that limit in simulated time.
		unready := s.Findings.Only(finding.Unready)
		if len(unready) > len(unready.WithCode(finding.APIUnreachable)) || len(s.Ports) != 2 {
			t.Errorf("while its watches are broken, %s has %d ports, want 2; it is unready because of %q", n.Name, len(s.Ports), unready)
		}
		testkit.Must(t, knows(c, n, remoteMAC, true))
	}
	c.Proxies.Restore()
	for _, n := range c.Nodes() {
		testkit.Must(t, n.Reach())
	}

	c.WantGone("d")
	wantImplied(c)
	c.Eventually("node1 to know e", func() error { return knows(c, c.N1, "02:00:00:00:00:0e", true) })
	for _, n := range c.Nodes() {
		for _, mac := range []string{pods[3].MAC, remoteMAC} {
			c.Eventually(n.Name+" to forget "+mac, func() error { return knows(c, n, mac, false) })
		}
		testkit.Until(t, "a watch of "+n.Name+" to be refused with 410", func() bool { return strings.Contains(n.Log(), "too old resource version") })
	}
	for _, f := range floods {
		f.end(t)
	}
	wantWritesSince(c, written, "the time after the disconnection", map[string]int{
		"patch networkendpoints": 2, "patch networkendpoints/status": 1, "create fdbentries": 1, "create neighbors": 2,
		"delete fdbentries": 1, "delete neighbors": 2,
	})
}

// interruptWatches cuts a node off from the API server in such a way that the node's agent will resume a watch later.
//
// client-go resumes a watch only if its next connection is refused. After any other error, client-go lists all objects
// again. That sometimes happens on a busy machine, and interruptWatches then lets the agent reconnect and tries again.
func interruptWatches(c *kubelab.Cluster, n *lab.Node) {
	c.T.Helper()
	way := c.Proxies[1+slices.Index(c.Nodes(), n)]
	c.Eventually(n.Name+" to retry its watch without listing again", func() error {
		before := len(n.Log())
		testkit.Must(c.T, n.Refuse())
		way.Cut()
		for range 50 {
			if strings.Contains(n.Log()[before:], `"Watch failed - backing off" reflector=networkendpoints`) {
				return nil
			}
			time.Sleep(100 * time.Millisecond)
		}
		c.T.Logf("%s lists again instead of resuming its watch", n.Name)
		before = len(n.Log())
		way.Restore()
		testkit.Must(c.T, n.Reach())
		for range 300 {
			if strings.Contains(n.Log()[before:], `"Caches populated" type=*v1alpha1.NetworkEndpoint reflector=networkendpoints`) {
				break
			}
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(2 * time.Second) // client-go also lists again if a watch ends in its first second
		return kubelab.ErrMissing
	})
}

// knows checks a node's tables for a MAC. If want is true, the tables must contain the MAC, its IPv4 address and its
// IPv6 address. If want is false, they must contain none of the three.
func knows(c *kubelab.Cluster, n *lab.Node, mac string, want bool) error {
	got, err := c.Tables(n)
	if err != nil {
		return err
	}
	var fdb, v4, v6 bool
	for _, f := range got.FDB {
		fdb = fdb || f.MAC == mac
	}
	for _, n := range got.Neighbors {
		a := netip.MustParseAddr(n.IP)
		v4 = v4 || (n.MAC == mac && a.Is4())
		v6 = v6 || (n.MAC == mac && a.Is6() && !a.IsLinkLocalUnicast())
	}
	switch {
	case !want && (fdb || v4 || v6):
		return fmt.Errorf("%w: MAC %t, v4 %t, v6 %t", kubelab.ErrStillExists, fdb, v4, v6)
	case want && !(fdb && v4 && v6):
		return fmt.Errorf("%w: MAC %t, v4 %t, v6 %t", kubelab.ErrMissing, fdb, v4, v6)
	}
	return nil
}
