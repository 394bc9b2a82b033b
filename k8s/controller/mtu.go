// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/mtu"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/source"
)

// This file chooses the default MTU of Networks, and finds the nodes that cannot carry a Network's MTU.

// waitForMTUs is how long after its election the replica waits for all nodes to publish their underlay MTU.
// Without this wait, the agent that starts first in a new cluster would fix the MTU of the Networks from its
// own node alone. The wait has an end, because picot may never run on some nodes.
const waitForMTUs = time.Minute

// mtuSummary describes which packet sizes the nodes of the cluster can carry.
type mtuSummary struct {
	known      bool      // false while the lists of Nodes and SRv6Nodes are incomplete
	defaultMTU int       // the MTU for a Network that has none yet; 0 while it is too early to choose one
	narrowest  mtu.Limit // the node that carries the shortest packets
	// replacement is the MTU for a Network whose default no longer fits. Unlike defaultMTU, it assumes nothing about
	// nodes that are dead or have published no MTU.
	replacement int
}

// summarizeMTUs computes the summary of the given nodes. If wait is true, it chooses no default MTU until
// every node has published its underlay MTU. Otherwise one such node is enough.
func summarizeMTUs(all []*model.Node, wait bool) mtuSummary {
	s := mtuSummary{known: true, narrowest: mtu.Published(slices.Values(all))}
	published := 0
	s.replacement = mtu.Default(slices.Values(slices.DeleteFunc(slices.Clone(all), func(n *model.Node) bool { return n.Dead || n.UnderlayMTU == 0 })))
	for _, n := range all {
		if n.UnderlayMTU != 0 {
			published++
		}
	}
	if published > 0 && (!wait || published == len(all)) {
		s.defaultMTU = min(max(mtu.Default(slices.Values(all)), 1), math.MaxUint16)
	}
	return s
}

// mtuSummary summarizes the SRv6Nodes, and the Nodes that are about to get one. Hold n.mu.
func (n *nodes) mtuSummary() mtuSummary {
	if !n.listed() {
		return mtuSummary{}
	}
	all := make([]*model.Node, 0, len(n.stored))
	for _, x := range n.stored {
		all = append(all, x.parsed)
	}
	for _, name := range n.allocator.missing(n.stored) {
		all = append(all, &model.Node{Name: name})
	}
	return summarizeMTUs(all, time.Since(n.elected) < waitForMTUs)
}

// mtus passes the latest mtuSummary from the goroutine that checks the nodes to the goroutines that write the
// status of Networks.
type mtus struct {
	changed func() // called when the summary has changed; it must not block

	mu      sync.Mutex
	summary mtuSummary
}

func (m *mtus) set(s mtuSummary) {
	m.mu.Lock()
	old := m.summary
	m.summary = s
	m.mu.Unlock()
	if s != old {
		m.changed()
	}
}

func (m *mtus) get() mtuSummary {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.summary
}

// setMTU sets the fields mtu and defaultMTU in next, the new status of the Network x. A default MTU that is
// already in the status stays there, unless the Network has a spec.mtu or a node cannot carry that default.
func (s mtuSummary) setMTU(x *source.NetworkObject, next *v1alpha1.NetworkStatus) {
	if x.SpecMTU != 0 {
		next.MTU = x.SpecMTU
		next.DefaultMTU = 0
		return
	}
	next.MTU = 0
	if next.DefaultMTU != 0 && !s.narrowest.Fits(int(next.DefaultMTU)) {
		next.DefaultMTU = int32(max(s.replacement, 1))
	}
	if chosen := cmp.Or(int(next.DefaultMTU), s.defaultMTU); chosen != 0 {
		network := model.Network{Prefixes: x.Prefixes}
		next.MTU = int32(max(chosen, network.MinMTU()))
	}
	next.DefaultMTU = next.MTU
}

// lowDefault returns a note if a Network would now get a higher default MTU than the one in its status. That is the
// only trace that remains of a narrow node which has lowered the default.
func (s mtuSummary) lowDefault(name string, status *v1alpha1.NetworkStatus) finding.List {
	if status.DefaultMTU == 0 || int(status.DefaultMTU) >= s.defaultMTU {
		return nil
	}
	return finding.List{{
		Code: finding.DefaultMTULow, Object: networkRef(name), Severity: finding.Note,
		Cause:  fmt.Sprintf("its default MTU is %d, although all nodes can now carry %d", status.DefaultMTU, s.defaultMTU),
		Remedy: "to raise it for new pods, run kubectl patch pnet " + name + ` --subresource status --type merge -p '{"status":{"defaultMTU":null}}'`,
	}}
}

// tooLarge returns the condition MTUTooLarge and its finding for a Network with the given MTU. If every node can
// carry that MTU, there is no finding, and the message of the condition is empty.
func (s mtuSummary) tooLarge(name string, x *source.NetworkObject, size int32) (metav1.Condition, finding.List) {
	c := metav1.Condition{Type: v1alpha1.ConditionMTUTooLarge, Status: metav1.ConditionTrue, Reason: "UnderlayMTU"}
	f, found := s.narrowest.Check(&model.Network{Name: name, MTU: int(size), Prefixes: x.Prefixes})
	if !found || size == 0 { // 0 means that the MTU is not chosen yet
		return c, nil
	}
	c.Message = f.Text()
	return c, finding.List{f}
}
