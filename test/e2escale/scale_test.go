// SPDX-License-Identifier: Apache-2.0

package e2escale

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/uuid"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/test/lab/kubelab"
)

// TestScale measures how long an agent needs to program a large network, how much memory the agent uses, and the cost
// of one more change. PICOT_SCALE sets the number of FDBEntries, all on another node; there are twice as many
// Neighbors. PICOT_WATCHES sets the number of additional watches. picot is designed for 100000 entries and 4000
// watches; at that size the API server needs about 5 GB. Without PICOT_SCALE the test is small, and only shows that the
// measurement works.
func TestScale(t *testing.T) {
	t.Parallel()
	entries, _ := strconv.Atoi(os.Getenv("PICOT_SCALE"))
	watches, _ := strconv.Atoi(os.Getenv("PICOT_WATCHES"))
	// The pause is long enough for the agent to check the kernel twice and to write checkpoints.
	changes, rest := 50, 45*time.Second
	if entries == 0 {
		entries = 300
		watches = 20
		changes = 5
		rest = 0
	}
	c := kubelab.NewWith(t, apitest.Options{}, "--metrics-addr", kubelab.MetricsAddr)
	testkit.Must(t, c.AddNetwork("red", 100, []string{"10.0.0.0/8", "fd00:10::/64"}, ""))
	a := c.NewPod(c.N1, "a")
	began := time.Now()
	fillEtcd(c, entries)
	t.Logf("%d objects stored in %v", 3*entries, time.Since(began).Round(time.Second))
	openWatches(c, watches)

	// Measure the start of an agent that has only one local port.
	c.N1.Controller = nil // it would delete the bindings, because node2 has neither an agent nor their endpoints
	server := kubelab.CPUTime(c.Server.PID)
	testkit.Must(t, c.N1.Launch(testkit.Context(t)))
	began = time.Now()
	var synced, programmed time.Duration
	var peak int64
	testkit.EventuallyWithin(c.T, 20*time.Minute, "all to be programmed", func() error {
		peak = max(peak, kubelab.Memory(c.N1.PID(), "VmHWM"))
		s, err := c.N1.Status(testkit.Context(t))
		if err != nil {
			return err
		}
		if s.FDBSize <= entries || s.Neighbors <= 3*entries || !s.Ready {
			return fmt.Errorf("ready %t, %d entries, %d neighbors", s.Ready, s.FDBSize, s.Neighbors)
		}
		if synced == 0 {
			synced = time.Since(began)
			t.Logf("in sync after %v: %v of the agent's CPU time, %v of the server's",
				synced.Round(10*time.Millisecond), kubelab.CPUTime(c.N1.PID()), kubelab.CPUTime(c.Server.PID)-server)
		}
		at := time.Since(began)
		got, err := c.Tables(c.N1)
		if err == nil && (len(got.FDB) <= entries || len(got.Neighbors) <= 3*entries) {
			err = fmt.Errorf("the tables have %d entries, %d neighbors", len(got.FDB), len(got.Neighbors))
		}
		programmed = at
		return err
	})
	bindings := 3 * entries
	t.Logf("in sync after %v, programmed after %v", synced.Round(10*time.Millisecond), programmed.Round(10*time.Millisecond))
	c.WantReady(a)
	time.Sleep(rest)
	m, err := c.Metrics(c.N1)
	testkit.Must(t, err)
	rss := kubelab.Memory(c.N1.PID(), "RssAnon")
	per := func(bytes int64) int64 { return bytes * 100_000 / int64(bindings) >> 20 }
	t.Logf("memory: %d MB resident without the frames, %d MB at most with them, %.0f MB of heap in use, %.0f MB the next collection starts at; "+
		"%d MB for 100,000 bindings resident", rss>>20, peak>>20, m["go_memstats_heap_inuse_bytes"]/(1<<20), m["go_memstats_next_gc_bytes"]/(1<<20), per(rss))

	var took []time.Duration
	used := m["process_cpu_seconds_total"]
	for i := range changes {
		was, err := c.N1.Status(testkit.Context(t))
		testkit.Must(t, err)
		began = time.Now()
		testkit.Must(t, c.API.Create(testkit.Context(t), client.Resource{Name: v1alpha1.ResourceFDBEntries}, bulkEntry(c, entries+1+i)))
		c.Eventually("one more entry to be programmed", func() error {
			now, err := c.N1.Status(testkit.Context(t))
			if err == nil && (now.FDBSize <= was.FDBSize || now.Snapshot <= was.Snapshot) {
				err = kubelab.ErrMissing
			}
			return err
		})
		took = append(took, time.Since(began))
	}
	m, err = c.Metrics(c.N1)
	testkit.Must(t, err)
	slices.Sort(took)
	t.Logf("one more change, from the create to the table: p50 %v, worst %v (polled every 20 ms), at most %.1f ms of the agent's CPU time, %d watches open alongside",
		took[changes/2].Round(time.Millisecond), took[changes-1].Round(time.Millisecond), (m["process_cpu_seconds_total"]-used)/float64(changes)*1000, watches)
}

