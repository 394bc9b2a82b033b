// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path"
	"runtime"
	"sync"
	"testing"
	"time"

	"k8s.io/client-go/rest"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/client"
)

// These formats describe objects as an API server returns them. Their arguments are the object's number, that of its
// Network, and two bytes of its address.
const (
	storedMetadata = `"uid":"00000000-0000-0000-0000-%012[1]d","resourceVersion":"1%[1]d","generation":1,"creationTimestamp":"2026-01-01T00:00:00Z",` +
		`"managedFields":[{"manager":"picot","operation":"Update","fieldsType":"FieldsV1","fieldsV1":{"f:spec":{"f:network":{}}}}]`
	storedCondition = `"status":"True","reason":"Programmed","message":"the message of a condition can have a hundred bytes, as that of InUse has, which names namespaces",` +
		`"observedGeneration":1,"lastTransitionTime":"2026-01-01T00:00:00Z"`
	storedNetwork = `"kind":"Network","metadata":{"name":"network-%[2]d","finalizers":["picot.dev/in-use"],` + storedMetadata + `},` +
		`"spec":{"namespaceSelector":{"matchLabels":{"kubernetes.io/metadata.name":"tenant-%[2]d"}},"prefixes":["10.0.0.0/16","fd00::/64"],` +
		`"gateway":{"addresses":["10.0.255.254","fd00::1"],"mac":"02:70:69:63:6f:74"}},"status":{"id":1%[2]d,` +
		`"prefixesInUse":["10.0.0.0/16","fd00::/64"],"pools":[{"family":"IPv4","allocated":%[3]d,"free":%[4]d},{"family":"IPv6","allocated":1,"free":1}],` +
		`"conditions":[{"type":"Ready",` + storedCondition + `},{"type":"InUse",` + storedCondition + `},{"type":"PoolFull",` + storedCondition + `}]}`
	storedEndpoint = `"kind":"NetworkEndpoint","metadata":{"name":"workload-7d9c6b5f4-%[1]d.net1","namespace":"tenant-%[2]d",` + storedMetadata + `,` +
		`"labels":{"picot.dev/attachment":"%[1]d"},"ownerReferences":[{"apiVersion":"v1","kind":"Pod","name":"workload-%[1]d","uid":"%[1]d"}]},` +
		`"spec":{"network":"network-%[2]d","nodeName":"node","addresses":["10.0.%[3]d.%[4]d","fd00::%[3]d:%[4]d"],"podLabels":{"app":"web"}},` +
		`"status":{"conditions":[{"type":"Ready",` + storedCondition + `}]}`
	storedNeighbor = `"kind":"Neighbor","metadata":{"name":"network-%[2]d.%[1]d","ownerReferences":[{}],` + storedMetadata + `},` +
		`"spec":{"network":"network-%[2]d","ip":"fd00::%[3]d:%[4]d","source":"static"},"status":{"managingNode":"node"}`
)

// streamCluster answers each watch with the objects of a cluster whose pods have two addresses. A real API server
// would need many minutes to store them.
func streamCluster(networks, pods int) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		kind := map[string]struct {
			name, format string
			count        int
		}{
			"networks":         {"Network", storedNetwork, networks},
			"networkendpoints": {"NetworkEndpoint", storedEndpoint, pods},
			"neighbors":        {"Neighbor", storedNeighbor, 2 * pods},
		}[path.Base(r.URL.Path)]
		if r.URL.Query().Get("sendInitialEvents") != "true" {
			http.NotFound(w, r)
			return
		}
		const event = `{"type":%q,"object":{"apiVersion":"picot.dev/v1alpha1",%s}}` + "\n"
		w.Header().Set("Content-Type", "application/json")
		for i := range kind.count {
			fmt.Fprintf(w, event, "ADDED", fmt.Sprintf(kind.format, i, i%networks, i/250, i%250))
		}
		fmt.Fprintf(w, event, "BOOKMARK", `"kind":"`+kind.name+`","metadata":{"resourceVersion":"99999999","annotations":{"k8s.io/initial-events-end":"true"}}`)
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	}
}

func liveHeap() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// cachedBytes returns the size of the controller's state for a cluster.
func cachedBytes(t *testing.T, networks, pods int) int {
	server := httptest.NewServer(streamCluster(networks, pods))
	defer server.Close()
	api, err := client.New(&rest.Config{Host: server.URL})
	testkit.Must(t, err)
	before := liveHeap()
	o := Options{Stale: time.Minute, Forget: time.Hour, Rate: 1, Log: slog.New(slog.DiscardHandler)}
	term, err := newTerm(o, api, nil)
	testkit.Must(t, err)
	n := term.networks
	ctx, stop := context.WithCancel(t.Context())
	var group sync.WaitGroup
	defer group.Wait()
	defer stop()
	group.Go(func() { n.view.Run(ctx) })
	group.Go(func() { n.users.endpoints.Run(ctx) })
	group.Go(func() { term.orphans.bindings[1].run(ctx, api, o.Log) })
	testkit.EventuallyWithin(t, 10*time.Minute, "the controller to count the addresses of all Networks", func() error {
		n.pools.count()
		if counted := len(n.pools.all()); counted < 2*networks || len(n.users.endpoints.List()) < pods {
			return fmt.Errorf("%d pools", counted)
		}
		return nil
	})
	for _, name := range n.view.Names() {
		n.Decide(name)
	}
	return liveHeap() - before
}

// The usual run measures a twentieth of the size that values.yaml states.
func TestMemoryUseIsAsStated(t *testing.T) {
	const (
		networks, pods = 10_000, 50_000
		stated         = 256 << 20
		// base is the memory of the program itself, with its state of 500 nodes.
		base = 40 << 20
		// garbagePercent is by how much the heap grows between two collections (goruntime.ReduceMemory).
		garbagePercent = 30
	)
	testkit.InOwnProcess(t, func() {
		share := testkit.Size(20, 1)
		cached := share * cachedBytes(t, networks/share, pods/share)
		need := base + cached*(100+garbagePercent)/100
		t.Logf("the caches take %d MiB, so the controller needs %d MiB", cached>>20, need>>20)
		if need > stated {
			t.Errorf("values.yaml states only %d MiB", stated>>20)
		}
	})
}
