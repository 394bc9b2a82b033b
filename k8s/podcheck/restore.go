// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"context"
	"errors"
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/records"
	"picot.dev/picot/k8s/resolve"
)

// adopt recreates the record of each pod interface that still exists but has no record. It takes the
// data from the interface's NetworkEndpoint. Records are lost when the agent's run directory is emptied, for
// example.
func (c *checker) adopt(ctx context.Context) error {
	for _, cached := range c.o.Source.Endpoints() {
		if cached.Attachment == "" || cached.Deleting || !cached.Admitted || !c.o.Records.Lacks(cached.EndpointKey) {
			continue
		}
		if there, _ := c.server.HasDevice(cached.Attachment, cached.Interface); !there {
			continue
		}
		// Read the NetworkEndpoint from the API server, because the cached copy lacks the owner reference
		// that names its Pod.
		e, err := c.o.Client.Endpoints(cached.Namespace).Get(ctx, cached.Name, metav1.GetOptions{})
		if err != nil && !apierrors.IsNotFound(err) {
			return err
		}
		if e.DeletionTimestamp != nil || len(e.OwnerReferences) == 0 || e.OwnerReferences[0].Kind != "Pod" {
			continue
		}
		if c.o.Records.Lacks(cached.EndpointKey) { // an ADD may have begun during the read
			c.o.Records.Add(c.o.Records.NewRecord(e, e.Name[strings.LastIndex(e.Name, ".")+1:]))
		}
	}
	return nil
}

// maintain deletes the record of a pod's interface if the pod has ended. If the pod still runs but the
// interface's NetworkEndpoint was deleted, maintain recreates the NetworkEndpoint. It also adds the pod's
// NetworkAttachmentDefinition to an endpoint that lacks it.
func (c *checker) maintain(ctx context.Context, r *records.Record) error {
	e, _ := c.o.Source.Endpoint(r.Key())
	deleted := e.Kept && (e.Deleting || e.Missing)
	if r.Lost() {
		c.endGuest(ctx, r)
	}
	pod, ok := c.pods.Get(r.PodKey())
	podRuns := ok && belongsTo(r, pod) && !ended(pod)
	if podRuns {
		c.o.Records.RecordDefinition(r.Key(), r.ID, attachedDefinition(pod, r.Endpoint.Name))
	}
	if podRuns && (!deleted || pod.DeletionTimestamp != nil) {
		if r.Lost() && unplugged(pod, cniapi.CardOf(r.Interface)) {
			c.o.Records.Drop(func(x *records.Record) bool { return x == r })
		}
		return nil
	}
	// Read the Pod from the API server, because the cache may not show its creation or deletion yet.
	reading, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	pod, err := c.o.Client.Core().Pods(r.Endpoint.Namespace).Get(reading, r.Owner().Name, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err) && r.Static && !r.Lost():
		// The mirror Pod of a running static pod was deleted. Keep the record of the pod's interface, because
		// the kubelet is about to recreate the mirror Pod.
		return nil
	case apierrors.IsNotFound(err), err == nil && (!belongsTo(r, pod) || ended(pod)):
		// The Pod is gone, replaced or finished, so forget its interface. This also covers a force-deleted
		// pod for which the kubelet never calls the CNI command DEL.
		c.o.Records.Drop(func(x *records.Record) bool { return x == r })
		c.endGuest(ctx, r)
		return nil
	case !deleted:
		return nil
	case err != nil:
		return fmt.Errorf("read the Pod: %w", err)
	case pod.DeletionTimestamp != nil:
		// Do not recreate the NetworkEndpoint of a Pod that is being deleted, because Kubernetes would delete
		// the new one too. The pod's interface keeps working until the CNI command DEL.
		return nil
	}
	return c.recreate(ctx, r, &e, pod)
}

// endGuest deletes the endpoint of a VM's pod that has ended or lost its device, without waiting for DEL or
// for the next sweep. Another pod of the VM may run the guest now, and wait for the endpoint's MAC.
func (c *checker) endGuest(ctx context.Context, r *records.Record) {
	e, ok := c.o.Source.Endpoint(r.Key())
	if !ok || e.UID != string(r.Endpoint.UID) || e.InstanceID == "" || e.Deleting {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := c.server.Remove(ctx, e.EndpointRef); err != nil {
		c.o.Log.Warn("cannot delete the endpoint of a VM's ended pod", "endpoint", r.Key().String(), "error", err)
	}
}

// recreate replaces the deleted NetworkEndpoint of a running pod. The endpoint's port and bindings stay in
// effect meanwhile.
func (c *checker) recreate(ctx context.Context, r *records.Record, old *resolve.Endpoint, pod *corev1.Pod) error {
	if !old.Missing && old.Finalized() {
		if err := c.o.Client.RemoveFinalizer(ctx, old.EndpointKey, old.Version, old.Finalizers); err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("remove its finalizer: %w", err)
		}
	}
	e := r.Endpoint.DeepCopy()
	e.UID = ""
	e.Finalizers = []string{v1alpha1.EndpointFinalizer}
	// The recorded metadata may have additions of others, which an agent may not write.
	e.Labels = map[string]string{cniapi.Label: r.ID}
	e.OwnerReferences = []metav1.OwnerReference{{APIVersion: "v1", Kind: "Pod", Name: pod.Name, UID: pod.UID}}
	e, err := c.o.Client.Endpoints(e.Namespace).Create(ctx, e, metav1.CreateOptions{})
	if apierrors.IsAlreadyExists(err) {
		return errors.New("another NetworkEndpoint has its name, or a foreign finalizer holds it: remove that")
	}
	if err != nil {
		return err
	}
	if now := c.o.Records.Get(r.Key()); now == nil || now.ID != r.ID {
		// The pod was detached while its NetworkEndpoint was being recreated, so delete the new
		// NetworkEndpoint again.
		return c.server.Remove(ctx, model.EndpointRef{EndpointKey: r.Key(), UID: string(e.UID)})
	}
	c.o.Log.Info("recreated the deleted endpoint of a running pod", "endpoint", r.Key().String())
	c.o.Events.Pod(pod, false, "NetworkEndpointRecreated", fmt.Sprintf(
		"NetworkEndpoint %s was deleted and has been recreated: interface %s stays until the pod ends", e.Name, r.Interface))
	return nil
}
