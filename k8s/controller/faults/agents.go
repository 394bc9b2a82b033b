// SPDX-License-Identifier: Apache-2.0

// Package faults decides which faults of nodes deserve a warning, so that one fault causes one Event however many
// agents see it. It does no I/O, and takes the monotonic time as an argument.
//
// The agents' findings arrive on their Leases, which they renew anyway and which no other agent watches.
// Without a controller there are no such Events, but the agents' logs and metrics remain.
//
//	the node's agent                   its findings, and those about it   the warning
//	has no Lease, or has released it   ignored                            AgentNotStarted, in the end
//	has just started                   ignored                            none, unless it keeps restarting
//	renews its Lease                   count if they last                 one for each fault
//	has stopped renewing it            ignored                            NodeDown or AgentLeaseStale
//
// With the default Lease, NodeDown follows after about a minute, AgentLeaseStale after two, and AgentNotStarted after
// about five, or after five agents in a row have ended while they were starting. A node that waits for its SRv6Node
// causes no warning while the controller still creates those of other nodes.
//
// Any agent may be hostile. It can cause warnings about nodes, Networks and bindings, but none in a tenant's namespace.
package faults

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/lease"
)

const (
	// These are multiples of the time after which a Lease is stale, which is 40 s by default. An agent is starting
	// for startFactor after it has acquired its Lease, and may take patienceFactor to acquire it, as in a reboot.
	startFactor, patienceFactor = 3, 8
	// maxStarts is the number of agents in a row that may end while they are starting.
	maxStarts = 5
	// probesWithin is the time in which the other agents find out that a stale node is silent.
	probesWithin = 30 * time.Second
	// maxSummary is the length of the longest summary that is read. An honest agent writes half as much.
	maxSummary = 20 << 10
)

// validCode matches the codes that may be the reason of an Event.
var validCode = regexp.MustCompile(`^[A-Za-z0-9]{1,64}$`)

// Node holds the controller's facts about a node that has an SRv6Node.
type Node struct {
	NeedsAgent bool // false for a deleted Node, a Node without picot, and a peer outside the cluster
	Stale      bool // true if the node's Lease is stale
}

// Collector turns the agents' Leases into findings. It is not safe for concurrent use.
type Collector struct {
	stale     time.Duration
	namespace string
	agents    map[string]*agent
	paths     paths
	shared    map[identity]finding.Finding // the last findings about Networks and other objects that all nodes read
	common    map[identity]common          // the last findings that many nodes have about themselves
	size      int                          // the number of SRv6Nodes at the last call of Findings
	grew      time.Duration                // when that number last rose
}

// agent is the state of one node's Lease.
type agent struct {
	holder   string        // empty if the Lease is missing or released
	renewed  time.Duration // when the Lease last changed, or since when it has been missing
	starting bool
	starts   int // the number of holders since the last one that finished starting
	notes    lease.Notes
	findings finding.List
	since    map[identity]time.Duration // when each of the findings appeared
}

type identity struct {
	code   finding.Code
	object model.Ref
}

func identityOf(f finding.Finding) identity { return identity{f.Code, f.Object} }

// New returns a Collector. stale is the setting --lease-stale, and namespace that of the agents' pods.
func New(stale time.Duration, namespace string) *Collector {
	return &Collector{stale: stale, namespace: namespace, agents: map[string]*agent{}, common: map[identity]common{}}
}

// Renewed records a new version of a node's Lease. If that shows a new agent whose predecessor has failed, it returns
// how that one ended.
func (c *Collector) Renewed(l *coordinationv1.Lease, now time.Duration) (failure string) {
	var summary status.Summary
	text := l.Annotations[lease.SummaryAnnotation]
	if len(text) <= maxSummary {
		_ = json.Unmarshal([]byte(text), &summary) // a Lease without a valid summary has no findings
	}
	old := c.agents[l.Name]
	if old == nil {
		old = &agent{}
	}
	a := &agent{renewed: now, notes: lease.NotesOf(l.Annotations), since: map[identity]time.Duration{}}
	c.agents[l.Name] = a
	if l.Spec.HolderIdentity != nil {
		a.holder = *l.Spec.HolderIdentity
	}
	// Both times are from the agent's clock, so a new replica of the controller knows the agent's age at once.
	if l.Spec.AcquireTime != nil && l.Spec.RenewTime != nil {
		a.starting = l.Spec.RenewTime.Sub(l.Spec.AcquireTime.Time).Abs() < startFactor*c.stale
	}
	for _, f := range summary.Findings {
		if !deservesEvent(f) {
			continue
		}
		a.findings = append(a.findings, f)
		since, known := old.since[identityOf(f)]
		if !known || a.holder != old.holder {
			since = now
		}
		a.since[identityOf(f)] = since
	}
	if !a.starting {
		return ""
	}
	a.starts = old.starts
	if a.holder == "" || a.holder == old.holder {
		return ""
	}
	a.starts++
	if a.starts > maxStarts {
		return "" // AgentNotStarted reports the whole series
	}
	return summary.LastFailure
}

