// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"net/netip"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// A machine may still run after its Node and SRv6Node are deleted. The underlay may then still route its locator to
// it, and with native SRv6 it may still send from that locator. So the controller remembers the locator:
//
//   - While the node has a Lease, no other node gets the locator.
//   - After that, the pool gives it to another node only if it has no other one.
//   - If the Node registers again, it gets the locator back.

const (
	// retiredAnnotation passes these locators to the next replica, on the controller's Lease. Its value is a list of
	// "node=locator", separated by commas, the oldest first.
	retiredAnnotation = "picot.dev/retired-locators"
	// Each renewal writes the annotation, so it must be small. Beyond keptLocators, the controller forgets the nodes
	// without a Lease. It never stores more than maxStoredLocators.
	keptLocators, maxStoredLocators = 32, 512
)

// retiredLocator is the last locator of a node whose Node was deleted.
type retiredLocator struct {
	node    string
	locator netip.Prefix
}

// parseRetired decodes the value of retiredAnnotation, and skips invalid entries.
func parseRetired(text string) (list []retiredLocator) {
	for entry := range strings.SplitSeq(text, ",") {
		node, prefix, _ := strings.Cut(entry, "=")
		locator, err := netip.ParsePrefix(prefix)
		if err == nil && node != "" && isGlobalPrefix(locator, 32, 64) {
			list = append(list, retiredLocator{node, locator})
		}
	}
	return list
}

func formatRetired(list []retiredLocator) string {
	var entries []string
	for _, r := range list[max(0, len(list)-maxStoredLocators):] {
		entries = append(entries, r.node+"="+r.locator.String())
	}
	return strings.Join(entries, ",")
}

// storeRetired writes the retired locators into the controller's Lease.
func (n *nodes) storeRetired(m *metav1.ObjectMeta) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(m.Annotations, retiredAnnotation)
	if len(n.allocator.retired) > 0 {
		metav1.SetMetaDataAnnotation(m, retiredAnnotation, formatRetired(n.allocator.retired))
	}
}

// retire remembers the locator of a managed SRv6Node whose Node was deleted.
func (p *allocator) retire(name string, x nodeSpec) {
	r := retiredLocator{name, x.accepted}
	if x.managed && r.locator.IsValid() && !slices.Contains(p.retired, r) {
		p.unretire(name)
		p.retired = append(p.retired, r)
	}
}

func (p *allocator) unretire(name string) {
	p.retired = slices.DeleteFunc(p.retired, func(r retiredLocator) bool { return r.node == name })
}

// forgetOldLocators forgets the oldest locators beyond keptLocators that are no longer reserved.
func (p *allocator) forgetOldLocators() {
	excess := len(p.retired) - keptLocators
	p.retired = slices.DeleteFunc(p.retired, func(r retiredLocator) bool {
		if excess <= 0 || p.reserves(r.node) {
			return false
		}
		excess--
		return true
	})
}

// reserves reports whether only the named node may get its retired locator. A locator from a pod CIDR is free once
// the Node is back, because the underlay then routes the new pod CIDR to the node.
func (p *allocator) reserves(name string) bool {
	_, isBack := p.hosts[name]
	return p.hasLease(name) && !(isBack && p.o.PodCIDR)
}

// formerLocator returns the retired locator that a Node should get back, or the zero Prefix. Once its Lease is gone,
// the Node may be another machine, which gets no locator outside the current pool.
func (p *allocator) formerLocator(name string) netip.Prefix {
	for _, r := range p.retired {
		if r.node == name && (p.reserves(name) || p.o.Pool.Contains(r.locator.Addr())) {
			return r.locator
		}
	}
	return netip.Prefix{}
}

// reservedBy returns another node for which a retired locator that overlaps l is reserved, or "".
func (p *allocator) reservedBy(name string, l netip.Prefix) string {
	for _, r := range p.retired {
		if r.node != name && r.locator.Overlaps(l) && p.reserves(r.node) {
			return r.node
		}
	}
	return ""
}

func (p *allocator) isRetired(l netip.Prefix) bool {
	return slices.ContainsFunc(p.retired, func(r retiredLocator) bool { return r.locator.Overlaps(l) })
}
