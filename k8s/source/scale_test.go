// SPDX-License-Identifier: Apache-2.0

package source

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/policy"
)

// largeCluster returns a projection with the given number of Networks and half as many SRv6Nodes and policies. The
// projection's first delta has already been read.
func largeCluster(networks int) *projection {
	p := newProjection("n1")
	for i := range networks {
		p.SetNetwork(nameOf(i), bigNetwork(i))
	}
	for i := range networks / 2 {
		p.SetNode(nameOf(i), bigNode(i))
		setPolicy(p, i)
	}
	p.Take()
	return p
}

func nameOf(i int) string { return fmt.Sprint("o-", i) }

func bigNetwork(i int) *v1alpha1.Network {
	return network(nameOf(i), int32(i+1), 1, "10.0.0.0/8", "fd00::/64")
}

func bigNode(i int) *v1alpha1.SRv6Node {
	return node(nameOf(i), fmt.Sprintf("2001:db8:%x:%x::/64", i>>16, i&0xffff), 1)
}

// setPolicy sets policy i, which applies to Network i.
func setPolicy(p *projection, i int) {
	meta := metav1.ObjectMeta{Namespace: "shop", Name: nameOf(i), Annotations: map[string]string{policy.ForAnnotation: nameOf(i)}}
	p.SetPolicy(model.PolicyKey{Namespace: meta.Namespace, Name: meta.Name}, &policy.Object{ObjectMeta: meta})
}

// singleChanges lists ways to change one object in a cluster of n Networks. The argument "round" varies the change, so
// that no two calls make the same change.
var singleChanges = []struct {
	name string
	do   func(p *projection, n, round int)
}{
	{"a Network is new", func(p *projection, n, round int) { p.SetNetwork(nameOf(n+round), bigNetwork(n+round)) }},
	{"a Network has another prefix", func(p *projection, n, round int) {
		o := bigNetwork(n / 2)
		o.Spec.Prefixes[0] = v1alpha1.Prefix(fmt.Sprintf("10.%d.0.0/16", round%200))
		p.SetNetwork(o.Name, o)
	}},
	{"a Network has another ID", func(p *projection, n, round int) {
		o := bigNetwork(n / 2)
		o.Spec.ID = int32(10*n + round)
		p.SetNetwork(o.Name, o)
	}},
	{"a Network with a duplicate ID is created or deleted", func(p *projection, n, round int) {
		o := network("twin", int32(n/2), 9)
		p.SetNetwork(o.Name, unlessGone(o, round%2 == 1))
	}},
	{"a policy is new", func(p *projection, n, round int) { setPolicy(p, n/2+round) }},
	{"an SRv6Node is new", func(p *projection, n, round int) { p.SetNode(nameOf(n+round), bigNode(n+round)) }},
	{"an SRv6Node has another next hop", func(p *projection, n, round int) {
		o := bigNode(n / 4)
		o.Spec.NextHop = v1alpha1.IPAddress(fmt.Sprintf("2001:db8:ffff::%x", round+1))
		p.SetNode(o.Name, o)
	}},
}

// One more change of a Network, a policy or an SRv6Node costs the same work in a small and in a large cluster.
func TestOneChangeCostsTheSameInALargeCluster(t *testing.T) {
	testkit.SkipInCore(t, "thousands of objects")
	const small, large = 200, 30_000
	testkit.InOwnProcess(t, func() {
		clusters := map[int]*projection{small: largeCluster(small), large: largeCluster(large)}
		for _, c := range singleChanges {
			pages := func(n int) int {
				changes := 0
				visited := testkit.PagesVisited(t, func(round int) {
					c.do(clusters[n], n, round)
					d := clusters[n].Take()
					changes += d.Len()
				})
				if changes == 0 {
					t.Fatalf("%s: the delta is empty", c.name)
				}
				return visited
			}
			few, many := pages(small), pages(large)
			t.Logf("%s: %d pages of memory, and %d in the large cluster", c.name, few, many)
			if many > few*3/2 {
				t.Errorf("%s: the work grows with the cluster", c.name)
			}
		}
	})
}

