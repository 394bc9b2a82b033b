// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"context"
	"fmt"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
)

// markEndpoints sets the condition Ready of a node's endpoints to false while the node is cut off. If only its agent has
// failed, the pods stay Ready, so nothing else would take them out of DNS. The agent resets the condition when it
// returns.
func (c *cleaner) markEndpoints(ctx context.Context, node string) error {
	onNode := metav1.ListOptions{FieldSelector: fields.OneTermEqualSelector("spec.nodeName", node).String()}
	return client.Each(ctx, c.client.Endpoints(""), onNode, func(e *v1alpha1.NetworkEndpoint) error {
		// These are not Ready anyway, and their reason tells a returning agent where it has stopped.
		if !e.Status.Connected() || e.Status.Dormant() || e.Status.NodeDown() {
			return nil
		}
		if err := c.limit.Wait(ctx); err != nil || !c.isCutOff(node) {
			return err
		}
		meta.SetStatusCondition(&e.Status.Conditions, metav1.Condition{
			Type: v1alpha1.ConditionReady, Status: metav1.ConditionFalse, Reason: v1alpha1.ReasonNodeDown, ObservedGeneration: e.Generation,
			Message: "the agent of node " + node + " neither renews its Lease nor answers probes: start the node and its agent",
		})
		patch := client.MergePatch(client.VersionOf(e), map[string]any{"status": map[string]any{"conditions": e.Status.Conditions}})
		_, err := c.client.Endpoints(e.Namespace).Patch(ctx, e.Name, types.MergePatchType, patch, metav1.PatchOptions{}, "status")
		if client.IgnoreOutdated(err) != nil {
			return fmt.Errorf("write the status of endpoint %s/%s: %w", e.Namespace, e.Name, err)
		}
		return nil
	})
}
