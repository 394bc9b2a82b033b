// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/controller/active"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// When endpoints have used up an address pool, picot shows this in the Network's status, as a finding and in a metric,
// until an address is free again. A learned address does not count as allocated.
func TestFullPoolIsReported(t *testing.T) {
	t.Parallel()
	l := newLearnLab(t, patient...)
	want := func(allocated, free int64) {
		t.Helper()
		l.Eventually(fmt.Sprintf("%d allocated and %d free addresses", allocated, free), func() error {
			var n v1alpha1.Network
			testkit.Must(t, l.API.Get(testkit.Context(t), client.Resource{Name: v1alpha1.ResourceNetworks}, "red", &n))
			if !slices.Equal(n.Status.Pools, []v1alpha1.PoolStatus{{Family: "IPv4", Allocated: allocated, Free: free}}) ||
				meta.IsStatusConditionTrue(n.Status.Conditions, v1alpha1.ConditionPoolFull) != (free == 0) ||
				!meta.IsStatusConditionTrue(n.Status.Conditions, v1alpha1.ConditionReady) {
				return fmt.Errorf("status %+v", n.Status)
			}
			state, err := active.Read(t.Context(), l.API, "picot-system")
			testkit.Must(t, err)
			findings := strings.Join(state.Findings.WithCode(finding.PoolFull).Strings(), "\n")
			var reported []float64
			for _, node := range l.Controllers() {
				metrics, err := kubelab.MetricsAt(node, lab.ControllerMetrics)
				testkit.Must(t, err)
				if v, ok := metrics[`picot_pool_addresses{family="IPv4",network="red",state="free"}`]; ok {
					reported = append(reported, v)
				}
			}
			if strings.Contains(findings, "Network red: no free address, because all 2 IPv4 addresses are taken") != (free == 0) {
				return fmt.Errorf("findings %q", findings)
			}
			if !slices.Equal(reported, []float64{float64(free)}) {
				return fmt.Errorf("the replicas' metrics have %v free addresses, want them from one replica", reported)
			}
			return nil
		})
	}
	learned := hostN(0)
	l.w1.repeat(200*time.Millisecond, learned.GARP(t))
	wantHolder(l.Cluster, learned, "node1", learned.V4)
	l.Server.Patch(t, "/apis/picot.dev/v1alpha1/networks/red", `{"spec":{"allocation":{"ranges":["10.0.0.12/31"]}}}`)
	want(1, 1)
	l.NewPod(l.N2, "d")
	want(2, 0)
	l.Server.Patch(t, "/apis/picot.dev/v1alpha1/networks/red", `{"spec":{"allocation":{"ranges":["10.0.0.12/31","10.0.0.100/32"]}}}`)
	want(2, 1)
}
