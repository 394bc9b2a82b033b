// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"context"
	"fmt"
	"net/netip"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/resolve"
)

// request is the state of one call of Allocate.
type request struct {
	*Allocator
	pool     *Pool
	endpoint types.NamespacedName
	// seed is the text whose hash determines the order in which the allocator tries addresses.
	seed string
	// onlyWanted is true if the allocator must choose no address itself.
	onlyWanted bool
	// uid is the UID of the requesting endpoint. It is empty if that endpoint does not exist or is being
	// deleted.
	uid types.UID
	// hint is true if the requesting endpoint is a reservation without an owner.
	hint    bool
	created []*v1alpha1.Neighbor
	// virtual is true if the request is for virtual addresses, which the endpoints of a namespace share.
	virtual bool
	// routes are those of which the endpoint must get one next hop each.
	routes []model.NetworkRoute
}

// TakenError reports who has a requested address. It wraps ErrTaken.
type TakenError struct {
	IP netip.Addr
	// Endpoint has the address. It is zero if the Neighbor names no endpoint.
	Endpoint model.EndpointKey

	holder, advice string
}

func (r *request) takenBy(ip netip.Addr, n *v1alpha1.Neighbor, advice string) error {
	err := &TakenError{IP: ip, holder: holder(n, r.endpoint.Namespace), advice: advice}
	if n.Status != nil && n.Status.Endpoint != nil {
		err.Endpoint = model.EndpointKey{Namespace: n.Status.Endpoint.Namespace, Name: n.Status.Endpoint.Name}
	}
	return err
}

func (e *TakenError) Error() string {
	return fmt.Sprintf("%v, because %s belongs to %s%s", ErrTaken, e.IP, e.holder, e.advice)
}

func (*TakenError) Unwrap() error { return ErrTaken }

// current reads the endpoint and returns the usable addresses that it already has. It returns none if the
// endpoint does not exist or is being deleted.
func (r *request) current(ctx context.Context) (list []netip.Addr, err error) {
	e, err := r.api.Endpoints(r.endpoint.Namespace).Get(ctx, r.endpoint.Name, metav1.GetOptions{})
	r.uid = ""
	if apierrors.IsNotFound(err) || (err == nil && e.DeletionTimestamp != nil) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the endpoint: %w", err)
	}
	r.uid, r.hint = e.UID, e.IsHint()
	if r.replacing && e.Spec.ReservedFor == "" {
		return nil, nil
	}
	if string(e.Spec.Network) != r.pool.network {
		return nil, fmt.Errorf("the endpoint is in network %s: give each attachment an endpoint of its own", e.Spec.Network)
	}
	for _, x := range e.Spec.Addresses {
		if ip, err := netip.ParseAddr(string(x)); err == nil && r.pool.Usable(ip) == nil {
			list = append(list, ip)
		}
	}
	return list, nil
}

// If an endpoint is deleted and created again with the same name, its old address may not have been released
// yet. The allocator then checks the address every releasePoll, for at most releaseWait.
const (
	releasePoll = 100 * time.Millisecond
	releaseWait = 10 * time.Second
)