// deservesEvent reports whether the controller may record an Event for an agent's finding. It finds dead nodes itself.
// An agent that reports APIUnreachable in its Lease has just reached the API server again, or reports the outage of
// another node.
func deservesEvent(f finding.Finding) bool {
	ignored := []finding.Code{finding.NodeStarting, finding.NodeDown, finding.APIUnreachable, finding.FindingsOmitted}
	return f.Severity.AtLeast(finding.Workload) && !f.OfWorkload() && !slices.Contains(ignored, f.Code) && validCode.MatchString(string(f.Code))
}

// Forget removes a node whose Lease was deleted.
func (c *Collector) Forget(node string) { delete(c.agents, node) }

// Findings returns one finding for each fault. Call it regularly, but only while the watch of the Leases works.
func (c *Collector) Findings(nodes map[string]Node, now time.Duration) finding.List {
	if len(nodes) > c.size {
		c.grew = now
	}
	c.size = len(nodes)
	for name := range nodes {
		if c.agents[name] == nil {
			c.agents[name] = &agent{renewed: now}
		}
	}
	running := map[string]*agent{}
	silent := map[string]bool{}
	answering := map[string]bool{}
	for name, a := range c.agents {
		node, known := nodes[name]
		if !known && a.since == nil {
			delete(c.agents, name) // it has neither an SRv6Node nor a Lease
		}
		if a.holder == "" || node.Stale || (!known && now-a.renewed > c.stale) {
			continue
		}
		running[name] = a
		for _, other := range a.notes.Silent {
			silent[other] = true
		}
		for _, other := range a.notes.Answering {
			answering[other] = true
		}
	}
	list := c.reported(nodes, running, now)
	for name, node := range nodes {
		if node.NeedsAgent {
			list = append(list, c.agentFault(name, node, silent[name] && !answering[name], now)...)
		}
	}
	return list.Sorted()
}

// agentFault returns the finding about an agent that does not run, if it has had the time to start.
func (c *Collector) agentFault(name string, node Node, silent bool, now time.Duration) finding.List {
	a := c.agents[name]
	f := finding.Finding{
		Code: finding.AgentNotStarted, Object: finding.Node(name), Severity: finding.Problem,
		Remedy: fmt.Sprintf("run kubectl picot status, or check the state and the Events of the node's picot-agent pod in namespace %s", c.namespace),
	}
	patience := patienceFactor * c.stale
	switch {
	case a.starts >= maxStarts && now-a.renewed <= patience:
		f.Cause = "its agent keeps restarting"
		f.Remedy = "run kubectl picot status, or read the log of the node's picot-agent pod in namespace " + c.namespace
	case a.holder == "" && now-a.renewed <= patience:
		return nil
	case a.holder == "" && a.since == nil:
		f.Cause = fmt.Sprintf("its agent has not finished starting within %v", patience)
	case a.holder == "":
		f.Cause = fmt.Sprintf("its agent has stopped, and no new one has started within %v", patience)
	case node.Stale && silent && now-a.renewed > c.stale/2: // a node that has just returned still counts as stale
		f = finding.Down(name)
	case node.Stale && now-a.renewed > 2*c.stale+probesWithin:
		f.Code = finding.AgentLeaseStale
		f.Cause = "its agent does not renew its Lease, so it may not follow changes of pods and Networks"
		f.Remedy = "check that the node runs and reaches the API server"
	default:
		return nil
	}
	return finding.List{f}
}