// Each tenant has a namespace, a Network, a definition and a policy, and all use the same names where they can.
func TestOneTenantCostsTheSameAmongMany(t *testing.T) {
	testkit.SkipInCore(t, "thousands of objects")
	const small, large = 100, 8000
	now := time.Now()
	fill := func(tenants int) *Networks {
		n := NewNetworks(NetworksOptions{})
		p := newProjection("n1")
		n.s.p = p
		for i := range tenants {
			meta := metav1.ObjectMeta{Namespace: nameOf(i), Name: "policy", Annotations: map[string]string{policy.ForAnnotation: "private"}}
			p.SetPolicy(model.PolicyKey{Namespace: meta.Namespace, Name: meta.Name}, &policy.Object{ObjectMeta: meta})
			n.s.edits.take(nameOf(i), now)
		}
		p.Take() // all policies have a problem until their definitions arrive
		for i := range tenants {
			p.SetDefinition(nameOf(i), "private", []string{nameOf(i)}, true)
			p.SetNetwork(nameOf(i), bigNetwork(i))
			n.store(nameOf(i), bigNetwork(i))
			e := &v1alpha1.NetworkEndpoint{Namespace: nameOf(i), Name: "pod"}
			e.Spec = v1alpha1.NetworkEndpointSpec{Network: v1alpha1.NetworkName(nameOf(i)), NodeName: "n1", MAC: "02:00:00:00:00:01", Interface: nameOf(i)}
			p.SetEndpoint(model.EndpointKey{Namespace: e.Namespace, Name: e.Name}, e)
		}
		p.Take()
		for _, problems := range p.Problems() {
			t.Fatal(problems)
		}
		return n
	}
	steps := map[string]func(n *Networks, round int){
		"edit a definition": func(n *Networks, round int) {
			n.s.p.SetDefinition(nameOf(0), "private", []string{nameOf(round)}, true)
		},
		"relabel a namespace": func(n *Networks, round int) {
			n.s.p.SetNamespace(nameOf(0), &corev1.Namespace{Labels: map[string]string{"team": nameOf(round)}})
		},
		"pace a new namespace": func(n *Networks, round int) { n.s.edits.take(nameOf(large+round), now) },
		"find a free ID":       func(n *Networks, round int) { n.OtherHasID("new", int32(2*large+round)) },
		"read the problems":    func(n *Networks, _ int) { n.s.Problems() },
	}
	testkit.InOwnProcess(t, func() {
		clusters := map[int]*Networks{small: fill(small), large: fill(large)}
		for name, step := range steps {
			pages := func(tenants int) int {
				return testkit.PagesVisited(t, func(round int) { step(clusters[tenants], round) })
			}
			few, many := pages(small), pages(large)
			t.Logf("%s: %d pages of memory, and %d among many tenants", name, few, many)
			if many > few*3/2 {
				t.Errorf("%s: the work grows with the tenants", name)
			}
		}
	})
}

// Resolving one change at a time gives the same state as resolving all objects at once. The test makes many random
// changes to Networks with colliding IDs and to SRv6Nodes with overlapping locators. It compares the two states after
// each change.
func TestChangesResolveLikeTheWhole(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	for range testkit.Size(15, 50) {
		p := newProjection("n1")
		networks := map[string]*v1alpha1.Network{}
		nodes := map[string]*v1alpha1.SRv6Node{}
		for range 200 {
			name := nameOf(r.IntN(12))
			if r.IntN(2) == 0 {
				networks[name] = unlessGone(network(name, int32(1+r.IntN(5)), r.IntN(9)), r.IntN(3) == 0)
				p.SetNetwork(name, networks[name])
			} else {
				bits := []int{32, 40, 48, 64}[r.IntN(4)]
				locator := netip.PrefixFrom(netip.MustParseAddr(fmt.Sprintf("2001:db8:%x:%x::", r.IntN(3)<<8, r.IntN(3))), bits).Masked()
				nodes[name] = unlessGone(node(name, locator.String(), r.IntN(9)), r.IntN(3) == 0)
				p.SetNode(name, nil) // recreate the node, because a conflicting edit would keep its old locator
				p.SetNode(name, nodes[name])
			}
			if r.IntN(3) > 0 {
				continue
			}
			whole := newProjection("n1")
			for name, o := range networks {
				whole.SetNetwork(name, o)
			}
			for name, o := range nodes {
				whole.SetNode(name, o)
			}
			if !reflect.DeepEqual(p.State(), whole.State()) || !reflect.DeepEqual(p.Problems(), whole.Problems()) {
				t.Fatalf("got the state %v and the problems %v, want %v and %v", p.State(), p.Problems(), whole.State(), whole.Problems())
			}
		}
	}
}
