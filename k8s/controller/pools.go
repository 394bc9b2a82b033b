// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/tools/cache"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/ipam"
)

// These constants keep writes of a Network's address usage (status.pools) rare, because every node receives
// each update of a Network.
const (
	poolRound = time.Second
	// poolsPerRound is the maximum number of Networks whose address usage is written during one poolRound. Of
	// the Networks whose PoolFull condition has not changed, at most one is written.
	poolsPerRound = 10
	// poolWriteEvery is the minimum time between two writes of one Network's address usage. A change of the
	// PoolFull condition does not wait for it.
	poolWriteEvery = 10 * time.Second
)

// pools counts the allocated addresses of each network, and writes them to its status.
type pools struct {
	client *client.Client
	report func([]ipam.Usage)
	log    *slog.Logger

	mu       sync.Mutex
	networks map[string]*v1alpha1.Network
	// The map static holds, for each network, the addresses of its static Neighbors. It is nil until the
	// Neighbors have been listed.
	static    map[string]map[netip.Addr]bool
	dirty     map[string]bool // the networks whose allocated addresses must be counted again
	usage     map[string][]ipam.Usage
	unwritten map[string]bool // networks whose status.pools may differ from the latest count of their addresses

	// The map attempted holds the time of the last attempt to write each Network's address usage. Only the
	// goroutine of pools.run uses it.
	attempted map[string]time.Time
}

func newPools(c *client.Client, report func([]ipam.Usage), log *slog.Logger) *pools {
	if report == nil {
		report = func([]ipam.Usage) {}
	}
	return &pools{client: c, report: report, log: log, networks: map[string]*v1alpha1.Network{}, dirty: map[string]bool{},
		usage: map[string][]ipam.Usage{}, unwritten: map[string]bool{}, attempted: map[string]time.Time{}}
}

// run counts the addresses and writes the status of Networks until ctx ends.
func (p *pools) run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer p.report(nil)
	wg.Go(func() {
		client.NewInformer(p.client.Networks(), client.InformerOptions[*v1alpha1.Network]{Changed: p.setNetwork, Log: p.log}).Run(ctx)
	})
	wg.Go(func() { p.followNeighbors(ctx) })
	tick := time.NewTicker(poolRound)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		p.count()
		for _, n := range p.due(time.Now()) {
			if err := p.write(ctx, n); client.IgnoreOutdated(err) != nil && ctx.Err() == nil {
				p.log.Warn("write the usage of a Network's addresses", "network", n.Name, "error", err)
			}
		}
	}
}

func (p *pools) setNetwork(n *v1alpha1.Network, gone bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.networks[n.Name], p.dirty[n.Name] = n, true
	if gone {
		delete(p.networks, n.Name)
	}
}

// followNeighbors watches all Neighbors until ctx ends. It uses no informer, because an informer
// would keep every Neighbor of the cluster in memory.
func (p *pools) followNeighbors(ctx context.Context) {
	client.Reflect(ctx, p.log, v1alpha1.ResourceNeighbors, &cache.ListWatch{
		ListWithContextFunc: func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
			return p.client.Neighbors().List(ctx, o)
		},
		WatchFuncWithContext: func(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
			return p.client.Stream(ctx, client.Resource{Name: v1alpha1.ResourceNeighbors}, o, decodeNeighborSpec)
		},
	}, &v1alpha1.Neighbor{}, neighborStore{p})
}

// decodeNeighborSpec decodes only a Neighbor's spec, and the metadata that client-go's reflector needs. That
// saves memory, because the first list has every Neighbor of the cluster.
func decodeNeighborSpec(_ watch.EventType, object []byte) (runtime.Object, error) {
	var o struct {
		Metadata struct {
			Name, ResourceVersion string
			// The annotations are decoded for client-go's reflector. The API server uses an annotation to
			// signal that a watch has sent all existing objects.
			Annotations map[string]string
		}
		Spec v1alpha1.NeighborSpec
	}
	err := json.Unmarshal(object, &o)
	m := &o.Metadata
	return &v1alpha1.Neighbor{ObjectMeta: metav1.ObjectMeta{Name: m.Name, ResourceVersion: m.ResourceVersion, Annotations: m.Annotations}, Spec: o.Spec}, err
}

// neighborStore is a cache.ReflectorStore that keeps only the addresses of static Neighbors, in pools.static.
type neighborStore struct{ *pools }

