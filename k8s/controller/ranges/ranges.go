// SPDX-License-Identifier: Apache-2.0

// Package ranges collects the addresses of the cluster's nodes, pods and Services. The controller reports Networks that
// overlap them, and picot-nat keeps the members of Networks from reaching them.
package ranges

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/client"
)

// Cluster holds the addresses of the cluster's nodes, pods and Services. Its methods are safe for concurrent use.
type Cluster struct {
	changed func([]netip.Prefix)

	mu       sync.Mutex
	nodes    map[string][]clusterRange
	services []clusterRange
	index    *rangeIndex // nil after a change, until the next search
	// nodesRead and servicesRead become true once the Nodes and the ServiceCIDRs have been listed. Until then
	// a Network may overlap addresses that are not known yet.
	nodesRead, servicesRead bool
}

// New returns an empty Cluster. It calls changed, which must not block, with the address ranges of Nodes or Services
// that were added or removed.
func New(changed func([]netip.Prefix)) *Cluster {
	return &Cluster{changed: changed, nodes: map[string][]clusterRange{}}
}

type clusterRange struct {
	prefix netip.Prefix
	name   string // describes the range in messages, such as "the pod range 10.244.1.0/24 of Node a"
}

// rangeIndex holds ranges in the order of their addresses. wide omits the single addresses.
type rangeIndex struct{ all, wide []clusterRange }

// SetNode stores the addresses and pod CIDRs of a Node. A nil Node removes them.
func (r *Cluster) SetNode(name string, o *corev1.Node) {
	var list []clusterRange
	if o != nil {
		for _, x := range o.Status.Addresses {
			if a, err := netip.ParseAddr(x.Address); err == nil {
				list = append(list, clusterRange{netip.PrefixFrom(a, a.BitLen()), fmt.Sprintf("the address %s of Node %s", a, name)})
			}
		}
		list = appendRanges(list, o.Spec.PodCIDRs, "the pod range %s of Node "+name)
	}
	r.mu.Lock()
	old := r.nodes[name]
	r.nodes[name] = list
	if o == nil {
		delete(r.nodes, name)
	}
	r.mu.Unlock()
	r.report(old, list)
}

func appendRanges(list []clusterRange, cidrs []string, format string) []clusterRange {
	for _, text := range cidrs {
		if p, err := netip.ParsePrefix(text); err == nil {
			list = append(list, clusterRange{p, fmt.Sprintf(format, p)})
		}
	}
	return list
}

// report announces that the ranges of a Node or of the Services have been replaced.
func (r *Cluster) report(old, now []clusterRange) {
	if slices.Equal(old, now) {
		return
	}
	r.mu.Lock()
	r.index = nil
	listed := r.nodesRead
	r.mu.Unlock()
	if !listed {
		return // markRead checks all Networks once, instead of once for each Node
	}
	var prefixes []netip.Prefix
	for _, x := range slices.Concat(old, now) {
		prefixes = append(prefixes, x.prefix)
	}
	r.changed(prefixes)
}

// MarkNodesRead records that SetNode was called for all Nodes.
func (r *Cluster) MarkNodesRead() { r.markRead(&r.nodesRead) }

// markRead records that the Nodes or the ServiceCIDRs have been listed. Its argument points to r.nodesRead or
// r.servicesRead. The first call for each kind causes a new check of all Networks for overlaps with the
// cluster's addresses.
func (r *Cluster) markRead(read *bool) {
	r.mu.Lock()
	was := *read
	*read = true
	r.mu.Unlock()
	if !was {
		r.changed([]netip.Prefix{netip.PrefixFrom(netip.IPv4Unspecified(), 0), netip.PrefixFrom(netip.IPv6Unspecified(), 0)})
	}
}

// ServicesEvery is the interval between two lists of the ServiceCIDRs, which rarely change.
const ServicesEvery = time.Minute

