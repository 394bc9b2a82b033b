// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/request"
)

// Rules select a VM by the labels of its pod. KubeVirt copies labels from the VM's template to the instance at each
// start, and from the instance to each new pod. By default it passes on no later change. So a label in only some of
// these places has no effect, or loses it in the next migration. This file reports that if a rule depends on the label.

// maxStrayLabels is the number of labels that the agent reports for one VM.
const maxStrayLabels = 4

// labelRule is a pod selector of a policy, an isolation rule or a grant.
type labelRule struct {
	name     string
	selector model.Selector
	grant    bool // a grant goes by the labels with which the pod started
}

// labelRules returns the selectors of a Network and its policies that can apply to the pods of a namespace. It sorts
// the policies, so that a finding keeps its text.
func labelRules(n *model.Network, policies []model.Policy, namespace string) (rules []labelRule) {
	add := func(name string, namespaces, pods model.Selector) {
		matches, known := namespaces.MatchesNamespace(namespace, nil)
		if len(pods) > 0 && (matches || !known) {
			rules = append(rules, labelRule{name: name, selector: pods})
		}
	}
	slices.SortFunc(policies, func(a, b model.Policy) int { return cmp.Compare(a.Name, b.Name) })
	for _, p := range policies {
		name := "a policy of another namespace"
		if p.Namespace == namespace {
			name = "policy " + p.Name
			add(name, nil, p.Pods)
		}
		for _, r := range slices.Concat(p.Ingress.Rules, p.Egress.Rules) {
			for _, peer := range r.Peers {
				add(name, peer.Namespaces, peer.Pods)
			}
		}
	}
	for _, r := range n.Isolation.Rules {
		for _, peer := range slices.Concat(r.From, r.To) {
			add("an isolation rule of Network "+n.Name, peer.Namespaces, peer.Pods)
		}
	}
	for _, g := range n.Grants {
		if len(g.PodLabels) > 0 && g.Covers(namespace) {
			r := labelRule{name: "a grant of Network " + n.Name, grant: true}
			for _, key := range slices.Sorted(maps.Keys(g.PodLabels)) {
				r.selector = append(r.selector, model.Requirement{Key: key, Values: []string{g.PodLabels[key]}})
			}
			rules = append(rules, r)
		}
	}
	return rules
}

// setByKubeVirt reports whether KubeVirt keeps a label of instances and pods up to date by itself.
func setByKubeVirt(key string) bool {
	name, ok := strings.CutPrefix(key, request.KubeVirtGroup+"/")
	return ok && slices.Contains([]string{"nodeName", "migrationTargetNodeName", "migrationJobUID", "outdatedLauncherImage"}, name)
}

// podLabelsFrom returns the labels that a new pod of the VM gets if its instance has the given ones. atStart holds
// those with which the current pod started. KubeVirt and webhooks have added some of these, and will add them again.
func podLabelsFrom(vm *request.VM, given, atStart map[string]string) map[string]string {
	labels := map[string]string{}
	for key, value := range atStart {
		if _, copied := vm.Instance.Labels[key]; !copied {
			labels[key] = value
		}
	}
	maps.Copy(labels, given)
	return labels
}

// disputed returns the key of a label because of which the rule selects only one of two sets of labels, or "".
func (r *labelRule) disputed(a, b map[string]string) (key string) {
	selectsA, selectsB := true, true
	for _, x := range r.selector {
		if setByKubeVirt(x.Key) {
			continue
		}
		holds := func(labels map[string]string) bool {
			value, ok := labels[x.Key]
			return x.Holds(value, ok)
		}
		selectsA = selectsA && holds(a)
		selectsB = selectsB && holds(b)
		if holds(a) != holds(b) {
			key = x.Key
		}
	}
	if selectsA == selectsB {
		return ""
	}
	return key
}

func describeLabel(labels map[string]string, key string) string {
	if value, ok := labels[key]; ok {
		return fmt.Sprintf("%q", value)
	}
	return "unset"
}

// strayLabels returns a defect for each label on which a rule depends, and in which a VM, its instance and its pod
// differ. The pod has the labels "now", and started with atStart.
func strayLabels(vm *request.VM, rules []labelRule, now, atStart map[string]string, restart string) (found []defect) {
	migrated := podLabelsFrom(vm, vm.Instance.Labels, atStart)
	restarted, meant := migrated, migrated
	if vm.Machine != nil {
		restarted = podLabelsFrom(vm, vm.Machine.TemplateLabels, atStart)
		meant = map[string]string{}
		maps.Copy(meant, vm.Machine.Labels)
		maps.Copy(meant, restarted)
	}
	reported := map[string]bool{"": true}
	for _, r := range rules {
		inEffect := now
		if r.grant {
			inEffect = atStart
		}
		key := cmp.Or(r.disputed(inEffect, migrated), r.disputed(inEffect, restarted))
		var d defect
		if key != "" {
			d = unevenLabel(vm, &r, key, inEffect, restart)
		} else {
			key = r.disputed(restarted, meant)
			d.Cause = fmt.Sprintf("%s selects by the label %s, which does not reach the pod from metadata of the VirtualMachine", r.name, key)
			d.Remedy = "set it in spec.template.metadata, and " + restart
		}
		if !reported[key] && len(found) < maxStrayLabels {
			reported[key] = true
			found = append(found, d)
		}
	}
	return found
}

// unevenLabel returns the defect of a label that differs between a VM's pod, its instance and its template.
func unevenLabel(vm *request.VM, r *labelRule, key string, pod map[string]string, restart string) defect {
	d := defect{
		Cause: fmt.Sprintf("%s selects by the label %s, which is %s for the running pod, %s after a migration", r.name, key,
			describeLabel(pod, key), describeLabel(vm.Instance.Labels, key)),
		Remedy: "give it the same value on the pod and the VirtualMachineInstance",
	}
	if vm.Machine != nil {
		d.Cause += ", and " + describeLabel(vm.Machine.TemplateLabels, key) + " after a restart"
		d.Remedy += ", and in spec.template.metadata of the VirtualMachine"
	}
	switch {
	case r.grant && vm.Machine != nil:
		d.Remedy = "set it in spec.template.metadata of the VirtualMachine, and " + restart
	case r.grant:
		d.Remedy = "recreate the VirtualMachineInstance with the right label"
	}
	return d
}

// WarnOfRelabel tells the owner of a VM if a rule selects only one of the two pods of a migration. The target has the
// endpoint "key". The findings about the source end with that pod, so they cannot report it.
func (s *Checker) WarnOfRelabel(pod cniapi.Pod, target *metav1.ObjectMeta, key model.EndpointKey) {
	e, _ := s.o.Source.Endpoint(key)
	n, _ := s.o.Source.Network(e.Network)
	holder, _, _ := s.o.Source.Stored(model.MACKey(e.Network, e.MAC))
	if !holder.Profile.Known() {
		return
	}
	source := maps.Collect(holder.Profile.Labels())
	for _, r := range labelRules(&n, s.o.Source.PoliciesOf(n.Name), pod.Namespace) {
		if label := r.disputed(source, target.Labels); label != "" && !r.grant {
			s.WarnVM(pod, string(finding.RequestIgnored), fmt.Sprintf(
				"%s selects by the label %s, which changes from %s to %s in this migration: to keep it, set it on Pod %s, on the VirtualMachineInstance and in the VM's template",
				r.name, label, describeLabel(source, label), describeLabel(target.Labels, label), pod.Name))
			return
		}
	}
}
