// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"regexp"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/controller/nat"
)

func TestStatusFailsOnlyForFaultsOfPicotNATItself(t *testing.T) {
	template := &corev1.PodTemplate{}
	current := corev1.Pod{Labels: map[string]string{nat.TemplateLabel: nat.TemplateHash(template)}}
	old := corev1.Pod{Labels: map[string]string{nat.TemplateLabel: "old"}}
	terminating := corev1.Pod{DeletionTimestamp: new(metav1.Now())}
	running := []corev1.Pod{readyAgent("nat", "node1")}
	unready := withCondition(pod("nat", "node1", corev1.PodRunning, ""), corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionFalse})
	for _, c := range []struct {
		name, reason string // an empty reason stands for a true condition
		facts        natFacts
		ready        bool
		want         string
	}{
		{"healthy", "", natFacts{replicas: running, routers: []corev1.Pod{current}}, true, `^$`},
		{"a tenant's mistake", "AddressesTaken", natFacts{replicas: running}, true, `^notes about pods.*Network red: NATReady is false: why \[NATNotReady\]$`},
		{"not installed", "NotInstalled", natFacts{}, true, `notes:.*not installed.*Network red.*\[NATNotRunning\]`},
		{"pending", "", natFacts{replicas: []corev1.Pod{pod("nat", "node1", corev1.PodPending, "")}}, false, `^problems:.*pod nat is Pending`},
		{"a broken watch", "", natFacts{replicas: append(running, unready)}, false, `^problems:.*pod nat runs, but is not ready`},
		{"no image", nat.ReasonImageNotPulled, natFacts{replicas: running}, false, `^problems:.*NATReady is false`},
		{"blocked", nat.ReasonBlocked, natFacts{replicas: running}, false, `^problems:.*cannot set up the routers of Network red`},
		{"after an upgrade", "", natFacts{replicas: running, routers: []corev1.Pod{current, old, terminating}}, true, `^notes:.*1 of 2 routers.*\[RoutersOutdated\]`},
	} {
		natReady := metav1.Condition{Type: v1alpha1.ConditionNATReady, Status: metav1.ConditionFalse, Reason: c.reason, Message: "why"}
		if c.reason == "" {
			natReady.Status = metav1.ConditionTrue
		}
		c.facts.template = template
		f := facts{nat: &c.facts, networks: redNetwork(metav1.Condition{Type: v1alpha1.ConditionReady, Status: metav1.ConditionTrue}, natReady)}
		f.networks[0].Spec.NAT = &v1alpha1.NAT{}
		r := f.report()
		var out strings.Builder
		testkit.Must(t, r.print(&out))
		got := strings.Join(strings.Fields(out.String()), " ")
		if r.Ready != c.ready || !regexp.MustCompile(c.want).MatchString(got) {
			t.Errorf("%s: ready is %t with %q, want %t with %q", c.name, r.Ready, got, c.ready, c.want)
		}
	}
}