// FollowServices lists the ServiceCIDRs periodically until ctx ends.
func (r *Cluster) FollowServices(ctx context.Context, api *client.Client, log *slog.Logger) {
	for {
		if err := r.ReadServices(ctx, api); err != nil && ctx.Err() == nil {
			log.Warn("list ServiceCIDRs failed: overlaps of Networks with them are not reported", "error", err)
		}
		r.markRead(&r.servicesRead)
		if !retry.Sleep(ctx, ServicesEvery) {
			return
		}
	}
}

// ReadServices lists the ServiceCIDRs once. Kubernetes before 1.33 does not have that resource, which is not an error.
func (r *Cluster) ReadServices(ctx context.Context, api *client.Client) error {
	answer, err := api.ServiceCIDRs().List(ctx, metav1.ListOptions{TimeoutSeconds: new(int64(ServicesEvery.Seconds()))})
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}
	var list []clusterRange
	for _, item := range answer.Items {
		list = appendRanges(list, item.Spec.CIDRs, "the service range %s")
	}
	r.mu.Lock()
	old := r.services
	r.services = list
	r.mu.Unlock()
	r.report(old, list)
	return nil
}

// Overlap returns a message if one of the prefixes overlaps the addresses of the cluster's nodes, pods or
// Services, and otherwise "". If there are several overlaps, every call reports the same one. The result ok
// is false until the Nodes and the ServiceCIDRs have been listed. A Network with an external port may contain the
// addresses of nodes, because they can be hosts of its LAN.
//
// A Network should not overlap these addresses: a pod routes the Network's prefixes to picot, so it could no longer
// reach them.
func (r *Cluster) Overlap(prefixes []netip.Prefix, external bool) (message string, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	ok = r.nodesRead && r.servicesRead
	list := r.indexed().all
	if external {
		list = r.indexed().wide
	}
	for _, p := range prefixes {
		if i, found := slices.BinarySearchFunc(list, p, clusterRange.compare); found {
			return fmt.Sprintf("%s overlaps %s, which pods of this network may no longer reach by eth0: choose another prefix", p, list[i].name), ok
		}
	}
	return "", ok
}

// compare returns 0 if x overlaps p, and otherwise the order of their addresses.
func (x clusterRange) compare(p netip.Prefix) int {
	if x.prefix.Overlaps(p) {
		return 0
	}
	return x.prefix.Addr().Compare(p.Addr())
}

// Prefixes returns prefixes that cover all the ranges and do not overlap each other, in the order of their addresses.
func (r *Cluster) Prefixes() (list []netip.Prefix) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, x := range r.indexed().all {
		list = append(list, x.prefix.Masked())
	}
	return list
}

// indexed returns the current ranges in order. Hold r.mu.
func (r *Cluster) indexed() *rangeIndex {
	if r.index != nil {
		return r.index
	}
	all := slices.Clone(r.services)
	for _, list := range r.nodes {
		all = append(all, list...)
	}
	slices.SortFunc(all, func(a, b clusterRange) int {
		return cmp.Or(a.prefix.Masked().Addr().Compare(b.prefix.Masked().Addr()), cmp.Compare(a.prefix.Bits(), b.prefix.Bits()), cmp.Compare(a.name, b.name))
	})
	r.index = &rangeIndex{all: outermost(all)}
	r.index.wide = slices.DeleteFunc(slices.Clone(r.index.all), func(x clusterRange) bool { return x.prefix.IsSingleIP() })
	return r.index
}

// outermost returns those of the sorted ranges that lie in no earlier one. They do not overlap each other, so a binary
// search finds the first that overlaps a prefix.
func outermost(sorted []clusterRange) (list []clusterRange) {
	for _, x := range sorted {
		if len(list) == 0 || !list[len(list)-1].prefix.Overlaps(x.prefix) {
			list = append(list, x)
		}
	}
	return list
}

// ServiceIn describes a Service address range that overlaps p, or returns "".
func (r *Cluster) ServiceIn(p netip.Prefix) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, x := range r.services {
		if x.prefix.Overlaps(p) {
			return x.name
		}
	}
	return ""
}
