// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/k8s/source"
	"picot.dev/picot/k8s/writer"
)

type definition = client.NetworkAttachmentDefinition

// maxDefinitions is the maximum number of namespaces that get a definition of one Network. With policies, every agent
// watches all definitions, so the selector {} must not multiply them without limit.
const maxDefinitions = 256

// asksForDefinitions reports whether a Network needs any generated definition. nat is the setting of that name.
func asksForDefinitions(n *v1alpha1.Network, nat bool) bool {
	return n.Spec.AttachmentDefinitions == v1alpha1.AttachmentDefinitionsGenerate || (nat && n.Spec.NAT != nil)
}

// definitionNamespaces returns the sorted namespaces that get a definition of a Network. tooMany is true if the
// selected namespaces get none, because they exceed maxDefinitions. The namespace of the Network's routers gets one even then.
func definitionNamespaces(namespaces *labelChecks, n *v1alpha1.Network, nat bool) (names []string, tooMany bool) {
	if n.Spec.AttachmentDefinitions == v1alpha1.AttachmentDefinitionsGenerate {
		names, tooMany = namespaces.allMatches(n.Name, n.Spec.NamespaceSelector, maxDefinitions)
	}
	routers := []string{wellknown.NATNamespace}
	if nat && n.Spec.NAT != nil && len(namespaces.missing(n.Name, routers)) == 0 {
		names = append(names, routers...)
		slices.Sort(names)
	}
	return slices.Compact(names), tooMany
}

// generator compares the Networks and namespaces with the stored definitions, and creates the missing ones. It is a
// writer.Decider.
type generator struct {
	networks *source.Networks
	nat      bool // the setting nat
	stored   *client.Informer[*definition]
	writer   *writer.Writer[types.NamespacedName]
	missing  sync.Map // the missingDefinitions of each Network that has some, by its name
	found    finding.Latest
	woken    wakeup

	// These hold the names of the objects that have changed since the last check.
	changedNetworks, changedNamespaces nameSet
}

// missingDefinitions holds the sorted namespaces that lack a definition of the Network with a UID.
type missingDefinitions struct {
	uid        types.UID
	namespaces []string
}

// nameSet passes names from any goroutine to another one.
type nameSet struct {
	mu    sync.Mutex
	names map[string]bool
}

func (s *nameSet) add(names ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.names == nil {
		s.names = map[string]bool{}
	}
	for _, name := range names {
		s.names[name] = true
	}
}

// take empties the set, and returns its names.
func (s *nameSet) take() map[string]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	taken := s.names
	s.names = nil
	return taken
}

func (g *generator) noteDefinition(d *definition, _ bool) {
	g.changedNetworks.add(d.Name)
	g.woken.signal()
	g.writer.Touch(types.NamespacedName{Namespace: d.Namespace, Name: d.Name})
}

// run checks the Networks that a change concerns, until ctx ends. It does so at once, because a pod is often created
// together with its Network, and fails while the definition is missing.
func (g *generator) run(ctx context.Context, namespaces *client.Informer[*corev1.Namespace]) {
	if !g.stored.WaitForSync(ctx) || !namespaces.WaitForSync(ctx) {
		return
	}
	checks := newLabelChecks(g.check)
	g.changedNetworks.add(g.networks.Names()...)
	for _, n := range namespaces.List() {
		g.changedNamespaces.add(n.Name)
	}
	for {
		for name := range g.changedNamespaces.take() {
			// A terminating namespace accepts no new object.
			if n, exists := namespaces.Get(name); exists && n.DeletionTimestamp == nil {
				checks.set(name, n.Labels)
			} else {
				checks.remove(name)
			}
		}
		maps.Copy(checks.stale, g.changedNetworks.take())
		for name := range checks.stale {
			g.missing.Delete(name)
		}
		g.found.Set(checks.findings(g.networks.Object)...)
		select {
		case <-g.woken:
		case <-ctx.Done():
			return
		}
	}
}

