// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/client"
)

// taintRetry is the pause after a failed removal of the taint.
const taintRetry = 5 * time.Second

// TaintFindings returns the finding about a startup taint that cannot be removed, if there is one.
func (s *Server) TaintFindings() finding.List { return s.taint.Get() }

// RemoveTaint runs until ctx ends. Whenever this node has the startup taint and the function ready returns
// true, it removes the taint.
func (s *Server) RemoveTaint(ctx context.Context, ready func() bool) {
	nodes := client.NewInformer(s.o.Client.Core().Nodes(), client.InformerOptions[*corev1.Node]{
		FieldSelector: "metadata.name=" + s.o.Node, Log: s.o.Log,
		Trim: func(n *corev1.Node) *corev1.Node { return &corev1.Node{Spec: corev1.NodeSpec{Taints: n.Spec.Taints}} },
	})
	var group sync.WaitGroup
	defer group.Wait()
	group.Go(func() { nodes.Run(ctx) })
	for pause := time.Second; retry.Sleep(ctx, pause); {
		var found finding.List
		pause = time.Second
		if node, ok := nodes.Get(s.o.Node); ok && s.available() == nil && ready() {
			if err := s.untaint(ctx, node); err != nil && !apierrors.IsConflict(err) {
				found = finding.List{{
					Code: finding.StartupTaintStays, Object: finding.Node(s.o.Node), Severity: finding.Problem,
					Cause: fmt.Sprintf("remove the taint %s: %v", wellknown.StartupTaint, err), Remedy: taintRemedy(err),
				}}
				pause = taintRetry
			}
		}
		s.taint.Set(found...)
	}
}

func (s *Server) untaint(ctx context.Context, node *corev1.Node) error {
	left := slices.DeleteFunc(slices.Clone(node.Spec.Taints), func(t corev1.Taint) bool { return t.Key == wellknown.StartupTaint })
	if len(left) == len(node.Spec.Taints) {
		return nil
	}
	patch := client.MergePatch(model.Version{ResourceVersion: node.ResourceVersion}, map[string]any{"spec": map[string]any{"taints": left}})
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if _, err := s.o.Client.Core().Nodes().Patch(ctx, node.Name, types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
		return err
	}
	s.o.Log.Info("removed the startup taint", "taint", wellknown.StartupTaint)
	return nil
}

// taintRemedy returns the remedy for a failed removal of the taint.
func taintRemedy(err error) string {
	remedy := client.RefusalRemedy(err)
	if remedy == "" || client.LacksRight(err) {
		return "set remove-startup-taint in the chart, or apply deploy/options/startup-taint.yaml"
	}
	return remedy
}