// reserve reserves one address. It also succeeds if the endpoint already has the address. A learned address
// counts as taken unless takeLearned is set.
func (r *request) reserve(ctx context.Context, ip netip.Addr, takeLearned bool) error {
	for deadline := time.Now().Add(releaseWait); ; {
		n, err := r.api.Neighbors().Create(ctx, r.reservation(ip), metav1.CreateOptions{})
		if err == nil {
			r.created = append(r.created, n)
			return nil
		}
		if !apierrors.IsAlreadyExists(err) {
			return fmt.Errorf("reserve %s: %w", ip, err)
		}
		has, err := r.api.Neighbors().Get(ctx, model.NeighborName(r.pool.network, ip), metav1.GetOptions{})
		switch {
		case apierrors.IsNotFound(err):
			// The Neighbor that had the address has just been deleted, so try again to reserve the address.
			continue
		case err != nil:
			return fmt.Errorf("read who has %s: %w", ip, err)
		case takeLearned && canTake(has), isBlank(has):
			if err := r.convert(ctx, has); !apierrors.IsConflict(err) && !apierrors.IsNotFound(err) {
				return err
			}
			// The address belonged to a learned Neighbor, which changed or was deleted just as this call
			// tried to take it over. Try again to reserve the address.
			continue
		case r.virtual || isVirtual(has):
			return r.share(ip, has)
		case r.owns(has), r.uses(has):
			return nil
		case has.Spec.Source == v1alpha1.SourceLearned || !sameName(has.Status, r.endpoint):
			return r.takenBy(ip, has, ": ask for another one, or for none")
		case time.Now().After(deadline):
			return fmt.Errorf("%w: %s is bound on node %s to the deleted endpoint of this name: retry", ErrReleasing, ip, has.Status.ManagingNode)
		}
		if !retry.Sleep(ctx, releasePoll) {
			return ctx.Err()
		}
		// Read the requesting endpoint again. It may have been created during the wait, and may itself own
		// the address now.
		if _, err := r.current(ctx); err != nil {
			return err
		}
	}
}

// reservation returns the Neighbor that reserves an address for the endpoint.
func (r *request) reservation(ip netip.Addr) *v1alpha1.Neighbor {
	m := client.BindingMeta(model.NeighborName(r.pool.network, ip), r.pool.network, r.pool.uid)
	m.Labels[wellknown.ReservedLabel] = "true"
	return &v1alpha1.Neighbor{
		APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindNeighbor, ObjectMeta: m,
		Spec: v1alpha1.NeighborSpec{Network: v1alpha1.NetworkName(r.pool.network), IP: v1alpha1.IPAddress(ip.String()), Source: v1alpha1.SourceStatic},
		Status: &v1alpha1.NeighborStatus{ManagingNode: r.node, Virtual: r.virtual,
			Endpoint: &v1alpha1.EndpointReference{Namespace: r.endpoint.Namespace, Name: r.endpoint.Name}},
	}
}

// canTake reports whether an endpoint may take the address of a Neighbor.
func canTake(n *v1alpha1.Neighbor) bool {
	return n.Spec.Source == v1alpha1.SourceLearned
}

// isBlank reports whether a Neighbor names no node, as after a restore without the status. Its address is free.
func isBlank(n *v1alpha1.Neighbor) bool { return n.Status == nil || n.Status.ManagingNode == "" }

// convert turns a learned or blank Neighbor into a reservation for the endpoint. It patches the Neighbor instead of
// deleting and recreating it, because the address could be learned again between those two steps.
func (r *request) convert(ctx context.Context, learned *v1alpha1.Neighbor) error {
	patch := client.MergePatch(client.VersionOf(learned), map[string]any{
		"metadata": map[string]any{"labels": map[string]any{wellknown.ReservedLabel: "true"}},
		"spec":     map[string]any{"source": v1alpha1.SourceStatic},
		"status": map[string]any{
			"managingNode": r.node, "endpoint": map[string]any{"namespace": r.endpoint.Namespace, "name": r.endpoint.Name, "uid": nil},
			"virtual": r.virtual, "mac": nil, "router": nil, "lastObserved": nil, "moves": nil, "vlan": nil},
	})
	done := func(error) {}
	if k, from, binds, _ := resolve.ParseNeighbor(learned); binds && r.journal != nil {
		done = r.journal(k, from)
	}
	n, err := r.api.Neighbors().Patch(ctx, learned.Name, types.MergePatchType, patch, metav1.PatchOptions{})
	done(err)
	if err != nil {
		return fmt.Errorf("reserve the learned address %s: %w", learned.Spec.IP, err)
	}
	r.created = append(r.created, n)
	return nil
}

