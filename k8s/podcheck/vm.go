// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/k8s/cni/request"
)

// restartStep returns the step of a remedy that gives a VM a new pod. refused is the error of [checker.nextStart]. A
// restart would leave the VM stopped if picot refuses its next pod, so no remedy advises one then.
func restartStep(refused error) string {
	if refused != nil {
		return "correct what would keep the VM from starting: " + refused.Error()
	}
	return request.RestartVM
}

// checkVM returns the findings of a VM's pod: those in "found", and the VM's requests that have no effect. refused is
// the error of [checker.nextStart].
func (c *checker) checkVM(ctx context.Context, vm *request.VM, pod *corev1.Pod, has []attached, found finding.List, refused error) finding.List {
	if len(has) == 0 {
		if len(found) > 0 || !hasSandbox(pod) { // its owner may be correcting a refused request
			c.pollVM(ctx, pod)
		}
		return found
	}
	networks := map[string]*model.Network{}
	var rules []labelRule
	for _, a := range has {
		if n, ok := c.o.Source.Network(string(a.Endpoint.Spec.Network)); ok {
			networks[a.Interface] = &n
			rules = append(rules, labelRules(&n, c.o.Source.PoliciesOf(n.Name), pod.Namespace)...)
		}
	}
	labels := maps.Collect(profileOf(pod).Labels())
	restart := restartStep(refused)
	for _, d := range slices.Concat(strayLabels(vm, rules, labels, has[0].Endpoint.Spec.PodLabels, restart), unleased(vm, has, networks, restart)) {
		found = append(found, requestIgnored(pod, d.Cause, d.Remedy))
	}
	if refused != nil {
		refusal := request.RefusalOf(refused)
		found = append(found, requestIgnored(pod, "the VM would not start again: "+refusal.Cause, cmp.Or(refusal.Remedy, "correct the VM's template")))
	}
	if len(rules) > 0 || len(found) > 0 {
		c.pollVM(ctx, pod)
	}
	return found
}

// absentFromVM is like absent, for the pod of a VM.
func (c *checker) absentFromVM(ctx context.Context, vm *request.VM, pod *corev1.Pod, has []attached) (found []defect) {
	_, place := vm.Annotations()
	now, _ := vm.Requests(&pod.ObjectMeta) // ignoredByVM reports an invalid annotation
	for _, w := range now {
		i := slices.IndexFunc(has, func(a attached) bool { return vm.Selects(&w, string(a.Endpoint.Spec.Network), a.Interface) })
		if i < 0 {
			if !c.awaits(ctx, vm, pod, has, &w) {
				found = append(found, defect{missing: true,
					Cause:  fmt.Sprintf("annotation %s in %s has an entry for an %s, but the VM has no such interface of picot", wellknown.NetworksAnnotation, place, w.Target()),
					Remedy: `set "interface" to a name in the VM's spec.networks, or "name" to that interface's Network` + describeInterfaces(vm, has)})
			}
			continue
		}
		e, target := &has[i].Endpoint.Spec, w.Target()
		w.Network = string(e.Network)
		if !satisfies(e, &w) {
			found = append(found, defect{missing: true, Remedy: restartStep(c.nextStart(ctx, vm, pod, has)), Cause: fmt.Sprintf(
				"%s has another MAC or address than the annotation %s in %s asks for", target, wellknown.NetworksAnnotation, place)})
		}
	}
	return found
}

// awaits reports whether an entry selects an interface that is being hot-plugged: the instance has it, but the pod
// does not yet.
func (c *checker) awaits(ctx context.Context, vm *request.VM, pod *corev1.Pod, has []attached, w *cniapi.Selection) bool {
	return vm != nil && slices.ContainsFunc(vm.Instance.Interfaces, func(n multus.VMInterface) bool {
		if cmp.Or(w.Interface, n.Name) != n.Name || slices.ContainsFunc(has, func(a attached) bool { return n.InPodAs(a.Interface) }) {
			return false
		}
		for _, name := range multus.Definitions(pod.Namespace, n.Definition) {
			networks := c.networksOf(ctx, name)
			return len(networks) > 0 && (w.Network == "" || slices.Contains(networks, w.Network))
		}
		return false
	})
}

// describeInterfaces lists the VM's interfaces of picot for a message, such as " (it has lan in red)".
func describeInterfaces(vm *request.VM, has []attached) string {
	var list []string
	for _, n := range vm.Instance.Interfaces {
		if i := slices.IndexFunc(has, func(a attached) bool { return n.InPodAs(a.Interface) }); i >= 0 {
			list = append(list, n.Name+" in "+string(has[i].Endpoint.Spec.Network))
		}
	}
	if len(list) == 0 {
		return ""
	}
	return " (it has " + strings.Join(list, ", ") + ")"
}