func (s neighborStore) Add(o any) error    { return s.set(o, false) }
func (s neighborStore) Update(o any) error { return s.set(o, false) }
func (s neighborStore) Delete(o any) error { return s.set(o, true) }
func (s neighborStore) Resync() error      { return nil }

func (s neighborStore) set(o any, gone bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.setNeighbor(o.(*v1alpha1.Neighbor), gone)
	return nil
}

func (s neighborStore) Replace(list []any, _ string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.static = map[string]map[netip.Addr]bool{}
	for name := range s.networks {
		s.dirty[name] = true
	}
	for _, o := range list {
		s.setNeighbor(o.(*v1alpha1.Neighbor), false)
	}
	return nil
}

func (p *pools) setNeighbor(n *v1alpha1.Neighbor, gone bool) {
	network, static := string(n.Spec.Network), !gone && n.Spec.Source == v1alpha1.SourceStatic
	ip, err := netip.ParseAddr(string(n.Spec.IP))
	if err != nil || p.static[network][ip] == static {
		return
	}
	p.dirty[network] = true
	switch {
	case !static:
		if delete(p.static[network], ip); len(p.static[network]) == 0 {
			delete(p.static, network)
		}
	case p.static[network] == nil:
		p.static[network] = map[netip.Addr]bool{ip: true}
	default:
		p.static[network][ip] = true
	}
}

// count recounts the addresses of the networks that changed, and reports the usage of all networks.
func (p *pools) count() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.static == nil || len(p.dirty) == 0 {
		return
	}
	for name := range p.dirty {
		delete(p.dirty, name)
		n := p.networks[name]
		if n == nil {
			delete(p.usage, name)
			delete(p.unwritten, name)
			delete(p.attempted, name)
			continue
		}
		pool, err := ipam.PoolOf(n)
		if err != nil {
			// The last count belongs to an earlier spec, so it must not be written with this generation.
			delete(p.unwritten, name)
			continue
		}
		p.usage[name], p.unwritten[name] = pool.Usage(maps.Keys(p.static[name])), true
	}
	var all []ipam.Usage
	for _, name := range slices.Sorted(maps.Keys(p.usage)) {
		all = append(all, p.usage[name]...)
	}
	p.report(all)
}

// due returns the Networks whose address usage should be written now, as copies with the new status.
func (p *pools) due(now time.Time) (list []*v1alpha1.Network) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for name := range p.unwritten {
		stored := p.networks[name]
		if stored == nil || p.dirty[name] {
			continue
		}
		n := stored.DeepCopy()
		urgent := setPools(n, p.usage[name])
		switch {
		case !urgent && slices.Equal(n.Status.Pools, stored.Status.Pools):
			delete(p.unwritten, name)
		case urgent || len(list) == 0 && now.Sub(p.attempted[name]) >= poolWriteEvery:
			p.attempted[name] = now
			if list = append(list, n); len(list) == poolsPerRound {
				return list
			}
		}
	}
	return list
}

// setPools sets status.pools and the condition PoolFull of the Network n from usage. It reports whether the
// condition changed.
func setPools(n *v1alpha1.Network, usage []ipam.Usage) bool {
	n.Status.Pools = nil
	if len(usage) == 0 {
		return meta.RemoveStatusCondition(&n.Status.Conditions, v1alpha1.ConditionPoolFull)
	}
	full := metav1.Condition{Type: v1alpha1.ConditionPoolFull, Status: metav1.ConditionFalse, Reason: "AddressesFree",
		Message: "addresses are free", ObservedGeneration: n.Generation}
	for _, u := range usage {
		n.Status.Pools = append(n.Status.Pools, v1alpha1.PoolStatus{Family: u.Family, Allocated: int64(u.Taken), Free: int64(u.Size - u.Taken)})
		if err := u.Err(); err != nil {
			full.Status, full.Reason, full.Message = metav1.ConditionTrue, "NoFreeAddress", err.Error()
		}
	}
	return meta.SetStatusCondition(&n.Status.Conditions, full)
}

// write stores the address usage (status.pools) and the conditions of a Network in the API server. It fails
// if the Network has changed since it was read.
func (p *pools) write(ctx context.Context, n *v1alpha1.Network) error {
	patch := client.MergePatch(client.VersionOf(n), map[string]any{"status": map[string]any{"conditions": n.Status.Conditions, "pools": n.Status.Pools}})
	_, err := p.client.Networks().Patch(ctx, n.Name, types.MergePatchType, patch, metav1.PatchOptions{}, "status")
	return err
}
