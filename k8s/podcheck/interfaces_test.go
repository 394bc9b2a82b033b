// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/cni/cnitest"
	"picot.dev/picot/k8s/cni/records"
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
		s := &Checker{o: Options{Installer: func() Installation { return x.installation }, Records: &records.Store{}}}
		c := &checker{Checker: s, faults: map[types.UID]*fault{pod.UID: {}}}
		c.definitions = map[types.NamespacedName]definition{{Namespace: "default", Name: "red"}: {networks: []string{"red"}}}
		f := c.checkPod(t.Context(), pod, nil)
		considered := f.kept != "" // only the missing owner keeps this pod
		if !strings.Contains(f.found.Remedy, x.remedy) || considered != (x.remedy == recreatePod) {
			t.Errorf("%s with %+v: got %v%s, want the remedy %q", x.annotation, x.installation, f.found, f.kept, x.remedy)
		}
	}
}

func TestInterfaceMeetsOnlyTheRequestForItsNameAndNetwork(t *testing.T) {
	e := v1alpha1.NetworkEndpoint{Name: "web.net1", Spec: v1alpha1.NetworkEndpointSpec{Network: "red"}}
	has := []attached{{Record: &records.Record{Endpoint: e}}}
	c := &checker{definitions: map[types.NamespacedName]definition{
		{Namespace: "shop", Name: "lan"}: {networks: []string{"red"}},
		{Namespace: "bank", Name: "lan"}: {networks: []string{"blue"}},
	}}
	for _, x := range []struct {
		annotation, value string
		defects           int
	}{
		{wellknown.NetworksAnnotation, "red", 0},
		{wellknown.NetworksAnnotation, "blue", 1},
		{wellknown.NetworksAnnotation, `[{"name": "red", "interface": "net2"}]`, 1},
		{wellknown.GroupsAnnotation, "red=239.1.1.1", 0},
		{wellknown.GroupsAnnotation, "blue=239.1.1.1", 1},
		{wellknown.AllocateFromAnnotation, "red=10.0.0.0/25", 0},
		{wellknown.AllocateFromAnnotation, "blue=10.0.0.0/25", 1},
		{multusNetworksKey, "lan", 0},
		{multusNetworksKey, "bank/lan", 1},
	} {
		pod := cnitest.PodIn("shop", "web")
		pod.Annotations[statusKey] = `[{"name": "shop/lan"}]`
		pod.Annotations[x.annotation] = x.value
		got := slices.Concat(c.unmet(t.Context(), pod, has), c.absentFromMultus(t.Context(), pod, has))
		if len(got) != x.defects {
			t.Errorf("%+v: got %v", x, got)
		}
	}
}

func TestConnectedEndpointIsNoDefect(t *testing.T) {
	for reason, want := range map[string]int{v1alpha1.ReasonStandby: 0, v1alpha1.ReasonMigrated: 0, v1alpha1.ReasonFramesDropped: 0, v1alpha1.ReasonNoPort: 1} {
		inRig(t, func(r *rig) {
			key := cnitest.EndpointKeyOf(r.RunPod(cnitest.PodIn("shop", "web")))
			r.StopWriting()
			e := apisim.All[*v1alpha1.NetworkEndpoint](r.API)[0].DeepCopy()
			e.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionReady, Status: metav1.ConditionFalse, Reason: reason}}
			r.API.Put(e)
			time.Sleep(time.Second)
			if got := r.broken(&corev1.Pod{}, []attached{{Record: r.o.Records.Get(key)}}); len(got) != want {
				r.T.Errorf("%s: got the defects %+v, want %d", reason, got, want)
			}
		})
	}
}
