// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"cmp"
	"context"
	"errors"
	"hash/crc32"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/external"
	"picot.dev/picot/k8s/ipam"
	"picot.dev/picot/k8s/source"
	"picot.dev/picot/k8s/writer"
)

// Options configures [Run].
type Options struct {
	Client *client.Client
	Rate   float64 // maximum number of writes to the API server per second; 0 means 20
	// Nodes configures the management of SRv6Nodes and dead nodes. Nil turns both off.
	Nodes *NodeOptions
	// Secret configures the creation and rotation of the secret of the UDP transport. Nil turns both off.
	Secret *SecretOptions
	// Reservation is how long an address stays reserved for an endpoint that has not been created. 0 means
	// [ipam.Unclaimed].
	Reservation time.Duration
	// Usage, if set, is called with the address usage of all networks whenever it changes, and with nil when
	// this agent stops being the elected agent. It must not block.
	Usage func([]ipam.Usage)
	// Warn, if set, records a warning Event on an object.
	Warn func(object model.Ref, uid, reason, message string)
	Log  *slog.Logger
}

// Run does the leader's work until ctx ends.
func Run(ctx context.Context, o Options) error {
	o.Rate, o.Reservation = cmp.Or(o.Rate, 20), cmp.Or(o.Reservation, ipam.Unclaimed)
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	n := &networks{offered: map[int32]string{}, warn: o.Warn}
	w := writer.New[string](writer.Options{API: o.Client, Rate: o.Rate, Burst: 100, Workers: 4, Log: o.Log})
	enqueue := func(names []string) {
		for _, name := range names {
			w.Enqueue(name, writer.Static)
		}
	}
	n.view = source.NewNetworks(source.NetworksOptions{Client: o.Client, Log: o.Log, Changed: enqueue})
	n.users = newUsers(o.Client, o.Log, func(name string) { w.Enqueue(name, writer.Static) }, func() { enqueue(n.view.Names()) })
	n.ranges = &clusterRanges{nodes: map[string][]clusterRange{}, changed: func(list []netip.Prefix) { enqueue(n.view.Overlapping(list)) }}
	n.mtus = &mtus{changed: func() { enqueue(n.view.Names()) }}
	n.external = &externalPorts{leases: external.New(external.Options{Client: o.Client, Log: o.Log})}
	var wg sync.WaitGroup
	if o.Nodes != nil {
		nodes, err := newNodes(*o.Nodes, o.Client, o.Rate, o.Log)
		if err != nil {
			return err
		}
		nodes.ranges, nodes.mtus, n.external.mayForward = n.ranges, n.mtus, o.Nodes.MayForward
		wg.Go(func() { nodes.run(ctx) })
		wg.Go(func() { n.ranges.followServices(ctx, o.Client, o.Log) })
	}
	if o.Secret != nil {
		wg.Go(func() { (&secretKeeper{SecretOptions: *o.Secret, client: o.Client, log: o.Log}).run(ctx) })
	}
	wg.Go(func() { n.users.endpoints.Run(ctx) })
	r := &reservations{client: o.Client, users: n.users, networks: n.view, after: o.Reservation, log: o.Log}
	if o.Nodes != nil {
		r.node = o.Nodes.Self
	}
	wg.Go(func() { r.run(ctx) })
	wg.Go(func() { newPools(o.Client, o.Usage, o.Log).run(ctx) })
	wg.Go(func() { n.external.leases.Run(ctx) })
	wg.Go(func() { n.external.run(ctx, enqueue) })
	wg.Go(func() { n.external.forgetRemoved(ctx, o.Client, o.Log) })
	wg.Go(func() { n.view.Run(ctx) })
	wg.Go(func() { w.Run(ctx, n) })
	wg.Wait()
	return nil
}

// networks computes the status of Networks. It is a writer.Decider.
type networks struct {
	view     *source.Networks
	users    *users
	ranges   *clusterRanges
	mtus     *mtus
	external *externalPorts
	warn     func(object model.Ref, uid, reason, message string)

	mu sync.Mutex
	// The map "offered" holds the network IDs that this agent has allocated since its election, each with its
	// Network's UID. It keeps an ID from being allocated twice while the watch cache does not show the first
	// allocation yet.
	offered map[int32]string
}

