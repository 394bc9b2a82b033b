// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// The agents of an IPv4 cluster need no settings. A third node that joins behind a router, with an MTU of only 1280,
// interrupts no traffic. The Network keeps the MTU 1500.
func TestIPv4ClusterNeedsNoSettings(t *testing.T) {
	t.Parallel()
	c := kubelab.NewOn(t, lab.Options{Underlay: lab.Shared, Families: lab.IPv4, Discover: true}, apitest.Options{})
	c.Register(c.N1)
	c.Register(c.N2)
	c.AddRed()
	a, b := c.NewPod(c.N1, "a"), c.NewPod(c.N2, "b")
	c.StartAgents(1)
	c.WantConnected(c.N1, c.N2)
	c.Reaches(a, b)
	stream := startFlood(c, a, b.IP4().String())
	wantAllColumns(c)

	n3 := c.NewNode(lab.NodeOptions{BehindRouter: true, Uplink: "ens5", MTU: 1280})
	c.Register(n3)
	far := c.NewPod(n3, "c")
	testkit.Must(t, n3.Start(testkit.Context(t)))
	c.WantConnected(c.Nodes()...)
	c.Reaches(a, far)
	c.Reaches(far, b)
	c.Sh(far, "ping -c1 -W60 -Mdo -s1472 "+b.IP4().String())
	testkit.Must(t, lab.Upload(a, far, far.IP4(), 1<<20), lab.Upload(far, b, b.IP6(), 1<<20))
	stream.end(t)
	if link, err := n3.Run(t.Context(), "ip", "link", "show", "ens5"); err != nil || strings.Contains(link, "xdp") {
		t.Errorf("node3 uses UDP, but its uplink has an XDP program: %v\n%s", err, link)
	}
}

// Native SRv6 works between two nodes on one link of an IPv4 cluster, with no setting other than the transport. The
// nodes use their IPv6 link-local addresses as next hops.
func TestNativeSRv6WorksOnAnIPv4Link(t *testing.T) {
	t.Parallel()
	c := kubelab.NewOn(t, lab.Options{Transport: model.Native, Underlay: lab.Shared, Families: lab.IPv4, Discover: true}, apitest.Options{})
	c.Register(c.N1)
	c.Register(c.N2)
	c.AddRed()
	a, b := c.NewPod(c.N1, "a"), c.NewPod(c.N2, "b")
	c.StartAgents(1)
	c.WantConnected(c.N1, c.N2)
	c.Reaches(a, b)
	if routes := c.Sh(c.N1, "ip -6 route show table all"); !strings.Contains(routes, "via fe80::") {
		t.Errorf("node1 has no route through a link-local address:\n%s", routes)
	}
}

// With native SRv6 on a fabric of 1500, a Network of the default MTU gets an Event without anybody asking. Both nodes
// report that one problem in the same words.
func TestNativeOnAFabricOf1500NamesSpecMTU(t *testing.T) {
	t.Parallel()
	const remedy = "set spec.mtu to 1446"
	c := kubelab.NewOn(t, lab.Options{Transport: model.Native}, apitest.Options{})
	c.AddRed()
	setMTU := func(value string) {
		c.Server.Patch(t, "/apis/"+v1alpha1.APIVersion+"/networks/red", `{"spec":{"mtu":`+value+`}}`)
	}
	setMTU("null")
	c.NewPod(c.N1, "a")
	c.NewPod(c.N2, "b")
	c.StartAgents(1)
	for _, n := range c.Nodes() {
		wantProblemsOf(c, n, "", `^Network red: its MTU is 1500, but native SRv6 carries packets of at most 1446 bytes .*: `+remedy)
	}
	testkit.Until(t, "an Event of the Network names spec.mtu", func() bool {
		var list corev1.EventList
		c.Read("/api/v1/events?fieldSelector=involvedObject.kind=Network,reason=MTUTooLarge", &list)
		return slices.ContainsFunc(list.Items, func(e corev1.Event) bool { return strings.Contains(e.Message, remedy) })
	})
	setMTU("1446")
	for _, n := range c.Nodes() {
		wantProblemsOf(c, n, "")
	}
}
