// SPDX-License-Identifier: Apache-2.0

package request

import (
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/resolve"
)

// ListedGroups returns the groups that a pod asks for in one network.
func ListedGroups(pod *metav1.ObjectMeta, network string) (list []v1alpha1.GroupAddress, err error) {
	text := strings.TrimSpace(pod.Annotations[wellknown.GroupsAnnotation])
	if text == "" {
		return nil, nil
	}
	for part := range strings.SplitSeq(text, ",") {
		name, address, _ := strings.Cut(strings.TrimSpace(part), "=")
		ip, ok := resolve.ParseGroup(address)
		if !ok {
			return nil, refuseAnnotation(pod, wellknown.GroupsAnnotation, "invalid entry %.80q", part).
				Advise(`write multicast addresses like "red=239.1.1.1, red=ff05::1:1"`)
		}
		if group := v1alpha1.GroupAddress(ip.String()); name == network && !slices.Contains(list, group) {
			list = append(list, group)
		}
		if len(list) > model.MaxGroups {
			return nil, refuseAnnotation(pod, wellknown.GroupsAnnotation, "too many groups in Network %s", network).
				Advise("list at most %d", model.MaxGroups)
		}
	}
	return list, nil
}
