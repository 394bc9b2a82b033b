// SPDX-License-Identifier: Apache-2.0

package rollout

import (
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/component-helpers/apps/daemonset"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"k8s.io/klog/v2"

	"picot.dev/picot/k8s/client"
)

// newSetInformer returns an informer of the agents' DaemonSets.
func (t *taints) newSetInformer() *client.Informer[*appsv1.DaemonSet] {
	return client.NewInformer(t.Client.DaemonSets(t.Namespace), client.InformerOptions[*appsv1.DaemonSet]{
		LabelSelector: nameLabel + "=" + agentName, Log: t.Log,
		Changed: func(*appsv1.DaemonSet, bool) { t.enqueueNewNodes() },
		Synced:  t.enqueueNewNodes,
	})
}

// agentsFor returns the agents' pods of a node. If it has none, agentsFor returns those that Kubernetes is going to
// create, because the scheduler can fill a node before the first of them exists.
func (t *taints) agentsFor(node *corev1.Node) []*corev1.Pod {
	if pods := t.podsOn(place{node.Name, agentName}); len(pods) > 0 {
		return pods
	}
	return expectedPods(node, t.sets.List())
}

// expectedPods returns the pod template of each DaemonSet that selects a node and tolerates its taints.
//
// It counts only the template's own tolerations. Kubernetes adds some more to the pod, such as one for a cordoned node,
// but those taints keep ordinary pods away in the meantime.
func expectedPods(node *corev1.Node, sets []*appsv1.DaemonSet) (pods []*corev1.Pod) {
	const comparisonOperators = false // the feature gate of the tolerations Gt and Lt, which picot cannot read
	for _, set := range sets {
		spec := set.Spec.Template.Spec
		affinity := nodeaffinity.NewRequiredNodeAffinity(spec.NodeSelector, spec.Affinity)
		runs, _ := daemonset.NodeShouldRunDaemonPodWithPrecomputed(klog.Logger{}, node, set, spec.Tolerations, affinity, comparisonOperators)
		if runs && set.DeletionTimestamp == nil {
			pods = append(pods, &corev1.Pod{Spec: spec})
		}
	}
	return pods
}
