// SPDX-License-Identifier: Apache-2.0

package rollout

import (
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/k8s/api/wellknown"
)

func TestOnlyANewNodeThatAwaitsThePluginIsTainted(t *testing.T) {
	const (
		starting = `{spec: {initContainers: [{name: install-cni, args: [--chain=true]}]},
  status: {initContainerStatuses: [{name: install-cni, ready: false}]}}`
		plain = `{}`
	)
	edited := func(from, to string) string { return strings.ReplaceAll(starting, from, to) }
	installed := edited("ready: false", "ready: true")
	for name, x := range map[string]struct {
		node      string
		agents    []string
		age, want time.Duration
	}{
		"new":                     {plain, []string{starting}, time.Minute, 4 * time.Minute},
		"five minutes old":        {plain, []string{starting}, 5 * time.Minute, 0},
		"without an agent":        {plain, nil, 0, 0},
		"installed":               {plain, []string{installed}, 0, 0},
		"in a rollout":            {plain, []string{installed, starting}, 0, 0},
		"with Multus":             {plain, []string{edited("--chain=true", "--chain=false")}, 0, 0},
		"without the plugin":      {plain, []string{edited("install-cni", "mount-bpffs")}, 0, 0},
		"of Karpenter":            {`metadata: {labels: {karpenter.sh/nodepool: default}}`, []string{starting}, 0, 0},
		"of Karpenter, unlabeled": {`spec: {taints: [{key: karpenter.sh/unregistered}]}`, []string{starting}, 0, 0},
	} {
		node := trimNode(decode[corev1.Node](t, x.node))
		var agents []*corev1.Pod
		for _, text := range x.agents {
			agents = append(agents, trimDaemon(decode[corev1.Pod](t, text)))
		}
		if got := taintFor(node, agents, node.CreationTimestamp.Add(x.age)); got != x.want {
			t.Errorf("a node that is %s needs the taint for %v, want %v", name, got, x.want)
		}
	}
}

func TestNodeWithoutAPodIsTaintedOnlyIfADaemonSetWillChainThePlugin(t *testing.T) {
	const (
		set = `{metadata: {name: agent}, spec: {template: {spec: {nodeSelector: {os: linux},
  affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [
    {matchExpressions: [{key: dedicated, operator: DoesNotExist}]}]}}},
  tolerations: [{key: ` + wellknown.NewNodeTaint + `, operator: Exists}, {key: ours, operator: Exists}],
  initContainers: [{name: install-cni, args: [--chain=true]}]}}}}`
		plain     = `metadata: {labels: {os: linux}}`
		dedicated = `metadata: {labels: {os: linux, dedicated: ""}}`
	)
	edited := func(from, to string) string { return strings.ReplaceAll(set, from, to) }
	tainted := func(taint string) string { return "{" + plain + ", spec: {taints: [" + taint + "]}}" }
	for name, x := range map[string]struct {
		node string
		sets []string
		want bool
	}{
		"selected":                 {plain, []string{set}, true},
		"without a DaemonSet":      {plain, nil, false},
		"outside the selector":     {`metadata: {labels: {os: windows}}`, []string{set}, false},
		"outside the affinity":     {dedicated, []string{set}, false},
		"in the second DaemonSet":  {dedicated, []string{set, edited("DoesNotExist", "Exists")}, true},
		"tolerated":                {tainted("{key: ours, effect: NoSchedule}"), []string{set}, true},
		"not tolerated":            {tainted("{key: other, effect: NoSchedule}"), []string{set}, false},
		"only avoided":             {tainted("{key: other, effect: PreferNoSchedule}"), []string{set}, true},
		"in a DaemonSet that ends": {plain, []string{edited("name: agent", `deletionTimestamp: "2000-01-01T00:00:00Z"`)}, false},
		"with Multus":              {plain, []string{edited("--chain=true", "--chain=false")}, false},
		"without the plugin":       {plain, []string{edited("install-cni", "mount-bpffs")}, false},
		"of Karpenter":             {`metadata: {labels: {os: linux, karpenter.sh/nodepool: default}}`, []string{set}, false},
	} {
		node := trimNode(decode[corev1.Node](t, x.node))
		var sets []*appsv1.DaemonSet
		for _, text := range x.sets {
			sets = append(sets, decode[appsv1.DaemonSet](t, text))
		}
		if got := taintFor(node, expectedPods(node, sets), node.CreationTimestamp.Time) > 0; got != x.want {
			t.Errorf("a node that is %s needs the taint: %t, want %t", name, got, x.want)
		}
	}
}
