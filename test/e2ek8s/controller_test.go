// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/controller/active"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// activeReplica waits until a running replica holds the controller's Lease, and returns its node.
func activeReplica(c *kubelab.Cluster) (n *lab.Node) {
	c.T.Helper()
	c.Eventually("an active replica", func() error {
		l, err := c.API.Leases(v1alpha1.SystemNamespace).Get(c.T.Context(), active.LeaseName, metav1.GetOptions{})
		if err != nil {
			return err
		}
		for _, n = range c.Controllers() {
			if holder := l.Spec.HolderIdentity; holder != nil && strings.HasPrefix(*holder, n.Name+"/") {
				return nil
			}
		}
		return fmt.Errorf("the Lease is %v", &l.Spec)
	})
	return n
}

// wantControllerFindings waits until the controller's findings have exactly the given codes.
func wantControllerFindings(c *kubelab.Cluster, want ...finding.Code) {
	c.T.Helper()
	c.Eventually(fmt.Sprint("the controller to report ", want), func() error {
		state, err := active.Read(c.T.Context(), c.API, "picot-system")
		if err == nil && !slices.EqualFunc(state.Findings, want, func(f finding.Finding, code finding.Code) bool { return f.Code == code }) {
			err = fmt.Errorf("it reports %v", state.Findings)
		}
		return err
	})
}

// wantNote waits until an annotation of an agent's Lease lists exactly the given nodes.
func wantNote(c *kubelab.Cluster, agent *lab.Node, annotation, nodes string) {
	c.T.Helper()
	c.Eventually(fmt.Sprintf("%s of %s to be %q", annotation, agent.Name, nodes), func() error {
		l, err := c.API.Leases(v1alpha1.NodesNamespace).Get(c.T.Context(), agent.Name, metav1.GetOptions{})
		if err == nil && l.Annotations[annotation] != nodes {
			err = fmt.Errorf("the annotations are %v", l.Annotations)
		}
		return err
	})
}

// While no controller runs, an agent can restart, new pods get their addresses, and a VM can migrate. Only a new
// Network must wait for the controller, which assigns its ID.
func TestExistingNetworksWorkWithoutTheController(t *testing.T) {
	t.Parallel()
	c := kubelab.NewWith(t, apitest.Options{}, slices.Concat(mortal, quickElection)...)
	addNetwork := func(name, prefixes string) {
		c.Server.Apply(t, "{apiVersion: picot.dev/v1alpha1, kind: Network, metadata: {name: "+name+"}, spec: {namespaceSelector: {}, prefixes: "+prefixes+"}}")
	}
	addNetwork("red", `[10.0.0.0/24, "fd00:10::/64"]`)
	vm, peer := c.NewPod(c.N1, "a"), c.NewPod(c.N1, "b")
	c.StartAgents(0)
	c.Reaches(peer, vm)
	for _, n := range c.Controllers() {
		testkit.Must(t, n.Controller.Kill())
	}
	wantControllerFindings(c, finding.NoController)
	addNetwork("blue", "[10.1.0.0/24]")
	testkit.Must(t, c.N2.Kill(), c.N2.Start(testkit.Context(t)), c.N2.WaitReady(testkit.Context(t), 0))

	runtime := c.Runtime(c.N2)
	pod := runtime.NewSandbox("new", "")
	config := runtime.Config("1.1.0", `"network": "red"`)
	_, err := runtime.Add(config, pod)
	testkit.Must(t, err)
	pings(c, pod, vm.IP4().String())

	target := migrateTo(c, vm, "e", c.N2)
	stop := newWire(c, target).repeat(200*time.Millisecond, hostOf(t, vm).GARP(t))
	wantReason(c, vm.Name, "Migrated")
	stop()
	testkit.Must(t, c.DeletePod(testkit.Context(t), vm))
	c.WantGone(vm.Name)
	c.Reaches(peer, target)
	testkit.Must(t, runtime.Del(config, pod))

	if id := getNetwork(c, "blue").Status.ID; id != 0 {
		t.Errorf("a new Network got the ID %d without a controller", id)
	}
	testkit.Must(t, c.N2.Controller.Launch(t.Context()))
	wantControllerFindings(c)
	testkit.Until(t, "the new Network to get an ID", func() bool { return getNetwork(c, "blue").Status.ID != 0 })
}

// When the active controller replica and the agent on the same node die together, the other replica takes over and
// handles that node like any other dead node.
func TestNodeOfTheActiveReplicaDies(t *testing.T) {
	t.Parallel()
	l := newLearnLab(t, slices.Concat(patient, mortal, quickElection, []string{"--lease-forget=4s"})...)
	wantAlive(l.Cluster, l.N1, l.N2, true)
	wantAlive(l.Cluster, l.N2, l.N1, true)
	for _, n := range l.Controllers() { // a standby replica must be ready too
		l.Eventually("a ready replica on "+n.Name, func() error {
			_, err := n.Run(t.Context(), lab.ControllerProgram(kubelab.Picot()), "check", "--run-dir", n.Controller.RunDir())
			return err
		})
	}
	dying := activeReplica(l.Cluster)
	other := l.N2
	wire := l.w1
	if dying == l.N2 {
		other, wire = l.N1, l.w2
	}
	pod, learned := l.NewPod(dying, "d"), hostN(31)
	l.WantReady(pod)
	stop := wire.repeat(200*time.Millisecond, learned.GARP(t), learned.NA(t, 0x20))
	wantHolder(l.Cluster, learned, dying.Name, learned.V4, learned.V6)

	l.CutOff(dying)
	testkit.Must(t, dying.Controller.Kill(), dying.Kill())
	stop()
	began := time.Now()
	t.Logf("%s took over after %v", activeReplica(l.Cluster).Name, time.Since(began).Round(10*time.Millisecond))
	wantAlive(l.Cluster, dying, other, false)
	wantNobody(l.Cluster, learned)
	if got := holderOf(l.Cluster, hostOf(t, pod).MAC); got != dying.Name {
		t.Errorf("the MAC of an existing endpoint belongs to %q, want the dead node", got)
	}
	testkit.Must(t, pod.RemoveEndpoint())
	l.WantGone(pod.Name)
	wantControllerFindings(l.Cluster)
}
