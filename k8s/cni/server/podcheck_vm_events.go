// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/k8s/cni/request"
)

const (
	// maxVMEvents is the number of Events that can wait for Server.Run. Further ones are dropped.
	maxVMEvents = 256
	// maxError is the number of bytes that an Event quotes of the error of an ADD.
	maxError = 4096
	// vmTTL is how long the checker uses a VM that it has read. Agents do not watch VMs.
	vmTTL = 5 * time.Minute
	// vmPoll is how often the checker polls a VM that has a finding, or that a rule may select by its labels.
	vmPoll = time.Minute
	// vmRetry is how long the checker waits after it has failed to read a VM.
	vmRetry = 30 * time.Second
)

// vmEvent is an Event about a pod that may belong to a VM.
type vmEvent struct {
	pod    cniapi.Pod
	record func(vm metav1.OwnerReference)
}

// RecordTraffic records an Event about an endpoint's frames on its pod, and on that pod's VM. It returns false if the
// endpoint is no interface of a pod, and never blocks.
func (s *Server) RecordTraffic(key model.EndpointKey, warning bool, reason, message string) bool {
	r := s.records.get(key)
	if r == nil {
		return false
	}
	record := func(o metav1.OwnerReference) { s.o.Events.Traffic(key.Namespace, o, warning, reason, message) }
	record(r.owner())
	s.queueVMEvent(vmEvent{cniapi.Pod{Namespace: key.Namespace, Name: r.owner().Name}, record})
	return true
}

// PodUID returns the UID of an endpoint's pod, or "" if no CNI ADD has succeeded for the endpoint. Any goroutine may
// call it.
func (s *Server) PodUID(key model.EndpointKey) string {
	if r := s.records.get(key); r != nil {
		return string(r.owner().UID)
	}
	return ""
}

// Attaching reports whether an endpoint belongs to a CNI ADD that has not succeeded yet. [Server.RecordTraffic] does
// not know the pod of such an endpoint. Any goroutine may call it.
func (s *Server) Attaching(key model.EndpointKey) bool {
	e, _ := s.o.Source.Endpoint(key)
	return e.Attachment != "" && s.records.get(key) == nil
}

// RecordOnVM records the Event of a finding about a VM's pod, or about one of that pod's endpoints, also on the VM.
// It ignores other findings, and never blocks.
func (s *Server) RecordOnVM(f finding.Finding) {
	pod := cniapi.Pod{Namespace: f.Object.Namespace, Name: f.Object.Name}
	switch f.Object.Kind {
	case "Pod":
	case v1alpha1.KindNetworkEndpoint:
		r := s.records.get(model.EndpointKey{Namespace: f.Object.Namespace, Name: f.Object.Name})
		if r == nil {
			return
		}
		pod.Name = r.owner().Name
	default:
		return
	}
	s.warnVM(pod, string(f.Code), fmt.Sprintf("%s %s: %s", f.Object.Kind, f.Object.Name, f.Text()))
}

// addFailed records the error of a CNI ADD on the pod's VM, if it has one. It returns the advice that the plugin
// adds to that error, or "".
func (s *Server) addFailed(ctx context.Context, r *cniapi.Request) string {
	message := fmt.Sprintf("Pod %s, interface %s: %s", r.Pod.Name, r.Interface, request.Cut(r.Error, maxError))
	advice := s.noteRefusedMigration(ctx, r)
	if advice != "" {
		message += "; " + advice
	}
	s.warnVM(r.Pod, string(finding.AttachFailed), message)
	return advice
}

// warnOfMove tells the owner of a VM that its running guest needs a lease of another Network. The guest cannot
// notice that, and an idle one sends nothing that would cause a finding.
func (s *Server) warnOfMove(pod cniapi.Pod, vm *request.VM, a *cniapi.Attachment) {
	s.warnVM(pod, string(finding.LeaseOutdated), fmt.Sprintf(
		"interface %s moves to Network %s, where the guest's addresses do not work: after the migration, renew the DHCP lease in the guest, or %s",
		cmp.Or(vm.Instance.Interface(a.Interface).Name, a.Interface), a.Network, request.RestartVM))
}

func (s *Server) warnVM(pod cniapi.Pod, reason, message string) {
	s.queueVMEvent(vmEvent{pod, func(vm metav1.OwnerReference) { s.o.Events.VM(pod.Namespace, vm, reason, message) }})
}

func (s *Server) queueVMEvent(e vmEvent) {
	select {
	case s.vmEvents <- e:
	default:
	}
}

// recordVMEvents records the queued Events until ctx ends.
func (c *checker) recordVMEvents(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case e := <-c.vmEvents:
			if err := c.recordVMEvent(ctx, e); err != nil {
				c.o.Log.Debug("cannot find the VM of a pod for an Event", "namespace", e.pod.Namespace, "pod", e.pod.Name, "error", err)
			}
		}
	}
}

// recordVMEvent records an Event on a pod's VirtualMachine, or on its instance if that has none.
func (c *checker) recordVMEvent(ctx context.Context, e vmEvent) (err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	pod, ok := c.pods.Get(e.pod.Namespace + "/" + e.pod.Name)
	if !ok {
		pod, err = c.pod(ctx, e.pod)
		if err != nil {
			return err
		}
	}
	vm, err := c.readVM(ctx, &pod.ObjectMeta)
	if vm != nil {
		e.record(vm.Owner)
	}
	return err
}

// cachedVM is the VM of a pod, as the checker has last read it.
type cachedVM struct {
	vm      *request.VM
	known   bool      // known is false until a read has succeeded.
	version string    // version is the result of podVersion at the last read.
	checked time.Time // checked is the time of the last read or poll.
	expires time.Time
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
		x.checked = time.Now()
		x.expires = x.checked.Add(vmRetry)
		if vm, err := c.readVM(ctx, &pod.ObjectMeta); err == nil {
			x.vm = vm
			x.known = true
			x.expires = x.checked.Add(vmTTL)
		}
		c.vms[pod.UID] = x
	}
	return x.vm, x.known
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
