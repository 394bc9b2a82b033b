// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"bytes"
	"strings"

	"k8s.io/apimachinery/pkg/util/validation"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/yamlfile"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/policy"
	"picot.dev/picot/k8s/resolve"
)

// mayHidePolicy reports whether a refused object may be or contain a policy, or a Namespace whose name is unknown. If
// the object is understood, only those that it contains count.
func (d *decoder) mayHidePolicy(o *yamlfile.Object, understood bool) bool {
	// Text with a zero byte is in an unknown encoding, and may be anything, as may objects that were skipped.
	if bytes.IndexByte(o.Text, 0) >= 0 || (o.Err != nil && o.Err.SkipsObjects) {
		return true
	}
	for c := range o.Nested() {
		if t := traitsOf(c); t.mayBePolicy() || t.mayBeNamespace() {
			return true
		}
	}
	if understood {
		return false
	}
	// A selector of namespaces already fails closed for a refused Namespace whose name is known.
	named := d.c.refused[model.Ref{Kind: o.Kind, Name: o.Name}] && o.Kind == resolve.KindNamespace &&
		len(validation.IsDNS1123Label(o.Name)) == 0
	t := traitsOf(o.Own())
	return t.mayBePolicy() || (t.mayBeNamespace() && !named)
}

// traits are the fields of a refused object that tell what it was meant to be.
type traits struct {
	policyKind, policyVersion, policyFor, policySpec bool
	namespaceKind, coreVersion                       bool

	readKind     bool // it has a kind that picot reads, other than that of a policy
	notNamespace bool // it has a kind that rules out a Namespace
	metadata     int  // more than one means that objects have run together
}

func traitsOf(c yamlfile.Candidate) (t traits) {
	for key, value := range c {
		switch strings.ToLower(key) {
		case "kind":
			// The core API has no other kind that begins like Namespace.
			t.notNamespace = t.notNamespace || (value != "" && !strings.HasPrefix(value, resolve.KindNamespace))
			t.policyKind = t.policyKind || yamlfile.IsKind(value, model.KindPolicy, "MultiNetworkPolicies")
			t.namespaceKind = t.namespaceKind || yamlfile.IsKind(value, resolve.KindNamespace)
			t.readKind = t.readKind || yamlfile.IsKind(value, resolve.KindNamespace, v1alpha1.KindNetwork,
				v1alpha1.KindNetworkEndpoint, v1alpha1.KindSRv6Node, v1alpha1.KindFDBEntry, v1alpha1.KindNeighbor)
		case "apiversion":
			t.policyVersion = t.policyVersion || strings.EqualFold(value, policy.APIVersion)
			t.coreVersion = t.coreVersion || value == "v1"
		case "metadata":
			t.metadata++
		case policy.ForAnnotation:
			t.policyFor = true
		case "podselector", "policytypes", "ingress", "egress":
			t.policySpec = true
		}
	}
	return t
}

// mayBePolicy needs only one trait, because the mistake may be in the others. It needs two to overrule a valid kind.
// The spec alone is not enough, because a NetworkPolicy for the cluster's own network has the same.
func (t traits) mayBePolicy() bool {
	marked := t.policyVersion || t.policyFor
	if t.readKind && t.metadata <= 1 {
		marked = (t.policyVersion && t.policyFor) || (marked && t.policySpec)
	}
	return t.policyKind || marked
}

func (t traits) mayBeNamespace() bool {
	return t.namespaceKind || (t.coreVersion && !t.notNamespace && t.metadata > 0)
}