// check queues the missing definitions of a Network, and returns its findings.
func (g *generator) check(namespaces *labelChecks, n *v1alpha1.Network) (found finding.List) {
	// During a foreground deletion the garbage collector would delete each new definition again. It then removes its
	// finalizer, and a Network that its members still keep gets the definitions back.
	if !asksForDefinitions(n, g.nat) || (n.DeletionTimestamp != nil && slices.Contains(n.Finalizers, metav1.FinalizerDeleteDependents)) {
		return nil
	}
	wanted, tooMany := definitionNamespaces(namespaces, n, g.nat)
	var missing, taken []string
	for _, namespace := range wanted {
		if d, exists := g.stored.Get(namespace + "/" + n.Name); !exists {
			missing = append(missing, namespace)
		} else if leadsElsewhere(d) {
			taken = append(taken, namespace)
		}
	}
	if len(missing) > 0 {
		g.missing.Store(n.Name, missingDefinitions{n.UID, missing})
	}
	for _, namespace := range missing {
		g.writer.Enqueue(types.NamespacedName{Namespace: namespace, Name: n.Name}, writer.Static)
	}
	// Tenants can cause both findings, so neither is a problem of the cluster.
	if tooMany {
		found = append(found, finding.Finding{
			Code: finding.TooManyNamespaces, Object: networkRef(n.Name), Severity: finding.Workload,
			Cause:  fmt.Sprintf("it selects more than %d namespaces, so picot generates no further NetworkAttachmentDefinitions", maxDefinitions),
			Remedy: "narrow spec.namespaceSelector, or remove spec.attachmentDefinitions and write the definitions yourself",
		})
	}
	if len(taken) > 0 {
		found = append(found, finding.Finding{
			Code: finding.DefinitionTaken, Object: networkRef(n.Name), Severity: finding.Workload,
			Cause: fmt.Sprintf("the NetworkAttachmentDefinition %s in namespace %s does not attach pods to this Network",
				n.Name, finding.Names(taken, namespacesShown)),
			Remedy: "delete that definition if no workload needs it, or write one with another name for this Network",
		})
	}
	return found
}

// leadsElsewhere reports whether a definition is known not to attach pods to the Network with its own name.
func leadsElsewhere(d *definition) bool {
	networks, known := (*multus.Definition)(d).Networks()
	return known && !slices.Contains(networks, d.Name)
}

// trimDefinition keeps only the result of leadsElsewhere, because a configuration can be large.
func trimDefinition(d *definition) *definition {
	if leadsElsewhere(d) {
		return &definition{Spec: json.RawMessage(`{"config":"{}"}`)}
	}
	return &definition{}
}

// Decide implements writer.Decider.
func (g *generator) Decide(key types.NamespacedName) writer.Op {
	value, _ := g.missing.Load(key.Name)
	missing, _ := value.(missingDefinitions)
	_, wanted := slices.BinarySearch(missing.namespaces, key.Namespace)
	if _, exists := g.stored.Get(key.String()); exists || !wanted {
		return writer.Op{}
	}
	return writer.Op{
		Verb: writer.Create, Resource: client.Resource{Name: client.ResourceDefinitions, Namespace: key.Namespace},
		Name: key.Name, Object: plainDefinition(key, missing.uid),
	}
}

// Shows implements writer.Decider.
func (g *generator) Shows(key types.NamespacedName, _ writer.Result) bool {
	_, exists := g.stored.Get(key.String())
	return exists
}

// plainDefinition returns the definition of a Network. The admission policy picot-controller compares its text.
//
// It has none of the Network's labels and annotations, because Argo CD would take it for its own and prune it. Its owner
// reference lacks blockOwnerDeletion, which needs a further right on OpenShift.
func plainDefinition(key types.NamespacedName, network types.UID) *definition {
	config := fmt.Sprintf(`{"cniVersion":"1.0.0","type":"picot","name":%[1]q,"network":%[1]q}`, key.Name)
	return &definition{
		Namespace: key.Namespace, Name: key.Name, Labels: map[string]string{wellknown.ManagedByLabel: wellknown.ManagedByPicot},
		OwnerReferences: []metav1.OwnerReference{{APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindNetwork, Name: key.Name, UID: network}},
		Spec:            fmt.Appendf(nil, `{"config":%q}`, config),
	}
}