// bulk returns the MAC, the addresses and the endpoint of generated host number i on node2.
func bulk(i int) (mac string, ips [2]netip.Addr, ref *v1alpha1.EndpointReference) {
	return fmt.Sprintf("06:00:00:%02x:%02x:%02x", i>>16&255, i>>8&255, i&255),
		[2]netip.Addr{
			netip.AddrFrom4([4]byte{10, 1 + byte(i>>16), byte(i >> 8), byte(i)}),
			netip.AddrFrom16([16]byte{0: 0xfd, 3: 0x10, 8: 1, 13: byte(i >> 16), 14: byte(i >> 8), 15: byte(i)}),
		},
		&v1alpha1.EndpointReference{Namespace: "default", Name: fmt.Sprint("workload-", i), UID: fmt.Sprintf("00000000-0000-4000-8000-%012x", i)}
}

func bulkEntry(c *kubelab.Cluster, i int) *v1alpha1.FDBEntry {
	mac, _, ref := bulk(i)
	return &v1alpha1.FDBEntry{APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindFDBEntry, ObjectMeta: kubelab.RedObjectMeta(kubelab.BindingName("red", mac)),
		Spec:   v1alpha1.FDBEntrySpec{Network: "red", MAC: v1alpha1.MACAddress(mac), Source: "static"},
		Status: &v1alpha1.FDBEntryStatus{ManagingNode: "node2", Endpoint: ref}}
}

// fillEtcd writes the FDBEntries and Neighbors of node2 directly into etcd, in the API server's storage format.
func fillEtcd(c *kubelab.Cluster, entries int) {
	c.T.Helper()
	stored := func(m *metav1.ObjectMeta) {
		m.UID = uuid.NewUUID()
		m.Generation = 1
		m.CreationTimestamp = metav1.Now()
	}
	c.Server.Load(c.T, v1alpha1.ResourceFDBEntries, func(yield func(string, any) bool) {
		for i := range entries {
			o := bulkEntry(c, i)
			stored(&o.ObjectMeta)
			if !yield(o.Name, o) {
				return
			}
		}
	})
	c.Server.Load(c.T, v1alpha1.ResourceNeighbors, func(yield func(string, any) bool) {
		for i := range entries {
			mac, ips, ref := bulk(i)
			for _, ip := range ips {
				o := &v1alpha1.Neighbor{
					APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindNeighbor, ObjectMeta: kubelab.RedObjectMeta(kubelab.BindingName("red", ip.String())),
					Spec:   v1alpha1.NeighborSpec{Network: "red", IP: v1alpha1.IPAddress(ip.String()), Source: "static"},
					Status: &v1alpha1.NeighborStatus{ManagingNode: "node2", MAC: v1alpha1.MACAddress(mac), Endpoint: ref}}
				stored(&o.ObjectMeta)
				if !yield(o.Name, o) {
					return
				}
			}
		}
	})
	testkit.EventuallyWithin(c.T, 10*time.Minute, "the server to show what was stored", func() error {
		var list v1alpha1.NeighborList
		at := client.Resource{Name: v1alpha1.ResourceNeighbors}
		if err := c.API.List(testkit.Within(c.T, 5*time.Minute), at, metav1.ListOptions{Limit: 1}, &list); err != nil {
			return err
		}
		if left := list.RemainingItemCount; left == nil || *left < int64(2*entries-1) {
			return kubelab.ErrMissing
		}
		return nil
	})
}

// openWatches opens watches on the FDBEntries of other networks, to simulate other nodes.
func openWatches(c *kubelab.Cluster, watches int) {
	c.T.Helper()
	at := client.Resource{Name: v1alpha1.ResourceFDBEntries}
	// Get the current resource version. A watch without a resource version would first send every existing object.
	var now v1alpha1.FDBEntryList
	testkit.Must(c.T, c.API.List(testkit.Context(c.T), at, metav1.ListOptions{Limit: 1}, &now))
	began := time.Now()
	for i := range watches {
		w, err := c.API.Watch(context.Background(), at,
			metav1.ListOptions{ResourceVersion: now.ResourceVersion, LabelSelector: fmt.Sprintf("%s in (other-%d)", wellknown.NetworkLabel, i), AllowWatchBookmarks: true})
		testkit.Must(c.T, err)
		c.T.Cleanup(w.Stop)
	}
	if watches > 0 {
		c.T.Logf("%d watches open after %v", watches, time.Since(began).Round(time.Second))
	}
}
