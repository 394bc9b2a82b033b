// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/client"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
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
		if errors.Is(err, cniapi.ErrUnpredictable) {
			f.kept = fmt.Sprintf(" (picot does not replace it, because a new pod might not start: %.300v)", err)
		} else if err != nil {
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

// chainedInvocation returns how a runtime calls the plugin behind the cluster's own.
func chainedInvocation() multus.Invocation {
	return multus.Invocation{Config: []byte(`{"cniVersion": "1.0.0", "prevResult": {"cniVersion": "1.0.0"}}`)}
}

// plainInvocation returns the simplest call of the plugin for a Network and its VLANs.
func plainInvocation(network string, trunk []cniapi.VLAN) multus.Invocation {
	fields := map[string]any{"cniVersion": "1.0.0", "network": network}
	if len(trunk) > 0 {
		fields["trunk"] = trunk
	}
	config, _ := json.Marshal(fields) // these types cannot fail
	return multus.Invocation{Config: config}
}

// checkReplacement returns the error with which the replacement of a pod would fail to start on this node. A pod that
// runs without an interface is better than one that never starts.
func (c *checker) checkReplacement(ctx context.Context, cached *corev1.Pod, defects []defect) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	// The cached pod has only the beginnings of long annotations.
	pod, err := c.o.Client.Core().Pods(cached.Namespace).Get(ctx, cached.Name, metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("read Pod %s/%s: %w", cached.Namespace, cached.Name, err)
	}
	rehearse := c.server.Rehearse(pod)
	var given []cniapi.Attachment
	add := func(call multus.Invocation, ifname string) (err error) {
		given, err = rehearse(ctx, call, ifname)
		return err
	}
	installation := c.o.Installer()
	if pod.Annotations[wellknown.NetworksAnnotation] != "" && !attachedByMultus(pod) && !installation.NoChain {
		if err := add(chainedInvocation(), request.PrimaryInterface); err != nil {
			return err
		}
	}
	if !installation.NoMultus {
		if err := c.callAsMultus(ctx, pod, given, add); err != nil {
			return err
		}
	}
	for _, d := range defects {
		// The pod may ask for the Network under another name by now, but it cannot give up its eth0.
		rehearsed := slices.ContainsFunc(given, func(a cniapi.Attachment) bool {
			return a.Network == d.network && (d.ifname != request.PrimaryInterface || cniapi.CardOf(a.Interface) == d.ifname)
		})
		if !d.restart || d.ifname == "" || rehearsed {
			continue
		}
		// The interface came from a configuration in a file, which the agent cannot read.
		if err := add(plainInvocation(d.network, nil), d.ifname); err != nil {
			return err
		}
	}
	return nil
}

// callAsMultus calls add for each interface of picot that a pod asks of Multus. Like Multus, it also fails if the
// definition of another plugin is missing, or if the name of an interface is taken. The pod already has those in given.
func (c *checker) callAsMultus(ctx context.Context, pod *corev1.Pod, given []cniapi.Attachment, add func(call multus.Invocation, ifname string) error) error {
	taken := map[string]bool{request.PrimaryInterface: len(multus.DefaultDefinition(pod.Annotations)) == 0}
	for _, a := range given {
		taken[a.Interface] = true
	}
	for _, selection := range multus.Selections(pod.Namespace, pod.Annotations) {
		if taken[selection.Interface] {
			return fmt.Errorf("the pod already has an interface %s: choose another name for NetworkAttachmentDefinition %s", selection.Interface, selection.NamespacedName)
		}
		taken[selection.Interface] = true
		d, err := multus.ReadDefinition(ctx, c.o.Client, selection.NamespacedName)
		if err != nil {
			return err
		}
		if call, ok := d.Invocation(&selection); ok {
			if err := add(call, selection.Interface); err != nil {
				return err
			}
		}
		if name, found := d.UnknownPlugin(); found {
			return fmt.Errorf("NetworkAttachmentDefinition %s has the plugin %.80q, so %w", selection.NamespacedName, name, cniapi.ErrUnpredictable)
		}
	}
	return nil
}
