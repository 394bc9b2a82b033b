// SPDX-License-Identifier: Apache-2.0

package ranges

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/testkit"
)

func nodeWithRanges(address netip.Addr, pods netip.Prefix) *corev1.Node {
	return &corev1.Node{
		Spec:   corev1.NodeSpec{PodCIDRs: []string{pods.String()}},
		Status: corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Address: address.String()}}},
	}
}

// rangesOfNodes returns the ranges after the first list of Nodes. It calls changed as the controller's term does.
func rangesOfNodes(count int, changed func([]netip.Prefix)) *Cluster {
	r := New(changed)
	for i := range count {
		address := netip.AddrFrom4([4]byte{192, 168, byte(i >> 8), byte(i)})
		pods := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(i >> 8), byte(i), 0}), 24)
		r.SetNode(fmt.Sprint("node", i), nodeWithRanges(address, pods))
	}
	r.MarkNodesRead()
	return r
}

func TestOverlapFollowsEachChangeOfANode(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	prefix := func() netip.Prefix {
		address := netip.MustParseAddr(fmt.Sprint([]string{"10.0.0.", "fd00::"}[random.IntN(2)], random.IntN(100)))
		return netip.PrefixFrom(address, address.BitLen()-random.IntN(7))
	}
	r := rangesOfNodes(0, func([]netip.Prefix) {})
	for range 5000 {
		node := nodeWithRanges(prefix().Addr(), prefix())
		if random.IntN(4) == 0 {
			node = nil
		}
		r.SetNode(fmt.Sprint("node", random.IntN(8)), node)

		prefixes := []netip.Prefix{prefix().Masked(), prefix().Masked()}
		external := random.IntN(2) == 0
		var want []string
		for _, list := range r.nodes {
			for _, x := range list {
				for _, p := range prefixes {
					if p.Overlaps(x.prefix) && (!external || !x.prefix.IsSingleIP()) {
						want = append(want, fmt.Sprintf("%s overlaps %s", p, x.name))
					}
				}
			}
		}
		message, _ := r.Overlap(prefixes, external)
		got, _, _ := strings.Cut(message, ",")
		if !slices.Contains(want, got) && (got != "" || len(want) > 0) {
			t.Fatalf("%v, external %t: got %q, want one of %q", prefixes, external, got, want)
		}
	}
}

func TestOverlapOfOneNetworkDoesNotVisitAllNodes(t *testing.T) {
	testkit.InOwnProcess(t, func() {
		pages := func(nodes int) int {
			r := rangesOfNodes(nodes, func([]netip.Prefix) {})
			prefixes := []netip.Prefix{netip.MustParsePrefix("172.16.0.0/24")}
			return testkit.PagesVisited(t, func(int) { r.Overlap(prefixes, false) })
		}
		if few, many := pages(50), pages(20_000); many > few*2 {
			t.Errorf("the check visits %d pages of memory among few nodes, and %d among many", few, many)
		}
	})
}

func TestFirstListOfNodesVisitsTheNetworksOnce(t *testing.T) {
	visits := 0
	r := rangesOfNodes(100, func([]netip.Prefix) { visits++ })
	if visits != 1 {
		t.Fatalf("the first list of Nodes visited the Networks %d times, want 1", visits)
	}
	r.SetNode("node0", nil)
	if visits != 2 {
		t.Error("a deleted Node caused no check of the Networks")
	}
}
