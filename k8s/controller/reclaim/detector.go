// SPDX-License-Identifier: Apache-2.0

// Package reclaim decides which nodes are dead and which of their objects the controller deletes. It does
// no I/O and takes the time as an argument.
//
//	node's Lease                     Alive      learned bindings  SRv6Node and Lease
//	renewed                          true       kept              kept
//	stale                            false      kept              kept
//	stale, but the node may forward  false      kept              kept
//	stale for Options.Forget         false      deleted           kept
//	any, Node is out of service      false      deleted           kept
//	stale, no Node object            false      deleted           deleted after the last endpoint
//	never existed, no Node object    unchanged  deleted           deleted after the last endpoint
//	never existed                    unchanged  kept              kept
//
// The controller does not wait for a verdict to delete the SRv6Node of a Node that it knows to be deleted.
//
// Nodes that fall silent together may be one side of a partition, and still forward to each other. So
// Options.Forget does not apply to them. A deleted Lease counts as not renewed. Static bindings are kept as
// long as their endpoints exist, so that no address is allocated twice.
//
// All timeouts are measured with the local monotonic clock, and only while the watches work. Timestamps from
// other nodes are never used.
//
// A node with a stale Lease may only have lost the API server, so [Witnesses] must find it silent too
// (TestNodeLosesOnlyTheAPIServer). Many stale Leases do not prove an outage of the API server, because two of three
// nodes can really be dead. So the controller assumes an outage only if it sees no renewal at all.
package reclaim

import (
	"cmp"
	"slices"
	"time"

	"picot.dev/picot/k8s/clusterwide"
)

// Options are the timeouts of a Detector. Start from [DefaultOptions].
type Options struct {
	Stale  time.Duration // a node's Lease counts as stale if it was not renewed for this long
	Forget time.Duration // a node's learned bindings are deleted once its Lease is stale for this long
	// MayForward reports whether a node with a stale Lease may still be forwarding; see [Witnesses].
	// If it is nil, only the Lease decides.
	MayForward func(node string) bool
}

// DefaultOptions returns the default timeouts.
func DefaultOptions() Options {
	return Options{Stale: clusterwide.DefaultStale, Forget: clusterwide.DefaultForget}
}

// Scope selects which objects of a node are deleted.
type Scope uint8

// These are the values of Scope. Each value selects all objects that the previous one selects, and more.
const (
	Nothing Scope = iota
	Learned
	All // also the dead node's SRv6Node, and its static bindings whose endpoint no longer exists
)

func (w Scope) String() string { return [...]string{"nothing", "learned", "all"}[w%3] }

// Node is the state of a node in the API server.
type Node struct {
	Name string
	// Exists is true if the node has a Node object and should run picot. OutOfService is true if that object has
	// the taint node.kubernetes.io/out-of-service, which confirms that the node is shut down.
	Exists, OutOfService bool
	// Lease is a value that changes with each renewal of the node's Lease, such as its resourceVersion. It is
	// empty if the node has no Lease.
	Lease string
	// HadLease is true if the controller has ever seen a Lease of the node.
	HadLease bool
}

// Verdict reports whether a node is alive, and which of its objects may be deleted. The Detector keeps returning
// a Verdict after the caller has acted on it, so the caller must check which objects are left to delete.
type Verdict struct {
	Node   string
	Alive  bool
	Delete Scope
	Why    string
}

// Detector decides from their Leases which nodes are dead. It is not safe for concurrent use.
type Detector struct {
	opt   Options
	nodes map[string]*tracked
	// watchingSince is the monotonic time since which the watches of Nodes and Leases have worked. It is -1
	// while one of them is broken.
	watchingSince int64
}

type tracked struct {
	Node
	changed int64 // monotonic time at which the Lease was last seen to change
	dead    bool  // true if the last call of Detector.Verdicts found the node dead
}