// undo deletes the reservations that a failed request created, even if ctx is already cancelled.
func (r *request) undo(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	for _, n := range r.created {
		// Ignore a failure to delete an address reservation, because the controller deletes unused
		// reservations later.
		_ = r.remove(ctx, n)
	}
}

// remove deletes a Neighbor that reserves an address, unless the Neighbor has changed since it was read, for
// example because its endpoint now uses the address.
func (a *Allocator) remove(ctx context.Context, n *v1alpha1.Neighbor) error {
	return client.IgnoreOutdated(a.api.Neighbors().Delete(ctx, n.Name, client.Preconditions(string(n.UID), n.ResourceVersion)))
}

// Reserved reports whether a Neighbor only reserves its address: it names an endpoint, but the endpoint's
// node has not filled in the MAC and UID yet.
func Reserved(n *v1alpha1.Neighbor) bool {
	return n.Spec.Source == v1alpha1.SourceStatic &&
		n.Status != nil &&
		n.Status.MAC == "" &&
		n.Status.Endpoint != nil &&
		n.Status.Endpoint.UID == ""
}

// ReservePatch returns the JSON merge patch that takes a static binding from its deleted endpoint and keeps
// it for the reservation with the given name. The caller should add the binding's version.
func ReservePatch(reservation string) map[string]any {
	return map[string]any{
		"metadata": map[string]any{"labels": map[string]any{wellknown.ReservedLabel: "true"}},
		"status":   map[string]any{"endpoint": map[string]any{"name": reservation, "uid": nil}, "mac": nil, "instanceID": nil, "groups": nil},
	}
}

// owns reports whether a Neighbor is reserved for the requesting endpoint. If that endpoint is a reservation,
// it also owns the Neighbors of the pods that use it.
func (r *request) owns(n *v1alpha1.Neighbor) bool {
	s := n.Status
	usesReservation := s != nil && s.Endpoint != nil && s.Endpoint.Namespace == r.endpoint.Namespace && s.Reservation == r.endpoint.Name
	return reservedFor(n, r.endpoint) || usesReservation
}

// uses reports whether the requesting endpoint exists, and has the address of a Neighbor.
func (r *request) uses(n *v1alpha1.Neighbor) bool {
	return r.uid != "" && n.Status != nil && n.Status.Endpoint != nil && n.Status.Endpoint.UID == string(r.uid)
}

func reservedFor(n *v1alpha1.Neighbor, endpoint types.NamespacedName) bool {
	return Reserved(n) && !isVirtual(n) && sameName(n.Status, endpoint)
}

// sameName reports whether the Neighbor's endpoint has the given namespace and name, regardless of its UID.
func sameName(s *v1alpha1.NeighborStatus, endpoint types.NamespacedName) bool {
	return s != nil && s.Endpoint != nil && s.Endpoint.Namespace == endpoint.Namespace && s.Endpoint.Name == endpoint.Name
}

// holder describes the owner of a Neighbor to the users of a namespace.
func holder(n *v1alpha1.Neighbor, namespace string) string {
	switch {
	case n.Status == nil || (n.Status.Endpoint == nil && n.Status.MAC == ""):
		return "the Neighbor " + n.Name + ", which names no endpoint"
	case n.Status.Endpoint == nil:
		return "the host " + string(n.Status.MAC)
	}
	key := model.EndpointKey{Namespace: n.Status.Endpoint.Namespace, Name: n.Status.Endpoint.Name}
	return key.NameFor(namespace, "endpoint "+key.String())
}

// pageSize is the number of objects in one page of a list.
const pageSize = 1000

// eachNeighbor calls f for the Neighbors that a label selector matches, until f fails.
func eachNeighbor(ctx context.Context, api *client.Client, selector string, f func(*v1alpha1.Neighbor) error) error {
	if err := client.Each(ctx, api.Neighbors(), metav1.ListOptions{LabelSelector: selector, Limit: pageSize}, f); err != nil {
		return fmt.Errorf("list Neighbors: %w", err)
	}
	return nil
}
