// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
)

func TestIdleEndOfAMigrationIsNoFault(t *testing.T) {
	for reason, want := range map[string]finding.Severity{
		v1alpha1.ReasonStandby: "", v1alpha1.ReasonMigrated: "", v1alpha1.ReasonFramesDropped: finding.Workload, v1alpha1.ReasonNoPort: finding.Problem,
	} {
		e := v1alpha1.NetworkEndpoint{Name: "vm"}
		e.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionReady, Status: metav1.ConditionFalse, Reason: reason}}
		var all collected
		(&facts{endpoints: []v1alpha1.NetworkEndpoint{e}}).countObjects(&report{}, &all)
		var got finding.Severity
		for _, f := range all.about(model.Ref{Kind: v1alpha1.KindNetworkEndpoint, Name: "vm"}) {
			got = f.Severity
		}
		if got != want {
			t.Errorf("%s: severity %q, want %q", reason, got, want)
		}
	}
}
