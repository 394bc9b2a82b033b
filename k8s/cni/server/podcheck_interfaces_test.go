// SPDX-License-Identifier: Apache-2.0

package server

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/k8s/api/wellknown"
)

func TestPodIsRecreatedOnlyIfANewOneWouldGetTheInterface(t *testing.T) {
	problem := func(code finding.Code, remedy string) Installation {
		return Installation{Findings: finding.List{{Code: code, Severity: finding.Unready, Remedy: remedy}}}
	}
	const picotKey = wellknown.NetworksAnnotation
	for _, x := range []struct {
		annotation   string
		installation Installation
		remedy       string
	}{
		{picotKey, Installation{NoMultus: true}, recreatePod},
		{picotKey, problem(finding.CNIConfigurationContested, "set cni.exclusive=false"), "cni.exclusive"},
		{picotKey, problem(finding.CNIConfigurationHidden, "rename it"), "rename it"},
		{picotKey, Installation{NoChain: true}, "with a NetworkAttachmentDefinition"},
		{picotKey, Installation{NoChain: true, NoMultus: true}, "cni.multus to false"},
		{multusNetworksKey, Installation{NoChain: true}, recreatePod},
		{multusNetworksKey, Installation{NoMultus: true}, "ask for Network red with the annotation " + picotKey},
		{multusNetworksKey, Installation{NoChain: true, NoMultus: true}, "install Multus"},
	} {
		pod := &corev1.Pod{Status: corev1.PodStatus{Phase: corev1.PodRunning}}
		pod.Namespace = "default"
		pod.Annotations = map[string]string{x.annotation: "red"}
		s := &Server{o: Options{Installer: func() Installation { return x.installation }}, records: &records{}}
		c := &checker{Server: s, faults: map[types.UID]*fault{pod.UID: {}}}
		c.definitions = map[types.NamespacedName]definition{{Namespace: "default", Name: "red"}: {networks: []string{"red"}}}
		f := c.checkPod(t.Context(), pod, nil)
		considered := f.kept != "" // only the missing owner keeps this pod
		if !strings.Contains(f.found.Remedy, x.remedy) || considered != (x.remedy == recreatePod) {
			t.Errorf("%s with %+v: got %v%s, want the remedy %q", x.annotation, x.installation, f.found, f.kept, x.remedy)
		}
	}
}
