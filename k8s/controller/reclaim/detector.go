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
//	stale on too many nodes at once  unchanged  kept              kept
//
// A deleted Lease counts as not renewed. Static bindings are kept as long as their endpoints exist, so that
// no address is allocated twice.
//
// All timeouts are measured with the local monotonic clock, and only while the watches work. Timestamps from
// other nodes are never used.
package reclaim

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Options are the timeouts and limits of a Detector. Start from [DefaultOptions].
type Options struct {
	Stale  time.Duration // a node's Lease counts as stale if it was not renewed for this long
	Forget time.Duration // a node's learned bindings are deleted once its Lease is stale for this long
	// MaxStaleShare is the largest fraction of all nodes that may stop renewing their Leases at once. If more
	// nodes stop, the Detector assumes an outage of the API server and declares no further node dead.
	MaxStaleShare float64
	// MinStaleNodes is an exception to MaxStaleShare for small clusters. This many nodes may always be
	// declared dead at once, even if they are a large part of the cluster.
	MinStaleNodes int
	// MayForward reports whether a node with a stale Lease may still be forwarding; see [Witnesses].
	// If it is nil, only the Lease decides.
	MayForward func(node string) bool
}

// DefaultOptions returns the default timeouts and limits.
func DefaultOptions() Options {
	return Options{Stale: 40 * time.Second, Forget: time.Hour, MaxStaleShare: 0.2, MinStaleNodes: 1}
}

// ErrOptions is wrapped by every error of [Options.Validate].
var ErrOptions = errors.New("reclaim options")

// Validate returns an error if a timeout or limit is out of range.
func (o Options) Validate() error {
	if o.Stale <= 0 {
		return fmt.Errorf("%w: a Lease is stale after %v: must be positive", ErrOptions, o.Stale)
	}
	if o.Forget < o.Stale {
		return fmt.Errorf("%w: a Lease is stale after %v and its node's bindings go after %v: the second must be longer", ErrOptions, o.Stale, o.Forget)
	}
	if o.MaxStaleShare < 0 || o.MaxStaleShare > 1 || o.MinStaleNodes < 0 {
		return fmt.Errorf("%w: a share of %v, at least %d: use a share in 0..1", ErrOptions, o.MaxStaleShare, o.MinStaleNodes)
	}
	return nil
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
	if err := o.Validate(); err != nil {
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
// If too many Leases are late at once, the API server is probably down, so no further node is declared dead.
// A Lease counts as late after only half of Options.Stale, because in an outage the Leases do not all become
// stale at the same moment.
//
// A node that has neither a Node object nor a renewed Lease is cleaned up even during an outage. A node that
// never had a Lease runs no agent, and is never declared dead.
func (d *Detector) Verdicts(mono int64) []Verdict {
	if d.watchingSince < 0 {
		return nil
	}
	all := make([]*tracked, 0, len(d.nodes))
	exist, late := 0, 0
	for _, n := range d.nodes {
		all = append(all, n)
		// Count the nodes whose Lease renewal is late. If there are too many, the cause is probably an outage
		// of the API server. Ignore nodes that have no Node object or never had a Lease.
		if n.Exists && n.HadLease {
			exist++
			if d.silence(n, mono) > d.opt.Stale/2 {
				late++
			}
		}
	}
	slices.SortFunc(all, func(a, b *tracked) int { return cmp.Compare(a.Name, b.Name) })
	outage := late > max(d.opt.MinStaleNodes, int(d.opt.MaxStaleShare*float64(exist)))
	out := make([]Verdict, len(all))
	for i, n := range all {
		out[i] = d.verdict(n, outage, mono)
	}
	return out
}

func (d *Detector) silence(n *tracked, mono int64) time.Duration {
	return time.Duration(mono - max(n.changed, d.watchingSince))
}

func (d *Detector) verdict(n *tracked, outage bool, mono int64) Verdict {
	v := Verdict{Node: n.Name, Why: "its Lease is renewed"}
	if n.dead {
		v.Why = "its Lease was stale and has not been renewed"
	}
	silence := d.silence(n, mono)
	switch {
	case !n.HadLease && !n.Exists && silence > d.opt.Stale:
		v.Delete, v.Why = All, "it has neither a Lease nor a Node with picot"
	case !n.HadLease:
		v.Why = "it never had a Lease"
	case !n.Exists && silence > d.opt.Stale:
		n.dead, v.Delete, v.Why = true, All, "its Node or its agent is gone and its Lease is stale"
	case !n.Exists:
		v.Why = "its Node or its agent is gone, but its Lease is renewed"
	case silence > d.opt.Stale && outage:
		v.Why = "its Lease is stale, but so are too many others at once"
	case silence > d.opt.Stale:
		n.dead, v.Why = true, "its Lease is stale"
		if silence > d.opt.Forget {
			v.Delete, v.Why = Learned, "its Lease has been stale for longer than --lease-forget"
		}
	}
	if v.Delete != Nothing && n.HadLease && d.opt.MayForward != nil && d.opt.MayForward(n.Name) {
		v.Delete, v.Why = Nothing, "its Lease is stale, but it may still forward"
	}
	if n.Exists && n.OutOfService {
		n.dead, v.Delete, v.Why = true, Learned, "it is out of service"
	}
	v.Alive = !n.dead
	return v
}
