// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/k8s/cni/plugin"
	"picot.dev/picot/k8s/cni/request"
	"picot.dev/picot/k8s/ipam"
)

// A pod that runs without an interface is better than one that never starts. So before the agent asks for a pod's
// replacement, it rehearses each ADD of the new pod: it runs the code of the plugin and its own, with dry runs in
// place of the writes.

// rehearsal is the ADD of a pod that does not exist yet. That pod has the name and the metadata of the present one.
type rehearsal struct {
	*Server // its writes change nothing
	pod     *corev1.Pod
	// given lists the interfaces that the new pod has so far.
	given []cniapi.Attachment
	// sampled lists the addresses that stand for any free one of an IPAM range.
	sampled []netip.Addr
}

// chainedInvocation returns how a runtime calls the plugin behind the cluster's own.
func chainedInvocation() multus.Invocation {
	return multus.Invocation{Config: []byte(`{"cniVersion": "1.0.0", "prevResult": {"cniVersion": "1.0.0"}}`)}
}

// checkReplacement returns the error with which the replacement of a pod would fail to start on this node.
func (s *Server) checkReplacement(ctx context.Context, cached *corev1.Pod, defects []defect) error {
	if err := s.available(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	// The cached pod has only the beginnings of long annotations.
	pod, err := s.pod(ctx, cniapi.Pod{Namespace: cached.Namespace, Name: cached.Name})
	if err != nil {
		return err
	}
	x := s.rehearse(pod)
	if pod.Annotations[wellknown.NetworksAnnotation] != "" && !attachedByMultus(pod) {
		if err := x.add(ctx, chainedInvocation(), "eth0"); err != nil {
			return err
		}
	}
	if !s.o.Installer().NoMultus {
		if err := x.addForMultus(ctx); err != nil {
			return err
		}
	}
	for _, d := range defects {
		if !d.restart || d.ifname == "" || slices.ContainsFunc(x.given, func(a cniapi.Attachment) bool { return a.Network == d.network }) {
			continue
		}
		// The interface came from a configuration in a file, which the agent cannot read.
		config := fmt.Appendf(nil, `{"cniVersion": "1.0.0", "network": %q}`, d.network)
		if err := x.add(ctx, multus.Invocation{Config: config}, d.ifname); err != nil {
			return err
		}
	}
	return nil
}

// rehearse begins the rehearsal for the replacement of a pod.
func (s *Server) rehearse(pod *corev1.Pod) *rehearsal {
	dry := &Server{o: s.o, records: s.records}
	dry.o.Client = s.o.Client.DryRun()
	dry.o.Allocator = s.o.Allocator.ForReplacement()
	dry.o.Log = slog.New(slog.DiscardHandler)
	dry.clusterID.Store(s.cluster())
	dry.rehearsal = &rehearsal{Server: dry, pod: pod}
	return dry.rehearsal
}

// addForMultus rehearses the interfaces that the pod asks of Multus. Multus also refuses a pod if the definition of
// another plugin is missing.
func (x *rehearsal) addForMultus(ctx context.Context) error {
	for _, selection := range multus.Selections(x.pod.Namespace, x.pod.Annotations) {
		d, err := multus.ReadDefinition(ctx, x.o.Client, selection.NamespacedName)
		if err != nil {
			return err
		}
		if invocation, ok := d.Invocation(&selection); ok {
			if err := x.add(ctx, invocation, selection.Interface); err != nil {
				return err
			}
		}
	}
	return nil
}

// add rehearses one call of the plugin.
func (x *rehearsal) add(ctx context.Context, invocation multus.Invocation, ifname string) error {
	var r *cniapi.Request
	all, sampled, err := plugin.Predict(invocation.Config, invocation.Args, ifname, func(asked *cniapi.Request, dhcp bool) ([]cniapi.Attachment, error) {
		r = asked
		r.ID = cniapi.ID("rehearsal", string(x.pod.UID), ifname)
		r.Pod = cniapi.Pod{Namespace: x.pod.Namespace, Name: x.pod.Name}
		return x.decide(ctx, r, dhcp)
	})
	if err != nil || len(all) == 0 {
		return err
	}
	r.Attachments = all
	x.sampled = append(x.sampled, sampled...)
	if err := x.checkRoom(r); err != nil {
		return err
	}
	if r.Device != "" && r.Device != multus.UnknownDevice {
		if err := x.checkDevice(r, r.Device); err != nil {
			return err
		}
	}
	objects, err := x.objects(ctx, r, cniapi.PathAttach)
	if err != nil {
		return err
	}
	for i := range all {
		a := &all[i]
		if err := x.give(a); err != nil {
			return err
		}
		if err := x.createEndpoint(ctx, r, a, objects); err != nil {
			return err
		}
	}
	return nil
}

// fixed returns the addresses of an attachment that are no samples.
func (x *rehearsal) fixed(a *cniapi.Attachment) []netip.Addr {
	return slices.DeleteFunc(request.Addrs(a.Addresses), func(ip netip.Addr) bool { return slices.Contains(x.sampled, ip) })
}

// give adds an interface to the new pod. It returns an error if an earlier one has its MAC or one of its addresses,
// which a dry run cannot show.
func (x *rehearsal) give(a *cniapi.Attachment) error {
	for _, earlier := range x.given {
		shares := slices.ContainsFunc(x.fixed(a), func(ip netip.Addr) bool { return slices.Contains(request.Addrs(earlier.Addresses), ip) })
		if earlier.Network == a.Network && (earlier.MAC == a.MAC || shares) {
			return fmt.Errorf("it asks for two interfaces with the same MAC or address in Network %s", a.Network)
		}
	}
	x.given = append(x.given, *a)
	return nil
}

// createEndpoint is like Server.create, but does not wait until the present pod's endpoint is gone.
func (x *rehearsal) createEndpoint(ctx context.Context, r *cniapi.Request, a *cniapi.Attachment, o *podObjects) error {
	e, err := x.describe(r, a, o)
	if err != nil {
		return err
	}
	if err := x.allocate(ctx, r, o, a, e); err != nil {
		return err
	}
	if e.Spec.Reservation == "" {
		if err := x.checkConflicts(ctx, types.NamespacedName(keyOf(e)), a); err != nil {
			return err
		}
	}
	if _, exists := x.o.Source.Endpoint(keyOf(e)); exists {
		return nil // a quota would count the endpoint twice
	}
	if a.Device == multus.UnknownDevice {
		e.Spec.Interface = cniapi.DeviceName(r.ID, a.Interface)
	}
	_, err = x.o.Client.Endpoints(e.Namespace).Create(ctx, e, metav1.CreateOptions{})
	if err != nil && !apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("create NetworkEndpoint %s: %w", e.Name, err)
	}
	return nil
}

// checkConflicts returns an error if the new endpoint would never become ready, because another one has its MAC or
// an address that it asks an IPAM plugin for.
func (x *rehearsal) checkConflicts(ctx context.Context, key types.NamespacedName, a *cniapi.Attachment) error {
	holder, err := x.holderOfMAC(ctx, &request.Reservation{Key: key}, a)
	if err != nil {
		return err
	}
	if holder != nil && types.NamespacedName(*holder) != key {
		return fmt.Errorf("MAC %s in Network %s belongs to %s", a.MAC, a.Network, holder.NameFor(key.Namespace, "NetworkEndpoint "+holder.String()))
	}
	if a.Assigned {
		if err := x.reserveAssigned(ctx, &x.pod.ObjectMeta, a, key); errors.Is(err, ipam.ErrTaken) {
			return err
		}
	}
	return nil
}