// Decide implements writer.Decider.
func (n *networks) Decide(name string) writer.Op {
	x, ok := n.view.Get(name)
	if !ok {
		return writer.Op{}
	}
	next, now := x.Status.DeepCopy(), metav1.Now()
	set := func(c metav1.Condition) {
		c.ObservedGeneration, c.LastTransitionTime = x.Generation, now
		meta.SetStatusCondition(&next.Conditions, c)
	}
	ready := validity(x.Problems)
	set(ready)
	// Do not write a duplicate ID to a Network's status. An ID in the status takes precedence, so the write
	// could take the ID away from a valid Network. The resolver finds duplicates only among valid Networks,
	// so invalid ones are checked here.
	taken := ready.Reason == reasonDuplicateID ||
		next.ID == 0 && ready.Reason == "Invalid" && x.SpecID != 0 && n.view.OtherHasID(x.Version.UID, x.SpecID)
	if next.ID == 0 && !taken && x.SpecID >= 0 && x.SpecID <= v1alpha1.MaxID {
		next.ID = n.idOf(&x)
	}
	if inUse, prefixes, ok := n.users.of(name, x.Prefixes); ok {
		set(inUse)
		next.PrefixesInUse = prefixes
	}
	// A Network has the conditions Overlap and MTUTooLarge only while they are true.
	setOrRemove := func(c metav1.Condition, known bool) {
		if c.Message != "" {
			set(c)
		} else if known {
			meta.RemoveStatusCondition(&next.Conditions, c.Type)
		}
	}
	message, known := n.ranges.overlap(x.Prefixes)
	setOrRemove(metav1.Condition{Type: v1alpha1.ConditionOverlap, Status: metav1.ConditionTrue, Reason: "ClusterAddresses", Message: message}, known)
	sizes := n.mtus.get()
	sizes.setMTU(&x, next)
	setOrRemove(sizes.tooLarge(&x, next.MTU), sizes.known)
	n.external.setStatus(name, &x, next, set)
	if equality.Semantic.DeepEqual(next, &x.Status) {
		return writer.Op{}
	}
	patch := client.MergePatch(x.Version, map[string]any{"status": map[string]any{
		"id": client.OrNull(next.ID), "mtu": client.OrNull(next.MTU), "defaultMTU": client.OrNull(next.DefaultMTU),
		"conditions": next.Conditions, "prefixesInUse": next.PrefixesInUse, "external": externalPatch(next.External)}})
	return writer.Op{Verb: writer.Patch, Resource: client.Resource{Name: v1alpha1.ResourceNetworks}, Name: name, Subresource: "status",
		Patch: patch, Object: &v1alpha1.Network{}, Then: n.warnings(name, &x, next)}
}

// warnings returns a function that records a warning Event for each of the conditions Overlap and MTUTooLarge
// that is new in next, the new status of the Network x. It returns nil if there is no such condition.
func (n *networks) warnings(name string, x *source.NetworkObject, next *v1alpha1.NetworkStatus) func() {
	added := slices.DeleteFunc(slices.Clone(next.Conditions), func(c metav1.Condition) bool {
		return c.Type != v1alpha1.ConditionOverlap && c.Type != v1alpha1.ConditionMTUTooLarge || meta.IsStatusConditionTrue(x.Status.Conditions, c.Type)
	})
	if n.warn == nil || len(added) == 0 {
		return nil
	}
	return func() {
		for _, c := range added {
			n.warn(model.Ref{Kind: v1alpha1.KindNetwork, Name: name}, x.Version.UID, c.Type, c.Message)
		}
	}
}

// reasonDuplicateID is the reason of Ready=False for a Network that is ignored because another one has its ID.
const reasonDuplicateID = "DuplicateID"

// validity converts the problems of a Network to its condition Ready.
func validity(problems []model.Problem) metav1.Condition {
	ready := metav1.Condition{Type: v1alpha1.ConditionReady, Status: metav1.ConditionTrue, Reason: "Valid", Message: "the network is valid"}
	// A Network that overlaps the cluster's addresses stays Ready, because the separate Overlap condition
	// reports that problem.
	problems = slices.DeleteFunc(slices.Clone(problems), func(p model.Problem) bool { return errors.Is(p.Is, model.ErrOverlap) })
	if len(problems) == 0 {
		return ready
	}
	ready.Status, ready.Reason, ready.Message = metav1.ConditionFalse, "Invalid", describe(problems)
	switch is := problems[0].Is; {
	case errors.Is(is, model.ErrNotSelected):
		ready.Reason = "InvalidSelector"
	case errors.Is(is, model.ErrDuplicate) && problems[0].Field == "spec.id":
		ready.Reason = reasonDuplicateID
	case !problems[0].Kept: // this agent never saw a valid version of the Network, but other nodes may still use one
		ready.Message += keptByNodes
	}
	return ready
}

const keptByNodes = "; nodes that had a valid state keep it"

// describe returns the problems of one object as the message of a condition.
func describe(problems []model.Problem) string {
	texts := make([]string, 0, len(problems))
	for _, p := range problems {
		texts = append(texts, strings.TrimPrefix(p.Error(), p.Object.String()+": "))
	}
	return strings.Join(texts, "; ")
}

// firstAllocatedID is the lowest network ID that picot allocates. The lower half of the IDs is left to
// administrators who set spec.id themselves.
const firstAllocatedID = 1 << 23

// idOf returns a Network's spec.id, or allocates an ID. The search starts at a hash of the UID, so that a new
// Network is unlikely to get the ID of a just deleted Network that some node still uses.
func (n *networks) idOf(x *source.NetworkObject) int32 {
	if x.SpecID != 0 {
		return x.SpecID
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for i := crc32.ChecksumIEEE([]byte(x.Version.UID)); ; i++ {
		id := int32(firstAllocatedID + i%firstAllocatedID)
		if uid, ok := n.offered[id]; (!ok || uid == x.Version.UID) && !n.view.OtherHasID(x.Version.UID, id) {
			n.offered[id] = x.Version.UID
			return id
		}
	}
}

// Shows implements writer.Decider.
func (n *networks) Shows(name string, r writer.Result) bool {
	x, ok := n.view.Get(name)
	return !ok || x.Version.UID != r.UID || source.NotOlder(x.Version.ResourceVersion, r.ResourceVersion)
}
