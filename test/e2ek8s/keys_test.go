// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"testing"

	"picot.dev/picot/agent/lifecycle/checkpoint"
	"picot.dev/picot/agent/node/keys"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// wantKeyInCheckpoint waits until the checkpoint (the agent's saved state) of node n has the other node's current
// public key, and the FDBEntries and Neighbors of two pods. The test fails if the checkpoint contains the private key
// of n.
func wantKeyInCheckpoint(c *kubelab.Cluster, n, of *lab.Node) {
	c.T.Helper()
	id, err := keys.LoadIdentity(keys.Path(c.StateDir(), of.Name))
	testkit.Must(c.T, err)
	c.Eventually("the checkpoint of "+n.Name, func() error {
		s, _, err := checkpoint.New(n.RunDir(), n.Name).Load()
		if other := s.Nodes[of.Name]; err == nil && (other.Key() != id.Public || len(s.FDB) < 2 || len(s.Neighbors) < 4) {
			err = fmt.Errorf("%+v", s)
		}
		return err
	})
	text, err := os.ReadFile(keys.Path(c.StateDir(), n.Name))
	private, undecoded := base64.StdEncoding.DecodeString(string(text))
	file, unread := os.ReadFile(checkpoint.Path(n.RunDir()))
	testkit.Must(c.T, err, undecoded, unread)
	// The checkpoint's gob encoding puts 0xff before each array byte above 127, so compare without any 0xff bytes.
	strip := func(b []byte) []byte { return bytes.ReplaceAll(b, []byte{0xff}, nil) }
	file = strip(file)
	if !bytes.Contains(file, strip(id.Public[:])) || bytes.Contains(file, strip(private)) {
		c.T.Errorf("the checkpoint of %s lacks a public key, or has the private key", n.Name)
	}
}

// This test checks three cases with the encrypted UDP transport. A reinstalled node rejoins with a new key. A killed
// agent restarts without the API server. The packets of a deleted node are rejected.
func TestKeysThroughANodesLife(t *testing.T) {
	t.Parallel()
	c := kubelab.NewOn(t, lab.Options{Transport: model.UDP, Families: lab.IPv4, Discover: true}, apitest.Options{})
	c.Register(c.N1)
	c.Register(c.N2)
	c.AddRed()
	a, b := c.NewPod(c.N1, "a"), c.NewPod(c.N2, "b")
	c.StartAgents(1)
	c.Reaches(a, b)
	restart := func(n *lab.Node, without ...string) {
		t.Helper()
		testkit.Must(t, n.Kill())
		for _, file := range without {
			testkit.Must(t, os.Remove(file))
		}
		testkit.Must(t, n.Start(testkit.Context(t)))
	}

	t.Log("node2 is reinstalled")
	wantKeyInCheckpoint(c, c.N2, c.N1)
	restart(c.N2, keys.Path(c.StateDir(), c.N2.Name), checkpoint.Path(c.N2.RunDir()))
	c.Reaches(a, b)
	wantKeyInCheckpoint(c, c.N1, c.N2)
	wantKeyInCheckpoint(c, c.N2, c.N1)

	t.Log("the agents are killed while the API server is down")
	c.Server.Kill(t)
	for _, n := range c.Nodes() {
		restart(n)
		c.Reaches(a, b)
	}
	// Cut node2 off from the API server, so that node2 keeps sending after its deletion, as a compromised node would.
	c.Proxies[2].Cut()
	c.Server.Restart(t)
	testkit.Must(t, c.N1.WaitReady(testkit.Context(t), 1))
	c.Reaches(b, a)

	t.Log("node2 is deleted")
	c.Server.Delete(t, "/api/v1/nodes/node2")
	before, err := c.N1.WaitStatus(testkit.Context(t), func(s status.Status) error {
		if len(s.Nodes) > 0 || s.UDP == nil || s.UDP.Ended("udp_unknown_session") == 0 {
			return fmt.Errorf("nodes %+v, UDP %+v", s.Nodes, s.UDP)
		}
		return nil
	})
	testkit.Must(t, err)
	wantRefused := func(reason string) {
		t.Helper()
		_, err := c.N1.WaitStatus(testkit.Context(t), func(s status.Status) error {
			if _, err := b.Run(t.Context(), "ping", "-c5", "-i0.01", "-W0.1", a.IP4().String()); err == nil || s.UDP.Local != before.UDP.Local {
				t.Fatalf("node1 accepts frames of the deleted node: %+v", s.UDP)
			}
			if s.UDP.Ended(reason) < before.UDP.Ended(reason)+5 {
				return errors.New("too few packets are counted as " + reason)
			}
			return nil
		})
		testkit.Must(t, err)
	}
	wantRefused("udp_unknown_session")
	restart(c.N2)
	wantRefused("udp_unknown_key")
}
