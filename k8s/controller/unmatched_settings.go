// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/source"
)

// unmatched reports the settings of Networks that match nothing, so that a limit or a denial has no effect. It
// ignores the selectors that admit too little, because pods then get an error or an Event. It also ignores the labels
// of pods, because a workload may have no pod for a while.
type unmatched struct {
	namespaces *client.Informer[*corev1.Namespace]
	listed     atomic.Bool // true once all namespaces of the first list have been noted
	found      finding.Latest
	// namespaceChanged is called after the cache of namespaces has changed. It must not block.
	namespaceChanged func(name string)

	mu      sync.Mutex
	changed changedNames
}

// changedNames holds the names of the objects that have changed since the last check.
type changedNames struct{ networks, namespaces, nodes []string }

func newUnmatched(api *client.Client, log *slog.Logger) *unmatched {
	u := &unmatched{}
	u.namespaces = client.NewInformer(api.Core().Namespaces(), client.InformerOptions[*corev1.Namespace]{
		Trim: func(n *corev1.Namespace) *corev1.Namespace {
			return &corev1.Namespace{Labels: n.Labels, DeletionTimestamp: n.DeletionTimestamp}
		},
		Changed: u.noteNamespace, Synced: func() { u.listed.Store(true) }, Log: log,
	})
	return u
}

func (u *unmatched) noteNetworks(names []string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.changed.networks = append(u.changed.networks, names...)
}

func (u *unmatched) noteNamespace(n *corev1.Namespace, _ bool) {
	u.namespaceChanged(n.Name)
	u.mu.Lock()
	defer u.mu.Unlock()
	u.changed.namespaces = append(u.changed.namespaces, n.Name)
}

func (u *unmatched) noteNode(name string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.changed.nodes = append(u.changed.nodes, name)
}

func (u *unmatched) takeChanges() changedNames {
	u.mu.Lock()
	defer u.mu.Unlock()
	taken := u.changed
	u.changed = changedNames{}
	return taken
}

// run checks the Networks that a change concerns, once a second, until ctx ends.
func (u *unmatched) run(ctx context.Context, networks *source.Networks, nodes *client.Informer[*corev1.Node]) {
	namespaceChecks := newLabelChecks(checkNamespaces)
	nodeChecks := newLabelChecks(checkNodes)
	for retry.Sleep(ctx, time.Second) {
		// Read these first, so that the changes include the whole lists.
		namespacesListed := u.listed.Load()
		nodesListed := nodes.HasSynced()

		changed := u.takeChanges()
		copyLabels(namespaceChecks, u.namespaces, changed.namespaces)
		copyLabels(nodeChecks, nodes, changed.nodes)
		for _, name := range changed.networks {
			namespaceChecks.stale[name] = true
			nodeChecks.stale[name] = true
		}
		if !namespacesListed {
			continue
		}
		found := namespaceChecks.findings(networks.Object)
		if nodesListed {
			found = append(found, nodeChecks.findings(networks.Object)...)
		}
		u.found.Set(found...)
	}
}

// copyLabels passes the current labels of the named objects to k.
func copyLabels[T client.Object](k *labelChecks, objects *client.Informer[T], names []string) {
	for _, name := range names {
		if o, exists := objects.Get(name); exists {
			k.set(name, o.GetLabels())
		} else {
			k.remove(name)
		}
	}
}

// checkNodes returns a finding if the spec.external.nodeSelector of a Network matches no Node.
func checkNodes(k *labelChecks, n *v1alpha1.Network) finding.List {
	if n.Spec.External == nil || k.anyMatches(n.Name, n.Spec.External.NodeSelector) {
		return nil
	}
	selector, _ := metav1.LabelSelectorAsSelector(n.Spec.External.NodeSelector.Standard()) // anyMatches has parsed it
	return finding.List{{
		Code: finding.NothingMatches, Object: networkRef(n.Name), Severity: finding.Problem,
		Cause:  fmt.Sprintf("spec.external.nodeSelector %q matches no node, so no member reaches the LAN", selector),
		Remedy: "correct the selector, or label the nodes",
	}}
}

