// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/client"
	cniapi "picot.dev/picot/k8s/cni/api"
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
	case kubeVirtOwner(&pod.ObjectMeta, kindInstance) != nil:
		f.replace = false
		f.kept = " (picot does not restart a VM)"
	case time.Since(f.since) >= replaceAfter && time.Since(f.decided) >= decideEvery:
		err := c.canAttach(ctx, pod, defects)
		f.decided = time.Now()
		f.replace = err == nil
		f.kept = ""
		if err != nil {
			f.kept = fmt.Sprintf(" (picot does not replace it, because a new pod could not start: %.300v)", err)
		}
	}
}

// canAttach returns an error if the agent would refuse any of the interfaces to a new pod. A pod that runs
// without an interface is then better than one that never starts.
func (c *checker) canAttach(ctx context.Context, pod *corev1.Pod, defects []defect) error {
	if err := c.available(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	// The cached pod has only the beginnings of long annotations.
	whole, err := c.pod(ctx, cniapi.Pod{Namespace: pod.Namespace, Name: pod.Name})
	if err != nil {
		return err
	}
	objects := &podObjects{pod: &whole.ObjectMeta, ports: namedPorts(whole)}
	namespace, err := c.namespace(ctx, objects)
	if err != nil {
		return err
	}
	wants, err := wantsOf(whole, defects)
	if err != nil {
		return err
	}
	if err := checkRequests(objects, wants, c.o.Source.Network); err != nil {
		return err
	}
	for _, w := range wants {
		if err := cmp.Or(c.checkNetwork(namespace, w.Network), c.o.Source.CheckNotDeleted(w.Network)); err != nil {
			return err
		}
	}
	return nil
}

// wantsOf returns the interfaces that a new pod needs in order to start: those in picot's annotation, and those that
// the old pod lacks.
func wantsOf(pod *corev1.Pod, defects []defect) (wants []cniapi.Selection, err error) {
	if !attachedByMultus(pod) {
		wants, err = selections(&cniapi.Request{}, &pod.ObjectMeta)
	}
	for _, d := range defects {
		if !d.restart {
			continue
		}
		for _, network := range append([]string{d.network}, d.vlans...) {
			wants = append(wants, cniapi.Selection{Network: network})
		}
	}
	return wants, err
}

// checkRequests returns an error if a pod's annotations or labels are invalid, or do not fit its Networks.
func checkRequests(o *podObjects, wants []cniapi.Selection, networks func(string) (model.Network, bool)) error {
	for _, w := range wants {
		if _, known := networks(w.Network); !known {
			return fmt.Errorf("there is no usable Network %s", w.Network)
		}
		if err := applyRequest(&cniapi.Attachment{}, o.pod, &w, networks); err != nil {
			return err
		}
	}
	_, err := keepingStatefulSet(o.pod)
	return cmp.Or(err, checkSwitches(o.pod), checkProfile(o))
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
