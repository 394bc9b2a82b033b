// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/controller"
)

// nodeObject creates a Kubernetes Node.
func nodeObject(t *testing.T, s *apitest.Server, name, annotations, address string) {
	t.Helper()
	testkit.Must(t, s.TryApply(t, fmt.Sprintf("apiVersion: v1\nkind: Node\nmetadata: {name: %s, annotations: {%s}}\n", name, annotations)))
	if address != "" {
		s.Patch(t, "/api/v1/nodes/"+name+"/status", `{"status":{"addresses":[{"type":"InternalIP","address":"192.0.2.1"},{"type":"InternalIP","address":"`+address+`"}]}}`)
	}
}

func srv6Node(t *testing.T, c *client.Client, name string) *v1alpha1.SRv6Node {
	t.Helper()
	var o v1alpha1.SRv6Node
	err := c.Get(ctx(), client.Resource{Name: v1alpha1.ResourceSRv6Nodes}, name, &o)
	if apierrors.IsNotFound(err) {
		return nil
	}
	testkit.Must(t, err)
	return &o
}

// untilPlaced waits until the SRv6Node exists and f returns true for it.
func untilPlaced(t *testing.T, c *client.Client, name string, f func(*v1alpha1.SRv6Node) bool) {
	t.Helper()
	testkit.Eventually(t, "the SRv6Node of "+name, func() error {
		if o := srv6Node(t, c, name); !f(o) {
			return fmt.Errorf("%+v", o)
		}
		return nil
	})
}

// madeAndGone makes the controller create, update and delete the SRv6Node of an annotated Node.
func madeAndGone(t *testing.T, s *apitest.Server, name string) {
	t.Helper()
	c := s.Client(t)
	nodeObject(t, s, name, `picot.dev/locator: "2001:db8:aa:1::/64"`, "")
	untilPlaced(t, c, name, func(o *v1alpha1.SRv6Node) bool { return o != nil && o.Spec.Locator == "2001:db8:aa:1::/64" })
	s.Patch(t, "/api/v1/nodes/"+name, `{"metadata":{"annotations":{"picot.dev/locator":"2001:db8:aa:2::/64","picot.dev/next-hop":"2001:db8:ff::7"}}}`)
	untilPlaced(t, c, name, func(o *v1alpha1.SRv6Node) bool {
		return o != nil && o.Spec.Locator == "2001:db8:aa:2::/64" && o.Spec.NextHop == "2001:db8:ff::7"
	})
	s.Delete(t, "/api/v1/nodes/"+name)
	untilPlaced(t, c, name, func(o *v1alpha1.SRv6Node) bool { return o == nil })
}

// The controller creates an SRv6Node for each Node, with a locator from the pool. The controller does not change an
// SRv6Node that an operator wrote.
func TestSRv6NodesAreMade(t *testing.T) {
	t.Parallel()
	s := server(t)
	c := s.Client(t)
	hand := func(name, locator string) {
		testkit.Must(t, create(c, &v1alpha1.SRv6Node{TypeMeta: typeMeta("SRv6Node"), Name: name, Spec: v1alpha1.SRv6NodeSpec{Locator: locator}}))
	}
	hand("by-hand", "2001:db8:1::/61") // this prefix covers 8 of the pool's 16 locators
	for i := range 4 {
		nodeObject(t, s, fmt.Sprintf("n%d", i), "", fmt.Sprintf("2001:db8:ff::%d", i+1))
	}
	nodeObject(t, s, "by-hand", `picot.dev/locator: "2001:db8:bb::/64"`, "2001:db8:ff::9")
	cl := controllerClient(t, s)
	pool := netip.MustParsePrefix("2001:db8:1::/60")
	startController(t, s, controller.Options{LocatorPool: pool.String(), Stale: time.Second})
	locators := map[string]string{}
	for i := range 4 {
		name := fmt.Sprintf("n%d", i)
		untilPlaced(t, c, name, func(o *v1alpha1.SRv6Node) bool {
			return o != nil && fmt.Sprint(o.Spec.Addresses) == fmt.Sprintf("[192.0.2.1 2001:db8:ff::%d]", i+1) && o.Spec.NextHop == ""
		})
		o := srv6Node(t, c, name)
		l := netip.MustParsePrefix(o.Spec.Locator)
		if l.Bits() != 64 || !pool.Contains(l.Addr()) || netip.MustParsePrefix("2001:db8:1::/61").Overlaps(l) || locators[o.Spec.Locator] != "" {
			t.Errorf("%s has the locator %s; others have %v", name, l, locators)
		}
		locators[o.Spec.Locator] = name
	}
	madeAndGone(t, s, "annotated")
	// The controller copies the Node's annotations to the SRv6Node. When the annotations are removed, the controller
	// uses the Node's addresses again.
	for _, step := range [][2]string{
		{`{"picot.dev/address":"10.9.0.1","picot.dev/uplink":"ens*","picot.dev/next-hop":"fe80::1"}`, "[10.9.0.1] ens* fe80::1"},
		{"null", "[192.0.2.1 2001:db8:ff::2]  "},
	} {
		s.Patch(t, "/api/v1/nodes/n1", `{"metadata":{"annotations":`+step[0]+`}}`)
		untilPlaced(t, c, "n1", func(o *v1alpha1.SRv6Node) bool {
			return o != nil && fmt.Sprintf("%v %s %s", o.Spec.Addresses, o.Spec.Uplink, o.Spec.NextHop) == step[1]
		})
	}
	if o := srv6Node(t, c, "n1"); locators[o.Spec.Locator] != "n1" {
		t.Errorf("the locator of n1 changed to %s", o.Spec.Locator)
	}
	// When a Node is deleted, the controller deletes the node's SRv6Node, unless an operator wrote that SRv6Node.
	s.Delete(t, "/api/v1/nodes/n3")
	s.Delete(t, "/api/v1/nodes/by-hand")
	untilPlaced(t, c, "n3", func(o *v1alpha1.SRv6Node) bool { return o == nil })
	if o := srv6Node(t, c, "by-hand"); o == nil || o.Spec.Locator != "2001:db8:1::/61" || o.Spec.Addresses != nil {
		t.Errorf("the operator's SRv6Node was changed or deleted: %+v", o)
	}
	// An agent may write only the status of its own SRv6Node. In that status it may set only status.receives.
	b := agentClient(t, s, "n1")
	status := func(name, patch string) error {
		return b.Patch(ctx(), client.Resource{Name: v1alpha1.ResourceSRv6Nodes}, name, "status", []byte(patch), &v1alpha1.SRv6Node{})
	}
	const receives = `{"status":{"receives":{"addresses":["192.0.2.1"]}}}`
	wantErr(t, status("n1", receives), "")
	wantErr(t, status("n2", receives), "of its own SRv6Node")
	wantErr(t, cl.Patch(ctx(), client.Resource{Name: v1alpha1.ResourceSRv6Nodes}, "by-hand", "status", []byte(receives), &v1alpha1.SRv6Node{}), "only a node's own agent")
	wantErr(t, status("n1", `{"status":{"conditions":[{"type":"Alive","status":"False","reason":"R","message":"","lastTransitionTime":"2026-01-01T00:00:00Z"}]}}`), "of its own SRv6Node")
	wantErr(t, cl.Delete(ctx(), client.Resource{Name: v1alpha1.ResourceSRv6Nodes}, "by-hand", "", ""), "managed-by=picot")
}
