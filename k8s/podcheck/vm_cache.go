// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"cmp"
	"context"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/k8s/cni/request"
)

const (
	// vmTTL is how long the checker uses a VM that it has read. Agents do not watch VMs.
	vmTTL = 5 * time.Minute
	// vmPoll is how often the checker polls a VM that has a finding, or that a rule may select by its labels.
	vmPoll = time.Minute
	// vmRetry is how long the checker waits after it has failed to read a VM.
	vmRetry = 30 * time.Second
)

// cachedVM is the VM of a pod, as the checker has last read it.
type cachedVM struct {
	vm      *request.VM
	known   bool      // known is false until a read has succeeded.
	version string    // version is the result of podVersion at the last read.
	checked time.Time // checked is the time of the last read or poll.
	expires time.Time
	// namespace has only the labels. It is nil until a check needs them.
	namespace *metav1.ObjectMeta
}

// podVersion returns a text that changes when a pod gets an interface or another label. Its VM may then have changed
// too: a corrected request has let the pod start, or KubeVirt has passed on an edit.
func podVersion(pod *corev1.Pod, has []attached) string {
	parts := []string{pod.Annotations[multusNetworksKey], pod.Annotations[profileKey]}
	for _, a := range has {
		parts = append(parts, a.ID)
	}
	return cniapi.ShortHash(strings.Join(parts, "\n"))
}

// vmOf returns the VM of a pod, or nil for an ordinary pod. known is false if the API server has not told yet.
func (c *checker) vmOf(ctx context.Context, pod *corev1.Pod, has []attached) (vm *request.VM, known bool) {
	if request.KubeVirtOwner(&pod.ObjectMeta, request.KindInstance) == nil {
		return nil, true
	}
	x := c.vms[pod.UID]
	if version := podVersion(pod, has); time.Now().After(x.expires) || x.version != version {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		x.known = x.known && x.version == version
		x.version = version
		x.namespace = nil
		x.checked = time.Now()
		x.expires = x.checked.Add(vmRetry)
		if vm, err := c.server.ReadVM(ctx, &pod.ObjectMeta); err == nil {
			x.vm = vm
			x.known = true
			x.expires = x.checked.Add(vmTTL)
		}
		c.vms[pod.UID] = x
	}
	return x.vm, x.known
}

// namespaceLabelsOf returns the labels of the Namespace of a VM's pod, and keeps them as long as the VM.
func (c *checker) namespaceLabelsOf(ctx context.Context, pod *corev1.Pod) (_ map[string]string, known bool) {
	x := c.vms[pod.UID]
	if x.namespace == nil {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		stored, err := c.o.Client.Core().Namespaces().Get(ctx, pod.Namespace, metav1.GetOptions{})
		if err != nil {
			return nil, false
		}
		x.namespace = &metav1.ObjectMeta{Labels: stored.Labels}
		c.vms[pod.UID] = x
	}
	return x.namespace.Labels, true
}

// pollVM makes vmOf read the VM of a pod again if its owner has edited it. It asks at most once in vmPoll, with one
// request that the API server answers from its cache.
func (c *checker) pollVM(ctx context.Context, pod *corev1.Pod) {
	x := c.vms[pod.UID]
	if time.Since(x.checked) < vmPoll {
		return
	}
	x.checked = time.Now()
	version, err := multus.CachedVersion(ctx, c.o.Client, x.vm.Owner.Kind, pod.Namespace, x.vm.Owner.Name)
	if err == nil && version != cmp.Or(x.vm.Machine, x.vm.Instance).ResourceVersion {
		x.expires = x.checked
		c.scheduleCheck()
	}
	c.vms[pod.UID] = x
}