// checkNamespaces returns a finding about the first setting of a Network that matches nothing. A note comes last.
// No such finding is a problem, because a tenant can cause it by deleting its namespace.
func checkNamespaces(k *labelChecks, n *v1alpha1.Network) finding.List {
	var all finding.List
	report := func(severity finding.Severity, cause, remedy string) {
		all = append(all, finding.Finding{Code: finding.NothingMatches, Object: networkRef(n.Name), Severity: severity, Cause: cause, Remedy: remedy})
	}
	checkNames := func(field string, names []string) {
		if missing := k.missing(n.Name, names); len(missing) > 0 {
			report(finding.Workload, fmt.Sprintf("%s names %s, but there is no such namespace", field, finding.Names(missing, namespacesShown)),
				"correct the name, remove it, or create the namespace")
		}
	}
	for i, g := range n.Spec.Grants {
		checkNames(fmt.Sprintf("spec.grants[%d].namespaces", i), g.Namespaces)
	}
	checkNames("spec.namespaceSelector", namesIn(n.Spec.NamespaceSelector, metav1.LabelSelectorOpNotIn))
	if isolation := n.Spec.Isolation; isolation != nil {
		denies := isolation.Deny != nil
		list, rules := "allow", isolation.Allow
		if denies {
			list, rules = "deny", isolation.Deny
		}
		for i, rule := range rules {
			field := fmt.Sprintf("spec.isolation.%s[%d]", list, i)
			for _, peer := range slices.Concat(rule.From, rule.To) {
				if !denies {
					checkNames(field, namesIn(peer.NamespaceSelector, metav1.LabelSelectorOpNotIn))
					continue
				}
				checkNames(field, namesIn(peer.NamespaceSelector, metav1.LabelSelectorOpIn))
				// A label such as "quarantine" may be meant to match nothing most of the time.
				if !k.anyMatches(n.Name, peer.NamespaceSelector) {
					report(finding.Note, "a namespaceSelector of "+field+" matches no namespace", "if the rule should deny traffic now, correct the selector or label the namespace")
				}
			}
		}
	}
	if stray := strayExclusions(&n.Spec); len(stray) > 0 {
		report(finding.Workload, fmt.Sprintf("spec.allocation.exclude has %s, which is outside spec.prefixes and so excludes nothing", stray[0]), "correct or remove it")
	}
	all = slices.Concat(all.Only(finding.Workload), all.Only(finding.Note))
	return all[:min(len(all), 1)]
}

// namesIn returns the names of namespaces that a selector lists with the operator In or NotIn. s may be nil.
func namesIn(s *v1alpha1.LabelSelector, operator metav1.LabelSelectorOperator) (names []string) {
	if s == nil {
		return nil
	}
	if name, ok := s.MatchLabels[corev1.LabelMetadataName]; ok && operator == metav1.LabelSelectorOpIn {
		names = append(names, name)
	}
	for _, e := range s.MatchExpressions {
		if e.Key == corev1.LabelMetadataName && e.Operator == operator {
			names = append(names, e.Values...)
		}
	}
	return names
}

// strayExclusions returns the entries of spec.allocation.exclude that overlap no prefix of the network.
func strayExclusions(spec *v1alpha1.NetworkSpec) (list []netip.Prefix) {
	if spec.Allocation == nil {
		return nil
	}
	for _, text := range spec.Allocation.Exclude {
		excluded, err := netip.ParsePrefix(string(text))
		overlaps := func(text v1alpha1.Prefix) bool {
			p, _ := netip.ParsePrefix(string(text)) // an invalid prefix overlaps nothing
			return p.Overlaps(excluded)
		}
		if err == nil && !slices.ContainsFunc(spec.Prefixes, overlaps) {
			list = append(list, excluded)
		}
	}
	return list
}
