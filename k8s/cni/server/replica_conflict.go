// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/cni/request"
	"picot.dev/picot/k8s/ipam"
)

// A pod template with a fixed MAC or address works only while one pod runs at a time. If two pods of one workload
// collide, another address does not help. This file names the setting of the workload that does.

// allocationFailed returns the CNI error for a failed allocation of a pod's addresses.
func (s *Server) allocationFailed(ctx context.Context, pod *metav1.ObjectMeta, err error) error {
	if taken, ok := errors.AsType[*ipam.TakenError](err); ok {
		s.logTaken(pod, taken.IP.String(), taken.Endpoint)
		if advice := s.siblingAdvice(ctx, pod, taken.Endpoint); advice != "" {
			return request.RetryLater("%s belongs to endpoint %s, and %s", taken.IP, taken.Endpoint, advice)
		}
	}
	return request.RetryLater("%v", err)
}

// logTaken logs the owner of a MAC or address if the pod's error must not name it.
func (s *Server) logTaken(pod *metav1.ObjectMeta, address string, owner model.EndpointKey) {
	if owner.Name != "" && owner.Namespace != pod.Namespace {
		s.o.Log.Info("a pod asks for a taken address", "pod", pod.Namespace+"/"+pod.Name, "address", address, "owner", owner.String())
	}
}

// siblingConflict returns an error if another pod of the same workload has the MAC or an address of an endpoint.
func (s *Server) siblingConflict(ctx context.Context, pod *metav1.ObjectMeta, key model.EndpointKey) error {
	for _, p := range s.o.Source.EndpointProblems(key) {
		if advice := s.siblingAdvice(ctx, pod, model.EndpointKey{Namespace: p.Holder.Namespace, Name: p.Holder.Name}); advice != "" {
			return request.RetryLater("%s, and %s", p.Cause, advice)
		}
	}
	return nil
}

// siblingAdvice returns the remedy for a pod whose MAC or address belongs to the endpoint "holder". It returns ""
// unless that is the endpoint of another pod of the same workload.
func (s *Server) siblingAdvice(ctx context.Context, pod *metav1.ObjectMeta, holder model.EndpointKey) string {
	holdingPod, _, ok := strings.CutLast(holder.Name, ".")
	if !ok || holder.Namespace != pod.Namespace || metav1.GetControllerOf(pod) == nil {
		return ""
	}
	other, err := s.o.Client.Core().Pods(pod.Namespace).Get(ctx, holdingPod, metav1.GetOptions{})
	if err != nil || other.UID == pod.UID {
		return ""
	}
	return adviceFor(pod, other, s.o.Node)
}

// adviceFor returns the remedy for a pod on the given node that needs the MAC or address of another pod. It returns
// "" if the two belong to different workloads.
func adviceFor(pod *metav1.ObjectMeta, other *corev1.Pod, node string) string {
	ours := metav1.GetControllerOf(pod)
	theirs := metav1.GetControllerOf(other)
	if theirs == nil || ours.Kind != theirs.Kind || workloadName(ours) != workloadName(theirs) {
		return ""
	}
	const orNone = ", or ask for no fixed address"
	const list = wellknown.AllocateFromAnnotation
	switch {
	case other.DeletionTimestamp != nil || other.Status.Phase == corev1.PodSucceeded || other.Status.Phase == corev1.PodFailed:
		return "that pod is ending, and this one starts afterwards"
	case ours.Kind == "ReplicaSet" && ours.Name != theirs.Name:
		return "a rolling update keeps the old pod until the new one runs: give Deployment " + workloadName(ours) + " the strategy Recreate"
	case ours.Kind == "ReplicaSet":
		return "all replicas ask for the same address: set replicas to 1" + orNone
	case ours.Kind == "StatefulSet" && pod.Annotations[list] != other.Annotations[list]:
		return "that pod started before the annotation " + list + " was changed: delete it, and its reservation if it has one"
	case ours.Kind == "StatefulSet":
		return "all replicas ask for the same address: set replicas to 1, list an IP address for each in the annotation " + list + orNone
	case ours.Kind == "DaemonSet" && other.Spec.NodeName == node:
		return "a rolling update keeps the old pod until the new one runs: give DaemonSet " + ours.Name + " maxSurge 0 and maxUnavailable 1"
	case ours.Kind == "DaemonSet":
		return "the pods of DaemonSet " + ours.Name + " ask for the same address on all nodes: select one node" + orNone
	case ours.Kind == "Job" && ours.Name != theirs.Name:
		return "this pod starts when Job " + theirs.Name + " has ended: in a CronJob, set concurrencyPolicy to Forbid"
	case ours.Kind == "Job":
		return "all pods of Job " + ours.Name + " ask for the same address: set parallelism to 1" + orNone
	}
	return ""
}

// workloadName returns the name of a pod's controller, without the suffix that a Deployment or a CronJob appends.
func workloadName(owner *metav1.OwnerReference) string {
	if i := strings.LastIndexByte(owner.Name, '-'); i > 0 && (owner.Kind == "ReplicaSet" || owner.Kind == "Job") {
		return owner.Name[:i]
	}
	return owner.Name
}
