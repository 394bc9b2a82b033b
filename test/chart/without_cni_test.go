// SPDX-License-Identifier: Apache-2.0

package chart

import (
	"regexp"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

const templateWithoutCNI = " template deploy/chart -a picot.dev/uninstall.yaml --set cni.enabled=false"

// Nodes without a CNI configuration lack its directories, start only pods in their own network, and are never ready.
func TestChartWithoutCNINeedsNoPodNetwork(t *testing.T) {
	const staysWhileNotReady = `key: node.kubernetes.io/not-ready,?\s+operator: Exists[}\n]`
	withEachHelm(t, func(t *testing.T, helm string) {
		manifest := run(t, "", helm+templateWithoutCNI+" --set dedicated.enabled=true,tolerations[0].key=dpu")
		// The five kinds of pods are two agents, the controller, and two of the cleanup.
		for pattern, want := range map[string]int{
			`(?m)^kind: (DaemonSet|Deployment|Job)$`:                5,
			"hostNetwork: true":                                     5,
			staysWhileNotReady:                                      5,
			"- --cni=false":                                         2,
			"install-cni|/cni/|containerd|name: cni-":               0,
			`name: picot-cni\n|pods/(status|eviction)]\s+verbs`:     0,
			"not-ready, operator: Exists, effect: NoSchedule":       0,
			"unreachable, operator: Exists, effect: NoExecute, tol": 2,
		} {
			if got := regexp.MustCompile(pattern).FindAllString(manifest, -1); len(got) != want {
				t.Errorf("%q matches %q, want %d matches", pattern, got, want)
			}
		}
	})
}

func TestChartRefusesValuesThatContradictCNIEnabled(t *testing.T) {
	for _, value := range []string{
		"cni.multus=true", "cni.binDir=/bin", "cni.confDir=/net.d", "names.enabled=true", "settings.remove-startup-taint=true",
		"settings.cni=true", "nat.enabled=true",
	} {
		name, _, _ := strings.Cut(value, "=")
		out := run(t, "", "! helm"+templateWithoutCNI+","+value+" 2>&1")
		if !strings.Contains(out, name) || !strings.Contains(out, "cni.enabled") {
			t.Errorf("%s: want an error that names both values, got\n%s", value, out)
		}
	}
	// The platform's own directories and its Multus are no contradiction.
	run(t, "", "helm"+templateWithoutCNI+",platform=openshift")
}

// Only an uninstall removes the CNI plugin from the nodes, and only if the release still has the installer.
func TestUpgradeKeepsTheInstallerOfTheCNIPlugin(t *testing.T) {
	withEachHelm(t, func(t *testing.T, helm string) {
		s := newShell(t, helm, "default")
		s.run("helm install picot deploy/chart")
		for _, value := range []string{"cni.enabled=false", "cni.enabled=null"} {
			out := s.run("helm upgrade picot deploy/chart --set " + value + " 2>&1 >/dev/null || echo FAILED")
			if !strings.Contains(out, "FAILED") || !strings.Contains(out, "enabled") {
				t.Errorf("%s: want a refusal that names the value, got\n%s", value, out)
			}
		}
	})
}

// A deleted agent looks for its successor. Without the CNI plugin, it has no other reason to read Pods.
func TestAgentWithoutCNIReadsOnlyThePodsOfItsNamespace(t *testing.T) {
	s := newShell(t, "scripts/helm", "default")
	s.run("helm install picot deploy/chart --set cni.enabled=false")
	const canI = "kubectl auth can-i --as system:serviceaccount:default:picot-agent "
	testkit.Until(t, "the right to watch", func() bool { return strings.Contains(s.run(canI+"watch pods || true"), "yes") })
	s.want(canI+"list pods", "yes")
	s.want(canI+"list pods -n kube-system || true", "no")
}
