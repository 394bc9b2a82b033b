// SPDX-License-Identifier: Apache-2.0

package nat

import (
	"errors"
	"net/netip"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/resolve"
)

// maxReplicas is the number of a Network's routers: an active one and a standby.
const maxReplicas = 2

// settings is all that a ReplicaSet takes from the spec of its Network.
type settings struct {
	builtFor   string // the routers restart if this changes
	nextHopFor string
	replicas   int32
}

// network is a Network with spec.nat.
type network struct {
	*v1alpha1.Network
	invalid  string         // the first mistake in the spec; if it is set, the remaining fields are not
	families [][]netip.Addr // the addresses of each listed family, in ascending order
	want     settings
}

// trimNetwork keeps the fields that this package reads. It needs the spec only of a Network with spec.nat.
func trimNetwork(o *v1alpha1.Network) *v1alpha1.Network {
	out := &v1alpha1.Network{Generation: o.Generation, CreationTimestamp: o.CreationTimestamp, DeletionTimestamp: o.DeletionTimestamp}
	out.Status.Conditions = o.Status.Conditions
	if o.Spec.NAT != nil {
		out.Spec = o.Spec
	}
	return out
}

// parseNetwork derives the routers' settings from a Network with spec.nat.
func parseNetwork(o *v1alpha1.Network) network {
	n := network{Network: o}
	m, problems := resolve.ParseNetwork(o)
	if i := slices.IndexFunc(problems, func(p model.Problem) bool { return !errors.Is(p.Is, model.ErrNoID) }); i >= 0 {
		n.invalid = problems[i].Text()
		return n
	}
	var routes []string
	for _, a := range slices.SortedFunc(slices.Values(m.NAT.Addresses), netip.Addr.Compare) {
		if route := netip.PrefixFrom(a, 0).Masked().String(); !slices.Contains(routes, route) {
			routes = append(routes, route)
			n.families = append(n.families, nil)
		}
		last := len(n.families) - 1
		n.families[last] = append(n.families[last], a)
	}
	n.want = settings{builtFor: m.NATSettings(), nextHopFor: strings.Join(routes, ","), replicas: maxReplicas}
	for _, addresses := range n.families {
		n.want.replicas = min(n.want.replicas, int32(len(addresses)))
	}
	return n
}

func (n *network) isDeleted() bool { return n.DeletionTimestamp != nil }

// isFrozen reports whether the Network must keep the routers that it has, because new ones might not start.
func (n *network) isFrozen() bool { return n.invalid != "" || n.isDeleted() }

// owns reports whether an object belongs to this Network, and not to an earlier one of the same name. A deletion with
// --cascade=orphan removes the owner reference while the Network still has members.
func (n *network) owns(o metav1.Object) bool {
	return metav1.IsControlledBy(o, n) || (n.isDeleted() && len(o.GetOwnerReferences()) == 0)
}