// New returns a Detector. The Detector judges no node until the caller has reported, with
// [Detector.Watching], that the watches of Nodes and Leases work.
func New(o Options) (*Detector, error) {
	if err := clusterwide.CheckTimes(o.Stale, o.Forget); err != nil {
		return nil, err
	}
	return &Detector{opt: o, nodes: map[string]*tracked{}, watchingSince: -1}, nil
}

// Watching records whether the watches of Nodes and Leases work. A broken watch hides renewals, so all
// timeouts restart when the watches work again.
func (d *Detector) Watching(ok bool, mono int64) {
	if !ok {
		d.watchingSince = -1
		return
	}
	if d.watchingSince < 0 {
		d.watchingSince = mono
	}
}

// Set records the state of a node. Pass false for alive if the node's SRv6Node has the condition Alive=False.
func (d *Detector) Set(s Node, alive bool, mono int64) {
	n := d.nodes[s.Name]
	if n == nil {
		n = &tracked{Node: s, changed: mono, dead: !alive}
		d.nodes[s.Name] = n
	}
	s.HadLease = s.HadLease || n.HadLease || s.Lease != ""
	if n.Lease != s.Lease && s.Lease != "" {
		n.changed, n.dead = mono, false
	}
	n.Node = s
}

// Forget removes a node that has no objects left.
func (d *Detector) Forget(name string) { delete(d.nodes, name) }

// Verdicts decides for each node whether it is dead and which of its objects to delete. The results are
// sorted by node name. It returns nil while a watch on the API server is broken.
//
// A node that never had a Lease runs no agent, and is never declared dead.
func (d *Detector) Verdicts(mono int64) []Verdict {
	if d.watchingSince < 0 {
		return nil
	}
	out := make([]Verdict, 0, len(d.nodes))
	for _, n := range d.nodes {
		out = append(out, d.verdict(n, mono))
	}
	slices.SortFunc(out, func(a, b Verdict) int { return cmp.Compare(a.Node, b.Node) })
	return out
}

func (d *Detector) silence(n *tracked, mono int64) time.Duration {
	return time.Duration(mono - max(n.changed, d.watchingSince))
}

// leftTogether reports whether another node stopped renewing its Lease at about the same time as n, and may still run.
//
// A replica that has just become active does not know when each node fell silent, so it assumes that all did so
// together. Test: TestNothingGoesOfNodesThatMayReachEachOther.
func (d *Detector) leftTogether(n *tracked, mono int64) bool {
	for _, other := range d.nodes {
		stale := other.HadLease && d.silence(other, mono) > d.opt.Stale
		if other != n && stale && !other.OutOfService && time.Duration(other.changed-n.changed).Abs() <= d.opt.Stale {
			return true
		}
	}
	return false
}

func (d *Detector) verdict(n *tracked, mono int64) Verdict {
	v := Verdict{Node: n.Name, Why: "its Lease is renewed"}
	if n.dead {
		v.Why = "its Lease was stale and has not been renewed"
	}
	silence := d.silence(n, mono)
	switch {
	case !n.HadLease && !n.Exists && silence > d.opt.Stale:
		v.Delete = All
		v.Why = "it has neither a Lease nor a Node with picot"
	case !n.HadLease:
		v.Why = "it never had a Lease"
	case !n.Exists && silence > d.opt.Stale:
		n.dead = true
		v.Delete = All
		v.Why = "its Node or its agent is gone and its Lease is stale"
	case !n.Exists:
		v.Why = "its Node or its agent is gone, but its Lease is renewed"
	case silence > d.opt.Stale:
		n.dead = true
		v.Why = "its Lease is stale"
		if silence > d.opt.Forget && !d.leftTogether(n, mono) {
			v.Delete = Learned
			v.Why = "its Lease has been stale for longer than --lease-forget"
		}
	}
	if v.Delete != Nothing && n.HadLease && d.opt.MayForward != nil && d.opt.MayForward(n.Name) {
		v.Delete = Nothing
		v.Why = "its Lease is stale, but it may still forward"
	}
	if n.Exists && n.OutOfService {
		n.dead = true
		v.Delete = Learned
		v.Why = "it is out of service"
	}
	v.Alive = !n.dead
	return v
}
