// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/request"
)

// This file finds the requests of pods and VMs that have no effect.

// keysOf returns the sorted keys of a map for which a function returns true, as one text.
func keysOf(all map[string]string, which func(key string) bool) string {
	var keys []string
	for key := range all {
		if which(key) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return strings.Join(keys, ", ")
}

func requestIgnored(pod *corev1.Pod, cause, remedy string) finding.Finding {
	return finding.Finding{Code: finding.RequestIgnored, Severity: finding.Workload, Remedy: remedy,
		Object: model.Ref{Kind: "Pod", Namespace: pod.Namespace, Name: pod.Name}, Cause: strings.ToValidUTF8(request.Cut(cause, maxText), "")}
}

// ignored returns a finding for each kind of request that picot does not act on. vm is nil for an ordinary pod.
// restart comes from [restartStep].
func ignored(pod *corev1.Pod, vm *request.VM, has []attached, restart string) (found finding.List) {
	add := func(cause, remedy string) { found = append(found, requestIgnored(pod, cause, remedy)) }
	written, place := pod.Annotations, "metadata of the Pod"
	if vm != nil {
		var now map[string]string
		now, place = vm.Annotations()
		written = maps.Clone(written)
		for key := range vm.Instance.Annotations {
			if key != multusNetworksKey {
				delete(written, key) // the pod's copy may be outdated
			}
		}
		maps.Copy(written, now)
		ignoredByVM(pod, vm, len(has) > 0, restart, add)
	}
	if keys := keysOf(written, request.IsUnknown); keys != "" {
		remedy := "remove it, or write one of " + strings.Join(request.KnownAnnotations(), ", ")
		add(fmt.Sprintf("unknown annotation %s in %s", keys, place), remedy)
	}
	if keys := keysOf(pod.Labels, func(key string) bool {
		_, annotated := pod.Annotations[key]
		return !annotated && slices.Contains(request.KnownAnnotations(), key)
	}); keys != "" {
		add(fmt.Sprintf("%s in %s is a label", keys, place), "make it an annotation")
	}
	// An entry of Multus' annotation may be meant for another plugin.
	inMultus := slices.ContainsFunc(interfacesWith(pod.Annotations[multusNetworksKey], cniapi.IgnoredField), func(ifname string) bool {
		return slices.ContainsFunc(has, func(a attached) bool { return a.Interface == ifname })
	})
	if inMultus || len(interfacesWith(written[wellknown.NetworksAnnotation], cniapi.IgnoredField)) > 0 {
		add("picot ignores the field "+cniapi.IgnoredField+" in the list of networks",
			"remove the field: a VM keeps its addresses without it, and a StatefulSet needs the annotation "+wellknown.KeepAddressesAnnotation)
	}
	return found
}

// interfacesWith returns the interfaces whose entries in a list of networks have a field.
func interfacesWith(text, field string) (names []string) {
	var list []map[string]any
	_ = json.Unmarshal([]byte(text), &list) // only the JSON form has fields
	for i, entry := range list {
		if entry[field] != nil {
			name, _ := entry["interface"].(string)
			names = append(names, cmp.Or(name, fmt.Sprintf("net%d", i+1)))
		}
	}
	return names
}

// ignoredByVM calls add for each kind of request that KubeVirt has not passed on to a VM's pod.
func ignoredByVM(pod *corev1.Pod, vm *request.VM, usesPicot bool, restart string, add func(cause, remedy string)) {
	now, place := vm.Annotations()
	var outer map[string]string
	if vm.Machine != nil {
		outer = vm.Machine.Annotations
	}
	if keys := keysOf(outer, func(key string) bool {
		value, ok := now[key]
		return key != multusNetworksKey && (!ok || value != outer[key])
	}); keys != "" {
		add(fmt.Sprintf("annotation %s in metadata of the VirtualMachine does not reach its pod", keys), "move it to spec.template.metadata, and "+restart)
	}
	if keys := outdated(vm, &pod.ObjectMeta); keys != "" {
		add(fmt.Sprintf("annotation %s in %s was changed after the VM started", keys, place), restart)
	}
	// If the pod has the invalid annotation too, the VM cannot start, and AttachFailed reports that.
	if _, err := cniapi.ParseVMRequests(now[wellknown.NetworksAnnotation]); err != nil && now[wellknown.NetworksAnnotation] != pod.Annotations[wellknown.NetworksAnnotation] {
		add(fmt.Sprintf("invalid annotation %s in %s: %v", wellknown.NetworksAnnotation, place, err), "correct the annotation")
	}
	for _, all := range []map[string]string{vm.Instance.Annotations, now, outer} {
		text := all[multusNetworksKey]
		if fields := settingsIn(text); usesPicot && fields != "" && text != pod.Annotations[multusNetworksKey] {
			add(fmt.Sprintf("KubeVirt replaces the VM's annotation %s, so its %s did not reach picot", multusNetworksKey, fields),
				fmt.Sprintf(`write the request like [{"interface": "NAME", "ips": ["10.0.0.5"]}] in the annotation %s in %s, and %s`, wellknown.NetworksAnnotation, place, restart))
			return
		}
	}
}

// settingsIn names the fields of Multus' annotation that ask for more than an interface.
func settingsIn(text string) string {
	var list []map[string]json.RawMessage
	_ = json.Unmarshal([]byte(text), &list) // only the JSON form has such fields
	fields := slices.DeleteFunc([]string{"ips", "mac", "default-route", "bandwidth"}, func(field string) bool {
		return !slices.ContainsFunc(list, func(entry map[string]json.RawMessage) bool { return entry[field] != nil })
	})
	return strings.Join(fields, ", ")
}

// absentNetworks returns a defect for each annotation with an entry NETWORK=VALUE for a Network that the pod is not in.
func (c *checker) absentNetworks(ctx context.Context, vm *request.VM, pod *corev1.Pod, has []attached) (found []defect) {
	for _, key := range []string{wellknown.VirtualAddressesAnnotation, wellknown.NextHopForAnnotation, wellknown.GroupsAnnotation, wellknown.AllocateFromAnnotation} {
		for part := range strings.SplitSeq(pod.Annotations[key], ",") {
			network, _, named := strings.Cut(strings.TrimSpace(part), "=")
			if named && !slices.ContainsFunc(has, func(a attached) bool { return string(a.Endpoint.Spec.Network) == network }) &&
				!c.awaits(ctx, vm, pod, has, &cniapi.Selection{Network: network}) {
				found = append(found, defect{missing: true, Remedy: "add that interface, or correct the annotation",
					Cause: fmt.Sprintf("annotation %s names Network %.80s, in which the pod has no interface", key, network)})
				break
			}
		}
	}
	return found
}

// outdated returns the keys of the annotations that picot reads from a VM's pod, although the VM has changed them.
func outdated(vm *request.VM, pod *metav1.ObjectMeta) string {
	now, _ := vm.Annotations()
	nowOrAtStart := map[string]string{}
	maps.Copy(nowOrAtStart, vm.Instance.Annotations)
	maps.Copy(nowOrAtStart, now)
	return keysOf(nowOrAtStart, func(key string) bool {
		return key != multusNetworksKey && key != wellknown.NetworksAnnotation && !request.IsUnknown(key) && now[key] != pod.Annotations[key]
	})
}
