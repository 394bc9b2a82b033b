// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/client"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/records"
	"picot.dev/picot/k8s/cni/request"
	"picot.dev/picot/k8s/resolve"
)

const (
	// readyTimeout is how long an attach request waits for older endpoints with the same names to disappear
	// and for its own endpoints to become ready.
	readyTimeout = 30 * time.Second
	// maxConcurrentAdds is the maximum number of pods that the agent attaches at the same time. Without a
	// limit, all pods of a burst would share a slow API server, time out together and start again, and none
	// would finish.
	maxConcurrentAdds = 16
	// slotTimeout is how long an attach request waits for its turn while maxConcurrentAdds other pods are
	// being attached. The CNI plugin's own timeout must be longer than the sum of slotTimeout, readyTimeout
	// and cleanupTimeout.
	slotTimeout = time.Minute
	// recheckInterval is the time between requests that check whether an older endpoint with the same name is
	// gone.
	recheckInterval = 100 * time.Millisecond
	// rechecksPerSlot is the number of checks after which a waiting pod stops counting towards
	// maxConcurrentAdds. A pod waits while an older endpoint has the name that its new endpoint needs.
	// Without this limit, an older endpoint that stays, for example on a dead node, would block other pods.
	rechecksPerSlot = 10
)

// acquireSlot waits until fewer than maxConcurrentAdds pods are being attached. The caller then counts as one
// of them until it calls releaseSlot, which may be called more than once. A caller that has to wait for
// anything but the API server should call releaseSlot first, so that it delays no other pod.
func (s *Server) acquireSlot(ctx context.Context) (releaseSlot func(), err error) {
	select {
	case s.slots <- struct{}{}:
		return sync.OnceFunc(func() { <-s.slots }), nil
	case <-time.After(slotTimeout):
		return nil, request.RetryLater("agent of node %s is still attaching other pods", s.o.Node).Advise("check the load of the API server")
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// checkRoom refuses a pod at once if the node has too few free ports or too little memory for it.
func (s *Server) checkRoom(r *cniapi.Request) error {
	if s.o.Findings != nil {
		if refusals := s.o.Findings().WithCode(finding.MemoryLimitReached); len(refusals) > 0 {
			return request.RetryLater("%s", refusals[0])
		}
	}
	if s.o.MaxPorts == 0 {
		return nil
	}
	others := slices.DeleteFunc(s.o.Source.Endpoints(), func(e resolve.Endpoint) bool {
		return !e.Entitled() || e.Status.Port == "" || (e.Namespace == r.Pod.Namespace &&
			slices.ContainsFunc(r.Attachments, func(a cniapi.Attachment) bool { return a.Endpoint == e.Name }))
	})
	if len(others)+len(r.Attachments) > s.o.MaxPorts {
		return request.RetryLater("node %s is full: %d of %d ports are in use, and the pod needs %d", s.o.Node, len(others), s.o.MaxPorts, len(r.Attachments)).
			Advise("raise --max-ports, or start the pod on another node")
	}
	return nil
}

// create allocates the addresses of an attachment and creates its endpoint. It first waits until an older
// endpoint with the same name is gone, because that endpoint holds the addresses. The older endpoint belongs
// to an earlier sandbox of the pod, or to an earlier pod with the same name.
func (s *Server) create(ctx context.Context, r *cniapi.Request, a *cniapi.Attachment, o *podObjects, releaseSlot func()) (*v1alpha1.NetworkEndpoint, error) {
	key := types.NamespacedName{Namespace: r.Pod.Namespace, Name: a.Endpoint}
	for asked := 0; ; asked++ {
		if asked == rechecksPerSlot {
			releaseSlot()
		}
		older, err := s.deleteOlder(ctx, key, releaseSlot)
		if err != nil {
			return nil, err
		}
		if older == "" {
			e, err := s.describe(r, a, o)
			if err != nil {
				return nil, err
			}
			if err := s.allocate(ctx, r, o, a, e); err != nil {
				return nil, err
			}
			stored, err := s.o.Client.Endpoints(key.Namespace).Create(ctx, e, metav1.CreateOptions{})
			if err == nil {
				return stored, nil
			}
			if !apierrors.IsAlreadyExists(err) {
				return nil, errors.Join(fmt.Errorf("create NetworkEndpoint %s: %w", key, err), s.release(ctx, key, a))
			}
		}
		o.idle = nil
		if !retry.Sleep(ctx, recheckInterval) {
			return nil, request.RetryLater("NetworkEndpoint %s of an earlier pod still exists: %s", key, older)
		}
	}
}

// describe returns the endpoint of an attachment, without its addresses.
func (s *Server) describe(r *cniapi.Request, a *cniapi.Attachment, o *podObjects) (e *v1alpha1.NetworkEndpoint, err error) {
	e = endpointOf(r, a, o.pod, s.o.Node)
	e.Spec.PodLabels = o.pod.Labels
	e.Spec.Ports = o.ports
	if o.vm != nil {
		e.Spec.InstanceID = string(o.vm.InstanceUID)
		e.Spec.DHCPOptions = o.vm.Instance.Interface(a.Interface).DHCPOptions
	}
	e.Spec.Groups, err = request.ListedGroups(o.pod, a.Network)
	return e, err
}

// allocate sets the IP addresses of the attachment a and its endpoint e. If an IPAM plugin or a
// reservation provides addresses, it uses those. Otherwise it reserves the addresses that the pod asked for,
// and one address of each IP family that is still missing.
func (s *Server) allocate(ctx context.Context, r *cniapi.Request, o *podObjects, a *cniapi.Attachment, e *v1alpha1.NetworkEndpoint) error {
	res, err := s.readReservation(ctx, r, o, a)
	if err != nil {
		return err
	}
	if err := s.input(r, o).Admit(res, a, &r.Attachments[0]); err != nil {
		return err
	}
	if err := s.reserveVirtual(ctx, o.pod, a, e); err != nil {
		return err
	}
	network, _ := s.o.Source.Network(a.Network)
	routes, err := request.NextHopRoutes(o.pod, a.Network, s.o.Source.Network)
	switch {
	case err != nil:
		return err
	case res != nil:
		if err := s.reserve(ctx, res, o.pod, a, routes); err != nil {
			return err
		}
		e.Spec.Reservation = res.Key.Name
		e.Spec.IncomingMigration = res.AwaitsGuest()
		if res.OutdatesLease(&network) {
			s.warnOfMove(r.Pod, res.VM, a)
		}
	case !a.Assigned:
		a.Addresses, err = s.allocatorFor(o.pod, a).Allocate(ctx, a.Network, types.NamespacedName(keyOf(e)), e.Name, request.Addrs(a.Addresses), routes...)
		if err != nil {
			return s.allocationFailed(ctx, o.pod, err)
		}
	case request.HasUnknownHosts(&network), slices.ContainsFunc(request.Addrs(a.Addresses), network.IsNextHop):
		// A tenant can configure the IPAM plugin, so its choice must pass the allocator's rules too.
		if err := s.reserveAssigned(ctx, o.pod, a, types.NamespacedName(keyOf(e))); err != nil {
			return s.allocationFailed(ctx, o.pod, err)
		}
	}
	e.Spec.Addresses = specAddresses(a.Addresses)
	return nil
}

// release frees the addresses that were reserved for an endpoint that could not be created.
func (s *Server) release(ctx context.Context, key types.NamespacedName, a *cniapi.Attachment) error {
	if a.Assigned {
		return nil
	}
	return s.o.Allocator.Release(context.WithoutCancel(ctx), a.Network, key)
}

func endpointOf(r *cniapi.Request, a *cniapi.Attachment, pod *metav1.ObjectMeta, node string) *v1alpha1.NetworkEndpoint {
	e := &v1alpha1.NetworkEndpoint{
		APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindNetworkEndpoint,
		Namespace: r.Pod.Namespace, Name: a.Endpoint, Labels: map[string]string{cniapi.Label: r.ID},
		// Create the endpoint with picot's finalizer, so that k8s/bindings needs no second write to add
		// it.
		Finalizers:      []string{v1alpha1.EndpointFinalizer},
		OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Pod", Name: pod.Name, UID: pod.UID}},
		Spec: v1alpha1.NetworkEndpointSpec{
			Network: v1alpha1.NetworkName(a.Network), NodeName: node, MAC: v1alpha1.MACAddress(a.MAC),
			Interface: a.Device,
		},
	}
	if cniapi.IsDeviceName(a.Device) {
		e.Spec.MTU = int32(a.MTU)
	}
	if b := a.Bandwidth; b != (cniapi.Bandwidth{}) {
		e.Spec.RequestedBandwidth = &v1alpha1.Bandwidth{Ingress: v1alpha1.Rate(b.Ingress), Egress: v1alpha1.Rate(b.Egress)}
	}
	if pod.Annotations[wellknown.GROAnnotation] == "false" {
		e.Spec.GRO = new(false)
	}
	describeGuest(&e.Spec, a, pod)
	return e
}

// deleteOlder tries to free a name that an earlier NetworkEndpoint still uses. It deletes that endpoint only
// if the CNI plugin created it on this node. It returns "" if the name is free, and otherwise the reason why
// the caller must wait.
func (s *Server) deleteOlder(ctx context.Context, key types.NamespacedName, releaseSlot func()) (reason string, err error) {
	old, err := s.o.Client.Endpoints(key.Namespace).Get(ctx, key.Name, metav1.GetOptions{})
	if err == nil && old.Spec.NodeName != s.o.Node {
		releaseSlot()
	}
	switch {
	case apierrors.IsNotFound(err):
		return "", nil
	case err != nil:
		return "", fmt.Errorf("read NetworkEndpoint %s: %w", key, err)
	case old.Labels[cniapi.Label] == "":
		return "", request.Refuse("NetworkEndpoint %s exists, and the CNI plugin did not create it", key).Advise("delete it")
	case old.DeletionTimestamp != nil:
		return "node " + old.Spec.NodeName + " has not removed its bindings yet", nil
	case old.Spec.NodeName != s.o.Node && len(old.OwnerReferences) == 0:
		return "it has no owner, and picot's controller has not deleted it yet", nil
	case old.Spec.NodeName != s.o.Node:
		return "it is on node " + old.Spec.NodeName + ", and Kubernetes has not collected it yet", nil
	}
	return "it is being deleted", s.Remove(ctx, refOf(old))
}

// waitReady waits until a new endpoint is connected and has no address conflict. The result dormant is true if the
// endpoint is the target of a live migration that has not finished yet. If its addresses are unreserved, the error
// may be errAddressLost.
func (s *Server) waitReady(ctx context.Context, pod *metav1.ObjectMeta, made *v1alpha1.NetworkEndpoint, unreserved bool, releaseSlot func()) (dormant bool, err error) {
	key := keyOf(made)
	seen, explained := false, false
	for {
		reason := "its status is not written yet"
		changed := *s.endpointChange.Load()
		e, ok := s.o.Source.Endpoint(key)
		ok = ok && e.UID == string(made.UID)
		if ok && !seen {
			if err := s.inheritFromSource(ctx, &e); err != nil {
				return false, err
			}
			s.o.Records.RecordDefinition(key, e.Attachment, request.RequestedDefinition(pod, key.Name))
		}
		seen = seen || ok
		if seen && (!ok || e.Deleting) {
			reason = "it was deleted"
			releaseSlot()
		}
		if ok {
			ready := meta.FindStatusCondition(e.Status.Conditions, v1alpha1.ConditionReady)
			conflict := meta.FindStatusCondition(e.Status.Conditions, v1alpha1.ConditionConflict)
			switch {
			case conflict != nil && conflict.Status == metav1.ConditionTrue:
				if unreserved && s.hasLostAddress(key) {
					return false, errAddressLost
				}
				reason = conflict.Message
				releaseSlot()
				if !explained {
					explained, err = true, s.siblingConflict(ctx, pod, key)
				}
			case e.Status.Connected():
				return e.Status.Dormant(), nil
			case ready != nil:
				reason = ready.Message
				releaseSlot()
			}
		}
		if err != nil {
			return false, err
		}
		select {
		case <-ctx.Done():
			return false, request.RetryLater("NetworkEndpoint %s is not ready: %s", key, reason)
		case <-changed:
		}
	}
}

// detach handles the CNI command DEL. It takes the attachment's endpoints from the cache, because for each list the API
// server would search all endpoints of the namespace.
//
// An ADD succeeds only after the cache has shown its endpoints, and a failed one deletes them itself. If that fails too,
// the cache may lack an endpoint. The pod's next ADD or sweep then deletes it.
func (s *Server) detach(ctx context.Context, r *cniapi.Request) error {
	if s.available() != nil {
		return s.detachUncached(ctx, r)
	}
	var refs []model.EndpointRef
	for _, e := range s.o.Source.Endpoints() {
		if e.Attachment != "" && e.Attachment == r.ID && e.Namespace == r.Pod.Namespace {
			refs = append(refs, e.EndpointRef)
		}
	}
	errs := []error{s.forget(r.ID)}
	for _, ref := range refs {
		errs = append(errs, s.Remove(ctx, ref))
	}
	return errors.Join(errs...)
}

// detachUncached is like detach, but also finds the endpoints that the cache does not show yet.
func (s *Server) detachUncached(ctx context.Context, r *cniapi.Request) error {
	errs := []error{s.forget(r.ID)}
	list, err := s.list(ctx, r.Pod.Namespace, cniapi.Label+"="+r.ID)
	for _, e := range list {
		errs = append(errs, s.Remove(ctx, refOf(&e)))
	}
	return errors.Join(append(errs, err)...)
}

// forget drops the records of an attachment, and frees any existing device of the node that was reserved for it. Call
// it before deleting the endpoints, which k8s/podcheck would otherwise recreate.
func (s *Server) forget(id string) error {
	s.o.Records.Drop(func(x *records.Record) bool { return x.ID == id })
	return s.o.DeviceLocks.Release(func(holder string) bool { return holder == id })
}

// Remove deletes an endpoint if it still has the given UID. Deleting the endpoint also frees its bindings and
// addresses.
func (s *Server) Remove(ctx context.Context, e model.EndpointRef) error {
	err := s.o.Client.Endpoints(e.Namespace).Delete(ctx, e.Name, client.Preconditions(e.UID, ""))
	if client.IgnoreOutdated(err) != nil {
		return fmt.Errorf("delete NetworkEndpoint %s/%s: %w", e.Namespace, e.Name, err)
	}
	return nil
}

func keyOf(e *v1alpha1.NetworkEndpoint) model.EndpointKey {
	return model.EndpointKey{Namespace: e.Namespace, Name: e.Name}
}

func refOf(e *v1alpha1.NetworkEndpoint) model.EndpointRef {
	return model.EndpointRef{EndpointKey: keyOf(e), UID: string(e.UID)}
}

// reserveAssigned reserves the addresses that an IPAM plugin has chosen.
func (s *Server) reserveAssigned(ctx context.Context, pod *metav1.ObjectMeta, a *cniapi.Attachment, key types.NamespacedName) error {
	_, err := s.allocatorFor(pod, a).Reserve(ctx, a.Network, key, request.Addrs(a.Addresses))
	return err
}

// reserveVirtual reserves the virtual addresses that the pod asks for, and lists them in its endpoint e.
func (s *Server) reserveVirtual(ctx context.Context, pod *metav1.ObjectMeta, a *cniapi.Attachment, e *v1alpha1.NetworkEndpoint) error {
	network := string(e.Spec.Network)
	list, err := request.VirtualAddresses(pod, network, s.o.Source.Network)
	if err != nil || len(list) == 0 {
		return err
	}
	for _, ip := range list {
		e.Spec.VirtualAddresses = append(e.Spec.VirtualAddresses, v1alpha1.IPAddress(ip.String()))
	}
	if err := s.allocatorFor(pod, a).ReserveVirtual(ctx, network, types.NamespacedName(keyOf(e)), list); err != nil {
		return request.RetryLater("%v", err)
	}
	return nil
}
