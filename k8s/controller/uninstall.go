// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/controller/active"
	"picot.dev/picot/k8s/controller/rollout"
)

// ErrAgentsRun means that [Uninstall] did nothing, because agents are still renewing their Leases.
var ErrAgentsRun = errors.New("agents still run")

// ErrControllerRuns means that [Uninstall] did nothing, because a replica of the controller is active.
var ErrControllerRuns = errors.New("the controller still runs")

// Uninstall deletes what picot wrote to the API server: bindings, finalizers, the taints of new Nodes, and the nodes'
// Leases. picot must have been installed in the given namespace. Objects that users created stay. It reports its work through two callbacks,
// with texts such as "3 Neighbors": "removed" gets the objects that were deleted, and "left" gets those that
// remain. With dryRun it only counts.
//
// Uninstall needs the rights of the account picot-cleanup. It returns [ErrAgentsRun] or [ErrControllerRuns] while those
// programs renew their Leases. It stops at the first error, and can safely be run again.
func Uninstall(ctx context.Context, config *rest.Config, namespace string, dryRun bool, removed, left func(what string)) error {
	c, err := client.New(config)
	if err != nil {
		return err
	}
	u := &uninstall{client: c, namespace: namespace, dryRun: dryRun}
	if err := u.checkAgentsStopped(ctx); err != nil {
		return err
	}
	if err := u.checkControllerStopped(ctx); err != nil {
		return err
	}
	untaint := func(ctx context.Context, _ string) (int, error) { return rollout.RemoveTaints(ctx, c, dryRun) }
	gone := map[string]int{}
	for _, step := range []struct {
		resource, what string
		do             func(ctx context.Context, resource string) (int, error)
		deletes        bool // false if the step only edits the objects
	}{
		{"nodes", "taints of new Nodes", untaint, false},
		{v1alpha1.ResourceFDBEntries, "FDBEntries", u.bindings, true},
		{v1alpha1.ResourceNeighbors, "Neighbors", u.bindings, true},
		{v1alpha1.ResourceNetworkEndpoints, "finalizers of NetworkEndpoints", u.finalizers, false},
		{v1alpha1.ResourceNetworks, "finalizers of Networks", u.networkFinalizers, false},
		{"leases", "Leases in the namespace " + v1alpha1.NodesNamespace, u.deleteLeases, true},
	} {
		n, err := step.do(ctx, step.resource)
		if n > 0 {
			removed(fmt.Sprintf("%d %s", n, step.what))
		}
		if err != nil {
			return err
		}
		if dryRun && step.deletes {
			gone[step.resource] = n
		}
	}
	for _, kind := range []struct {
		resource, name string
		list           metav1.ListInterface
	}{
		{v1alpha1.ResourceNetworks, "Networks", &v1alpha1.NetworkList{}},
		{v1alpha1.ResourceNetworkEndpoints, "NetworkEndpoints", &v1alpha1.NetworkEndpointList{}},
		{v1alpha1.ResourceSRv6Nodes, "SRv6Nodes", &v1alpha1.SRv6NodeList{}},
		{v1alpha1.ResourceFDBEntries, "FDBEntries that no agent made", &v1alpha1.FDBEntryList{}},
		{v1alpha1.ResourceNeighbors, "Neighbors that no agent made", &v1alpha1.NeighborList{}},
	} {
		n, err := u.count(ctx, kind.resource, kind.list)
		if err != nil {
			return err
		}
		n -= gone[kind.resource]
		if n > 0 {
			left(fmt.Sprintf("%d %s", n, kind.name))
		}
	}
	return nil
}

type uninstall struct {
	client    *client.Client
	namespace string
	dryRun    bool
}

// checkAgentsStopped returns an error if any node's Lease is still being renewed, because that node's agent would
// recreate the deleted objects.
func (u *uninstall) checkAgentsStopped(ctx context.Context) error {
	list, err := u.listLeases(ctx)
	if err != nil {
		return err
	}
	var nodes []string
	for _, l := range list {
		if isRenewed(l) {
			nodes = append(nodes, l.Name)
		}
	}
	if len(nodes) == 0 {
		return nil
	}
	return fmt.Errorf("%w on %s: delete their DaemonSet, wait a minute, and run this again", ErrAgentsRun, firstTen(nodes))
}

// firstTen joins the first ten names in alphabetical order, and counts the others.
func firstTen(names []string) string {
	names = slices.Sorted(slices.Values(names))
	if more := len(names) - 10; more > 0 {
		names = append(names[:10], fmt.Sprintf("%d more", more))
	}
	return strings.Join(names, ", ")
}

// checkControllerStopped returns an error while a replica is active, because it would recreate the bindings of
// reservations.
func (u *uninstall) checkControllerStopped(ctx context.Context) error {
	// A Lease of this name in another namespace may be a tenant's.
	list, err := u.client.Leases(u.namespace).List(ctx, metav1.ListOptions{FieldSelector: "metadata.name=" + active.LeaseName})
	if err != nil {
		return fmt.Errorf("read the controller's Lease: %w", err)
	}
	if i := slices.IndexFunc(list.Items, isRenewed); i >= 0 {
		return fmt.Errorf("%w: the Lease %s/%s has a holder: delete the Deployment %s in that namespace, wait a minute, and run this again",
			ErrControllerRuns, list.Items[i].Namespace, active.LeaseName, Name)
	}
	return nil
}

