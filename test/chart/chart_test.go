// SPDX-License-Identifier: Apache-2.0

package chart

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

// allOptions are the Helm values with which the chart renders every object that needs no third-party CRD.
const allOptions = "dedicated.enabled=true,gateway.enabled=true,platform=openshift,metrics.enabled=true,metrics.dashboard=true," +
	"nat.enabled=true,names.enabled=true,multiNetworkPolicy.installCRD=true,settings.remove-startup-taint=true,imagePullSecrets[0].name=registry"

// withEachHelm runs a test with the commands of Helm 3 and of Helm 4. HELM3 names a prebuilt Helm 3.
func withEachHelm(t *testing.T, test func(t *testing.T, helm string)) {
	t.Run("Helm 4", func(t *testing.T) { test(t, "scripts/helm") })
	t.Run("Helm 3", func(t *testing.T) {
		if os.Getenv("HELM3") == "" && !testkit.Long() {
			t.Skip("it compiles Helm 3, which takes minutes: set HELM3, or PICOT_LONG=1")
		}
		test(t, "${HELM3:-go run helm.sh/helm/v3/cmd/helm@v3.19.0}")
	})
}

func TestChartPassesLintAndRefusesTypos(t *testing.T) {
	withEachHelm(t, func(t *testing.T, helm string) {
		run(t, "", helm+" lint --strict deploy/chart")
		run(t, "", helm+" lint --strict deploy/chart --set "+allOptions)
		for _, parent := range []string{"", "cni.", "nat.", "settings.", "resources.requests."} {
			out := run(t, "", "! "+helm+" template deploy/chart --set "+parent+"typo=1 2>&1")
			if !strings.Contains(out, "schema") || !strings.Contains(out, "typo") {
				t.Errorf("%stypo: want an error that names it, got\n%s", parent, out)
			}
		}
		out := run(t, "", "! "+helm+" template deploy/chart --set platform=k3 2>&1")
		if !strings.Contains(out, "platform") || !strings.Contains(out, "openshift") {
			t.Errorf("platform=k3: want an error that lists the platforms, got\n%s", out)
		}
	})
}

// Helm values reach the rendered objects. The expected counts assume the chart's four kinds of pods: the agent, the
// controller, and two cleanup pods.
func TestValuesReachTheObjects(t *testing.T) {
	for values, counts := range map[string]map[string]int{
		"image.repository=example.com/p,image.tag=1,image.pullPolicy=Always": {`image: example.com/p:1\s+imagePullPolicy: Always`: 8, "image: picot": 0},
		"image.architectures={arm64},nodeSelector.pool=l2,tolerations[0].key=l2": {
			"kubernetes.io/os: linux": 4, `kubernetes.io/arch, operator: In, values: \[arm64]`: 4, "pool: l2": 2, "key: l2": 2,
		},
		"controller.replicas=7,controller.nodeSelector.pool=safe,controller.tolerations[0].key=safe,controller.resources.requests.cpu=9": {
			"replicas: 7": 1, "pool: safe": 2, "key: safe": 2, "cpu: 9": 1,
		},
		"controller.replacePods=false":                       {"--replace-pods=false": 1, `pods/eviction]\s+verbs`: 0},
		"resources.limits.memory=1Gi,upgrade.surge=false":    {`limits:\s+memory: 1Gi`: 1, "maxSurge: 0, maxUnavailable: 1": 2},
		"cni.multus=true,cni.binDir=/k3s,cni.confDir=/net.d": {"--chain=false": 1, "path: /k3s,": 2, "path: /net.d,": 2, "/opt/cni|[ =]/etc/cni": 0},
		allOptions + ",metrics.podMonitor=true,metrics.alerts=true,metrics.labels.release=p": {
			"picot-system": 0, "--polling": 1, "name: gateway\n": 1, "--metrics-addr=": 4, "release: p\n": 2, "alert: PicotNotReady": 1,
			"securitycontextconstraints": 3, "name: registry": 9,
		},
	} {
		manifest := run(t, "", "helm template deploy/chart -a picot.dev/uninstall.yaml --namespace network --set '"+values+"'")
		for pattern, want := range counts {
			if got := len(regexp.MustCompile(pattern).FindAllString(manifest, -1)); got != want {
				t.Errorf("with %s: %q occurs %d times, want %d", values, pattern, got, want)
			}
		}
	}
}

// Without a surge, a broken version cuts off the nodes that have it, so the default stays one node.
func TestRolloutReplacesATenthOfTheNodesAtOnce(t *testing.T) {
	for values, want := range map[string]string{
		"upgrade.surge=true":                          "{maxSurge: 10%, maxUnavailable: 0}",
		"upgrade.nodesAtOnce=3":                       "{maxSurge: 3, maxUnavailable: 0}",
		"upgrade.surge=false":                         "{maxSurge: 0, maxUnavailable: 1}",
		"upgrade.surge=false,upgrade.nodesAtOnce=25%": "{maxSurge: 0, maxUnavailable: 25%}",
	} {
		got := run(t, "", "helm template deploy/chart -s templates/daemonset.yaml --set dedicated.enabled=true,"+values+" | grep rollingUpdate:")
		if strings.Count(got, want) != 2 {
			t.Errorf("with %s the DaemonSets have\n%swant %s in both", values, got, want)
		}
	}
	for _, invalid := range []string{"0", "0%", "101%", "half"} {
		if out := run(t, "", "! helm template deploy/chart --set upgrade.nodesAtOnce="+invalid+" 2>&1"); !strings.Contains(out, "nodesAtOnce") {
			t.Errorf("nodesAtOnce=%s: want an error that names the value, got\n%s", invalid, out)
		}
	}
}
