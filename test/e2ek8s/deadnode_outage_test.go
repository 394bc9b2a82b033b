// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// powerOff kills a node's controller and agent, so that neither can send a last request to the API server.
func powerOff(c *kubelab.Cluster, n *lab.Node) {
	c.T.Helper()
	if slices.Contains(c.Controllers(), n) {
		testkit.Must(c.T, n.Controller.Kill())
	}
	testkit.Must(c.T, n.Kill())
}

// A node dies together with the API server that the other nodes use. A virtual address of that
// node must still fail over. client-go's health check is off in these tests, so picot's own check must replace the dead
// connections. TestSilentConnectionIsReplaced checks the exact timing.
func TestNodeDiesWithTheAPIServerOfTheOthers(t *testing.T) {
	t.Parallel()
	l := newEdgeLab(t)
	dying, survivor := l.N1, l.N2
	virtual := netip.MustParseAddr("10.0.0.100")
	master, backup := l.NewPod(dying, "b"), l.NewPod(survivor, "c")
	for _, p := range []*lab.Pod{master, backup} {
		l.Cluster.Server.Patch(t, endpointsPath+p.Name, `{"spec": {"virtualAddresses": ["10.0.0.100"]}}`)
		l.WantReady(p)
	}
	becomeMaster := func(p *lab.Pod) {
		t.Helper()
		l.Sh(p, "ip address add 10.0.0.100/24 dev "+lab.PodDevice)
		h := hostOf(t, p)
		h.V4 = virtual
		defer newWire(l.Cluster, p).repeat(time.Second, h.GARP(t))()
		l.Eventually("the virtual address to be at "+p.Name, func() error {
			_, err := l.pod.Run(t.Context(), "sh", "-ec", "ping -c1 -W0.2 10.0.0.100; ip neigh show 10.0.0.100 | grep "+p.MAC)
			return err
		})
	}
	becomeMaster(master)

	for _, way := range l.Proxies {
		way.Silence()
	}
	began := time.Now()
	powerOff(l.Cluster, dying)
	becomeMaster(backup)
	t.Logf("the virtual address moved after %v", time.Since(began).Round(100*time.Millisecond))
	l.Reaches(l.pod, l.server)
}

// Two of three nodes die, and both replicas of the controller die with these nodes. Each replacement pod on the third
// node must get the addresses of the pod that it replaces.
func TestReplacedPodsStartWhileTwoOfThreeNodesAreDead(t *testing.T) {
	t.Parallel()
	args := slices.Concat(mortal, quickElection)
	c := kubelab.NewWith(t, apitest.Options{}, args...)
	last := c.NewNode(lab.NodeOptions{Args: args})
	c.AddRed()
	c.Server.InstallKubeVirt(t)
	c.Server.CreateVM(t, "vm")
	c.StartAgents(0)
	const ownedBy = `{"metadata": {"ownerReferences": [{"apiVersion": "apps/v1", "kind": %q, "name": "web", "uid": "1", "controller": true}]}}`
	set := fmt.Sprintf(ownedBy, "StatefulSet")
	replica := fmt.Sprintf(ownedBy, "ReplicaSet")
	vm := identityOf(c, ownedPod(c, c.N2, "launcher", c.Server.StartVM(t, "vm")))
	ofSet := identityOf(c, ownedPod(c, c.N2, "web-0", set).Asking("", "10.0.0.50/24", "fd00:10::50/64"))
	ofReplica := identityOf(c, ownedPod(c, c.N2, "web-a", replica).Asking("", "10.0.0.51/24", "fd00:10::51/64"))
	c.SetRunning("launcher", "web-0", "web-a")

	powerOff(c, c.N1)
	wantAlive(c, c.N1, last, false)
	powerOff(c, c.N2)
	began := time.Now()
	testkit.Must(t, last.Controller.Launch(t.Context()))
	wantAlive(c, c.N2, last, false)
	wantProblemsOf(c, last, "Node ", "Node node1: it is down", "Node node2: it is down")
	s, err := last.Status(t.Context())
	testkit.Must(t, err)
	if !s.Ready || len(s.Findings.WithCode(finding.NodeDown)) != 2 {
		t.Errorf("the last node has ready=%t and the findings %q, want it ready with two NodeDown findings", s.Ready, s.Findings.Strings())
	}

	// These pods are deleted by force, and the test does the work of Kubernetes' garbage collector.
	pods := c.API.Core().Pods("default")
	for _, pod := range []string{"launcher", "web-0"} {
		testkit.Must(t, pods.Delete(t.Context(), pod, *metav1.NewDeleteOptions(0)))
		c.Server.Delete(t, endpointsPath+pod+".net1")
	}
	// An evicted pod stays Terminating forever, because its kubelet is dead. The pod's ReplicaSet creates a replacement
	// anyway.
	testkit.Must(t, pods.Delete(t.Context(), "web-a", *metav1.NewDeleteOptions(30)))
	c.WantGone("launcher.net1")
	wantIdentity(c, ownedPod(c, last, "launcher2", restartVM(c, "vm")), vm)
	t.Logf("the VM started %v after the second node died; a Lease is stale after 3 s", time.Since(began).Round(100*time.Millisecond))
	wantIdentity(c, ownedPod(c, last, "web-0", set).Asking(ofSet.mac, ofSet.v4+"/24", ofSet.v6+"/64"), ofSet)
	replacement := ownedPod(c, last, "web-b", replica).Asking(ofReplica.mac, ofReplica.v4+"/24", ofReplica.v6+"/64")
	c.Eventually("the replacement of the evicted pod to start", func() error {
		_, err := replacement.Add(replacement.List, replacement.Sandbox)
		if err != nil {
			testkit.Must(t, replacement.Del(replacement.List, replacement.Sandbox))
		}
		return err
	})

	// The evicted pod still exists when its node returns, and must not take the addresses back.
	testkit.Must(t, c.N2.Start(testkit.Context(t)))
	wantAlive(c, c.N2, last, true)
	wantProblemsOf(c, last, "Node ", "Node node1: it is down")
	peer := ownedPod(c, c.N2, "peer", "{}")
	c.AttachAll([]*kubelab.Member{peer})
	for _, address := range []string{ofReplica.v4, ofReplica.v6} {
		testkit.Must(t, (&launcherPod{Member: replacement}).owns(address))
		pings(c, peer.Sandbox, address)
	}
}
