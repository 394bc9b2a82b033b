// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/selection"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// labelChecks compares the settings of Networks with the objects of one kind, namespaces or Nodes. A cluster may have
// many of both, so it records on which objects each result depends, and repeats only the checks that a change concerns.
type labelChecks struct {
	check func(*labelChecks, *v1alpha1.Network) finding.List

	labels  map[string]labels.Set // by the object's name
	members sets[labelGroup]      // the objects of each group

	found   map[string]finding.List // by the Network's name
	read    map[string][]labelGroup // the groups on which the result of each Network depends
	readers sets[labelGroup]        // the inverse of read
	stale   map[string]bool         // the Networks that must be checked again

	// matched has an object that matches, or "", for each selector's text since the last change of an object or a
	// Network. Networks from one template share a selector that may have to visit all objects.
	matched map[string]string
	visits  int // counts the objects that selectors have visited
}

// labelGroup stands for the objects with a label. Without a value, it stands for those with any value of the
// key, and without a key for all objects.
type labelGroup struct{ key, value string }

func objectNamed(name string) labelGroup {
	return labelGroup{corev1.LabelMetadataName, name}
}

// sets holds a set of names for each key.
type sets[K comparable] map[K]map[string]bool

func (s sets[K]) add(k K, name string) {
	if s[k] == nil {
		s[k] = map[string]bool{}
	}
	s[k][name] = true
}

func (s sets[K]) remove(k K, name string) {
	delete(s[k], name)
	if len(s[k]) == 0 {
		delete(s, k)
	}
}

func newLabelChecks(check func(*labelChecks, *v1alpha1.Network) finding.List) *labelChecks {
	return &labelChecks{
		labels: map[string]labels.Set{}, members: sets[labelGroup]{}, found: map[string]finding.List{},
		read: map[string][]labelGroup{}, readers: sets[labelGroup]{}, stale: map[string]bool{},
		matched: map[string]string{}, check: check,
	}
}

// remove deletes an object.
func (k *labelChecks) remove(name string) {
	clear(k.matched)
	for _, g := range groupsOf(k.labels[name]) {
		k.members.remove(g, name)
	}
	delete(k.labels, name)
	// A result that the old labels have decided depends on the object's name.
	maps.Copy(k.stale, k.readers[objectNamed(name)])
}

// set stores the labels of an object.
func (k *labelChecks) set(name string, now labels.Set) {
	if old, exists := k.labels[name]; exists && maps.Equal(old, now) {
		return // a kubelet updates the status of its Node every few minutes
	}
	k.remove(name)
	k.labels[name] = now
	for _, g := range groupsOf(now) {
		k.members.add(g, name)
		maps.Copy(k.stale, k.readers[g])
	}
}

// groupsOf returns the groups of an object with the given labels.
func groupsOf(set labels.Set) []labelGroup {
	groups := []labelGroup{{}}
	for key, value := range set {
		groups = append(groups, labelGroup{key: key}, labelGroup{key, value})
	}
	return groups
}

// findings checks the stale Networks, and returns the findings of all. network returns nil for a deleted one.
func (k *labelChecks) findings(network func(name string) *v1alpha1.Network) finding.List {
	for name := range k.stale {
		for _, g := range k.read[name] {
			k.readers.remove(g, name)
		}
		delete(k.read, name)
		delete(k.found, name)
		n := network(name)
		if n == nil {
			continue
		}
		if found := k.check(k, n); len(found) > 0 {
			k.found[name] = found
		}
	}
	k.matched = map[string]string{}
	k.stale = map[string]bool{} // a cleared map keeps its size, and the next loop would visit all of it
	return slices.Concat(slices.Collect(maps.Values(k.found))...)
}

func (k *labelChecks) dependsOn(network string, g labelGroup) {
	k.read[network] = append(k.read[network], g)
	k.readers.add(g, network)
}

// missing returns those names in a Network's settings that no object has.
func (k *labelChecks) missing(network string, names []string) (list []string) {
	for _, name := range names {
		k.dependsOn(network, objectNamed(name))
		if _, exists := k.labels[name]; !exists && name != model.AllNamespaces {
			list = append(list, name)
		}
	}
	return list
}

// anyMatches reports whether a selector of a Network matches an object. It also returns true if the selector is
// absent or invalid.
func (k *labelChecks) anyMatches(network string, s *v1alpha1.LabelSelector) bool {
	selector, err := metav1.LabelSelectorAsSelector(s.Standard())
	if s == nil || err != nil {
		return true
	}
	groups := k.candidates(selector)
	name, known := k.matched[selector.String()]
	if !known {
		name = k.firstMatch(selector, groups)
		k.matched[selector.String()] = name
	}
	if name != "" {
		k.dependsOn(network, objectNamed(name))
		return true
	}
	for _, g := range groups {
		k.dependsOn(network, g)
	}
	return false
}

// firstMatch returns an object of the groups that the selector matches, or "".
func (k *labelChecks) firstMatch(selector labels.Selector, groups []labelGroup) string {
	for _, g := range groups {
		for name := range k.members[g] {
			k.visits++
			if selector.Matches(k.labels[name]) {
				return name
			}
		}
	}
	return ""
}

// allMatches returns the sorted objects that a selector of a Network matches. It returns none if the selector is absent
// or invalid, or if it matches more than limit objects. tooMany reports the last case.
func (k *labelChecks) allMatches(network string, s *v1alpha1.LabelSelector, limit int) (names []string, tooMany bool) {
	selector, err := metav1.LabelSelectorAsSelector(s.Standard())
	if s == nil || err != nil {
		return nil, false
	}
	groups := k.candidates(selector)
	for _, g := range groups {
		for name := range k.members[g] {
			k.visits++
			if !selector.Matches(k.labels[name]) {
				continue
			}
			k.dependsOn(network, objectNamed(name))
			if len(names) == limit {
				return nil, true
			}
			names = append(names, name)
		}
	}
	for _, g := range groups {
		k.dependsOn(network, g)
	}
	slices.Sort(names)
	return names, false
}

// candidates returns groups that contain every object that the selector can match, and as few others as it can.
func (k *labelChecks) candidates(selector labels.Selector) []labelGroup {
	best := []labelGroup{{}}
	fewest := len(k.labels) + 1
	requirements, _ := selector.Requirements()
	for _, r := range requirements {
		var groups []labelGroup
		switch r.Operator() {
		case selection.Exists:
			groups = []labelGroup{{key: r.Key()}}
		case selection.Equals, selection.In:
			for value := range r.Values() {
				groups = append(groups, labelGroup{r.Key(), value})
			}
		default:
			continue
		}
		size := 0
		for _, g := range groups {
			size += len(k.members[g])
		}
		if size < fewest {
			best, fewest = groups, size
		}
	}
	return best
}
