// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"fmt"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/usertext"
	"picot.dev/picot/k8s/api/wellknown"
)

// The agents have a second DaemonSet if the chart's value dedicated.enabled is true. A label on the Node then chooses
// between the two, and the pods of the second one have that label too.
const (
	ordinarySet  = "picot-agent"
	dedicatedSet = "picot-agent-dedicated"
)

func hasDedicatedLabel(o metav1.Object) bool {
	_, has := o.GetLabels()[wellknown.DedicatedCoresLabel]
	return has
}

// daemonSetOf returns the name of the DaemonSet of an agent's pod.
func daemonSetOf(p *corev1.Pod) string {
	if hasDedicatedLabel(p) {
		return dedicatedSet
	}
	return ordinarySet
}

// isDedicated reports whether a node should get its agent from the DaemonSet for dedicated cores.
func (f *facts) isDedicated(n *corev1.Node) bool {
	return hasDedicatedLabel(n) && slices.ContainsFunc(f.daemonSets, func(set appsv1.DaemonSet) bool { return set.Name == dedicatedSet })
}

// dedicatedRemedy returns the remedy for a node that has the label for dedicated cores, but does not run that agent.
func dedicatedRemedy(node string) string {
	return fmt.Sprintf("the node's label %[1]s selects the DaemonSet %[2]s, so check that the node can provide the chart's "+
		"value dedicated.resources, or return to the ordinary agent with kubectl label node %[3]s %[1]s-",
		wellknown.DedicatedCoresLabel, dedicatedSet, usertext.Shell(node))
}