// isRenewed reports whether a Lease has a holder and has not expired.
func isRenewed(l coordinationv1.Lease) bool {
	s := &l.Spec
	if s.HolderIdentity == nil || *s.HolderIdentity == "" || s.RenewTime == nil || s.LeaseDurationSeconds == nil {
		return false
	}
	return time.Since(s.RenewTime.Time) < time.Duration(*s.LeaseDurationSeconds)*time.Second
}

func (u *uninstall) listLeases(ctx context.Context) ([]coordinationv1.Lease, error) {
	l, err := u.client.Leases(v1alpha1.NodesNamespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list Leases in the namespace %s: %w", v1alpha1.NodesNamespace, err)
	}
	return l.Items, nil
}

func (u *uninstall) deleteLeases(ctx context.Context, _ string) (n int, err error) {
	list, err := u.listLeases(ctx)
	for _, l := range list {
		if err := u.remove(&n, "Lease "+l.Name, func() error {
			return u.client.Leases(v1alpha1.NodesNamespace).Delete(ctx, l.Name, metav1.DeleteOptions{})
		}); err != nil {
			return n, err
		}
	}
	return n, err
}

// bindings deletes the FDBEntries or the Neighbors, depending on resource, except those that an operator
// wrote.
func (u *uninstall) bindings(ctx context.Context, resource string) (n int, err error) {
	err = listAll(func() error {
		return eachBinding(ctx, u.client, resource, metav1.ListOptions{}, func(b listedBinding) error {
			if b.unowned() && b.reservation == "" {
				return nil
			}
			return u.remove(&n, resource+" "+b.name, func() error {
				return u.client.Delete(ctx, client.Resource{Name: resource}, b.name, b.uid, "")
			})
		})
	})
	return n, err
}

// finalizers removes picot's finalizer from every endpoint, which lets pending deletions of endpoints
// complete.
func (u *uninstall) finalizers(ctx context.Context, _ string) (n int, err error) {
	err = listAll(func() error {
		return client.Each(ctx, u.client.Endpoints(""), metav1.ListOptions{}, func(e *v1alpha1.NetworkEndpoint) error {
			if !slices.Contains(e.Finalizers, v1alpha1.EndpointFinalizer) {
				return nil
			}
			return u.remove(&n, "the finalizer of NetworkEndpoint "+e.Namespace+"/"+e.Name, func() error {
				return removeFinalizer(ctx, u.client, e)
			})
		})
	})
	return n, err
}

// networkFinalizers removes picot's finalizer from every Network. The controller adds it again after a new installation.
func (u *uninstall) networkFinalizers(ctx context.Context, resource string) (n int, err error) {
	err = listAll(func() error {
		return client.Each(ctx, u.client.Networks(), metav1.ListOptions{}, func(o *v1alpha1.Network) error {
			if !slices.Contains(o.Finalizers, v1alpha1.NetworkFinalizer) {
				return nil
			}
			return u.remove(&n, "the finalizer of Network "+o.Name, func() error {
				return u.client.Patch(ctx, client.Resource{Name: resource}, o.Name, "", finalizersPatch(o, withoutNetworkFinalizer(o)), &v1alpha1.Network{})
			})
		})
	})
	return n, err
}

// remove calls f to delete one object or finalizer, and increments *count. In a dry run it only counts. An
// object that no longer exists is not an error.
func (u *uninstall) remove(count *int, what string, f func() error) error {
	if !u.dryRun {
		if err := f(); apierrors.IsNotFound(err) {
			return nil
		} else if err != nil {
			return fmt.Errorf("remove %s: %w", what, err)
		}
	}
	*count++
	return nil
}

// listAll calls the function "list", which must read objects page by page. If the continue token expires
// between two pages, listAll calls the function again. listAll returns nil if the API server does not know
// the kind, because its objects were then deleted together with the CRD.
func listAll(list func() error) error {
	for {
		if err := list(); apierrors.IsNotFound(err) {
			return nil
		} else if !apierrors.IsResourceExpired(err) {
			return err
		}
	}
}

// count returns the number of objects of a resource. To keep the request cheap, it lists only one object, and
// the API server reports how many more there are.
func (u *uninstall) count(ctx context.Context, resource string, list metav1.ListInterface) (int, error) {
	o := list.(runtime.Object)
	err := u.client.List(ctx, client.Resource{Name: resource}, metav1.ListOptions{Limit: 1}, o)
	if apierrors.IsNotFound(err) {
		return 0, nil
	}
	n := meta.LenList(o)
	if more := list.GetRemainingItemCount(); more != nil {
		n += int(*more)
	}
	return n, err
}
