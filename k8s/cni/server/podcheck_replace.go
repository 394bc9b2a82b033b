// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/cni/request"
)

const (
	// replaceAfter is how long a pod must lack an interface before the agent asks for its replacement.
	replaceAfter = 20 * time.Second
	// decideEvery is how long that decision stands, because it costs requests to the API server.
	decideEvery = 15 * time.Second
)

// decide records in f whether the controller should replace a pod that has these defects.
func (c *checker) decide(ctx context.Context, pod *corev1.Pod, f *fault, defects []defect) {
	switch {
	case !slices.ContainsFunc(defects, func(d defect) bool { return d.restart }):
		f.replace = false
		f.kept = ""
	case metav1.GetControllerOf(pod) == nil || isStatic(pod):
		f.replace = false
		f.kept = " (picot does not replace a pod without an owner)"
	case request.KubeVirtOwner(&pod.ObjectMeta, request.KindInstance) != nil:
		f.replace = false
		f.kept = " (picot does not restart a VM)"
	case time.Since(f.since) >= replaceAfter && time.Since(f.decided) >= decideEvery:
		err := c.checkReplacement(ctx, pod, defects)
		f.decided = time.Now()
		f.replace = err == nil
		f.kept = ""
		if err != nil {
			f.kept = fmt.Sprintf(" (picot does not replace it, because a new pod could not start: %.300v)", err)
		}
	}
}

// label adds the ReplaceLabel to a pod or removes it, if that is needed.
func (c *checker) label(ctx context.Context, pod *corev1.Pod, replace bool) error {
	if replace == (pod.Labels[wellknown.ReplaceLabel] == string(pod.UID)) {
		return nil
	}
	labels := map[string]any{wellknown.ReplaceLabel: nil}
	if replace {
		labels[wellknown.ReplaceLabel] = pod.UID
	}
	patch := client.MergePatch(client.VersionOf(pod), map[string]any{"metadata": map[string]any{"labels": labels}})
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err := c.o.Client.Core().Pods(pod.Namespace).Patch(ctx, pod.Name, types.MergePatchType, patch, metav1.PatchOptions{}, "status")
	return err
}
