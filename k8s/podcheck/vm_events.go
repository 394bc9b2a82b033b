// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/request"
)

const (
	// maxVMEvents is the number of Events that can wait for Checker.Run. Further ones are dropped.
	maxVMEvents = 256
	// maxError is the number of bytes that an Event quotes of the error of an ADD.
	maxError = 4096
)

// vmEvent is an Event about a pod that may belong to a VM.
type vmEvent struct {
	pod    cniapi.Pod
	record func(vm metav1.OwnerReference)
}

// RecordTraffic records an Event about an endpoint's frames on its pod, and on that pod's VM. It returns false if the
// endpoint is no interface of a pod, and never blocks.
func (s *Checker) RecordTraffic(key model.EndpointKey, warning bool, reason, message string) bool {
	r := s.o.Records.Get(key)
	if r == nil {
		return false
	}
	record := func(o metav1.OwnerReference) { s.o.Events.Traffic(key.Namespace, o, warning, reason, message) }
	record(r.Owner())
	s.queueVMEvent(vmEvent{cniapi.Pod{Namespace: key.Namespace, Name: r.Owner().Name}, record})
	return true
}

// PodUID returns the UID of an endpoint's pod, or "" if no CNI ADD has succeeded for the endpoint. Any goroutine may
// call it.
func (s *Checker) PodUID(key model.EndpointKey) string {
	if r := s.o.Records.Get(key); r != nil {
		return string(r.Owner().UID)
	}
	return ""
}

// Attaching reports whether an endpoint belongs to a CNI ADD that has not succeeded yet. [Checker.RecordTraffic] does
// not know the pod of such an endpoint. Any goroutine may call it.
func (s *Checker) Attaching(key model.EndpointKey) bool {
	e, _ := s.o.Source.Endpoint(key)
	return e.Attachment != "" && s.o.Records.Get(key) == nil
}

// RecordOnVM records the Event of a finding about a VM's pod, or about one of that pod's endpoints, also on the VM.
// It ignores other findings, and never blocks.
func (s *Checker) RecordOnVM(f finding.Finding) {
	pod := cniapi.Pod{Namespace: f.Object.Namespace, Name: f.Object.Name}
	switch f.Object.Kind {
	case "Pod":
	case v1alpha1.KindNetworkEndpoint:
		r := s.o.Records.Get(model.EndpointKey{Namespace: f.Object.Namespace, Name: f.Object.Name})
		if r == nil {
			return
		}
		pod.Name = r.Owner().Name
	default:
		return
	}
	s.WarnVM(pod, string(f.Code), fmt.Sprintf("%s %s: %s", f.Object.Kind, f.Object.Name, f.Text()))
}

// AddFailed records the error of a CNI ADD on the pod's VM, if it has one. It returns the advice that the plugin
// adds to that error, or "". pod is nil if the Pod could not be read.
func (s *Checker) AddFailed(r *cniapi.Request, pod *corev1.Pod) string {
	message := fmt.Sprintf("Pod %s, interface %s: %s", r.Pod.Name, r.Interface, request.Cut(r.Error, maxError))
	advice := s.noteRefusedMigration(r, pod)
	if advice != "" {
		message += "; " + advice
	}
	s.WarnVM(r.Pod, string(finding.AttachFailed), message)
	return advice
}

// WarnVM records a warning on the VM of a pod, if it has one. It never blocks.
func (s *Checker) WarnVM(pod cniapi.Pod, reason, message string) {
	s.queueVMEvent(vmEvent{pod, func(vm metav1.OwnerReference) { s.o.Events.VM(pod.Namespace, vm, reason, message) }})
}

func (s *Checker) queueVMEvent(e vmEvent) {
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
		pod, err = c.o.Client.Core().Pods(e.pod.Namespace).Get(ctx, e.pod.Name, metav1.GetOptions{})
		if err != nil {
			return err
		}
	}
	vm, err := c.server.ReadVM(ctx, &pod.ObjectMeta)
	if vm != nil {
		e.record(vm.Owner)
	}
	return err
}
