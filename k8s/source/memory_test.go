// SPDX-License-Identifier: Apache-2.0

package source

import (
	"fmt"
	"net/netip"
	"runtime"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// The cache may use 150 MB per 100,000 bindings, including the deltas that the agent has not read yet. The test
// measures the live heap, with two neighbors for each FDB entry.
func TestMemoryOfBindings(t *testing.T) {
	// The long run uses 32 times as many entries as the short run. Maps grow by doubling, so they are equally full in
	// both runs.
	entries := testkit.Size(100_000/32, 100_000)
	budget := uint64(entries) * (150 << 20) / 100_000
	p := newProjection("n1")
	p.SetNetwork("red", network("red", 1, 1, "10.0.0.0/8", "fd00::/64"))
	before := heap()
	began := time.Now()
	for i := range entries {
		p.setFDB(bigFDB(i), byNetwork, false)
		for _, ip := range addressesOf(i) {
			p.setNeighbor(bigNeighbor(i, ip), byNetwork, false)
		}
	}
	took := time.Since(began)
	full := heap() - before
	d := p.Take()
	if len(d.FDB) != entries || len(d.Neighbors) != 3*entries { // each MAC also has a link-local address
		t.Fatalf("the delta has %d entries and %d neighbors, want every entry and three neighbors for each", len(d.FDB), len(d.Neighbors))
	}
	d.FDB, d.Neighbors = nil, nil
	kept := heap() - before
	per := kept / uint64(3*entries)
	t.Logf("%d bindings: %d MB kept (%d bytes each), %d MB with the first delta, %v to project", 3*entries, kept>>20, per, full>>20, took.Round(time.Millisecond))
	if kept > 3*budget || full > 3*budget {
		t.Errorf("the cache uses more than its budget of %d MB", 3*budget>>20)
	}
	runtime.KeepAlive(p)
}

func heap() uint64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

func addressesOf(i int) []netip.Addr {
	return []netip.Addr{
		netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)}),
		netip.AddrFrom16([16]byte{0: 0xfd, 13: byte(i >> 16), 14: byte(i >> 8), 15: byte(i)}),
	}
}

// owner returns the endpoint reference and node name for a status. Like a JSON decoder, it allocates each string
// separately.
func owner(i int) (*v1alpha1.EndpointReference, string) {
	return &v1alpha1.EndpointReference{
		Namespace: fmt.Sprint("namespace-", i%50), Name: fmt.Sprint("workload-", i), UID: fmt.Sprintf("00000000-0000-4000-8000-%012x", i),
	}, fmt.Sprint("worker-node-", i%500, ".example.net")
}

func objectMeta(name string, i int) metav1.ObjectMeta {
	return metav1.ObjectMeta{Name: name, UID: types.UID(fmt.Sprintf("10000000-0000-4000-8000-%012x", i)), ResourceVersion: fmt.Sprint(1000000 + i)}
}

func bigFDB(i int) *v1alpha1.FDBEntry {
	ep, node := owner(i)
	return &v1alpha1.FDBEntry{ObjectMeta: objectMeta(model.FDBName("red", macOf(i+1)), i),
		Spec: v1alpha1.FDBEntrySpec{Network: "red", MAC: macText(i + 1), Source: v1alpha1.SourceStatic},
		Status: &v1alpha1.FDBEntryStatus{Endpoint: ep, ManagingNode: node,
			Labels: new("app.kubernetes.io/instance=shop,app.kubernetes.io/name=database,pod-template-hash=5d9c7b8f6d")}}
}

func bigNeighbor(i int, ip netip.Addr) *v1alpha1.Neighbor {
	ep, node := owner(i)
	return &v1alpha1.Neighbor{ObjectMeta: objectMeta(model.NeighborName("red", ip), i),
		Spec:   v1alpha1.NeighborSpec{Network: "red", IP: v1alpha1.IPAddress(ip.String()), Source: v1alpha1.SourceStatic},
		Status: &v1alpha1.NeighborStatus{Endpoint: ep, ManagingNode: node, MAC: macText(i + 1)}}
}
