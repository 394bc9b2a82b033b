// SPDX-License-Identifier: Apache-2.0

package rules

import (
	"slices"
	"strings"

	"picot.dev/picot/internal/model"
)

// policy is a policy whose peers are compiled. It is immutable.
type policy struct {
	spec  *model.Policy
	rules [2][]rule // indexed by Direction
	terms []*term
}

type rule struct {
	peers hosts
	ports []model.PolicyPort
}

func directionOf(p *model.Policy, d Direction) *model.Direction {
	if d == Egress {
		return &p.Egress
	}
	return &p.Ingress
}

// SetPolicy adds or replaces a policy, which the caller must not change afterwards.
func (c *Compiler) SetPolicy(spec *model.Policy) {
	p := &policy{spec: spec}
	for d := range p.rules {
		for _, r := range directionOf(spec, Direction(d)).Rules {
			peers := hosts{everyone: len(r.Peers) == 0}
			for _, peer := range r.Peers {
				if peer.Block.IsValid() {
					peers.spans = append(peers.spans, blockSpans(peer.Block, peer.Except)...)
					continue
				}
				t := c.terms.acquire(peer.Namespaces, peer.Pods, false)
				p.terms, peers.terms = append(p.terms, t), append(peers.terms, maskWord{t.bit / 64, 1 << (t.bit % 64)})
			}
			peers.normalize()
			p.rules[d] = append(p.rules[d], rule{peers, r.Ports})
		}
	}
	n := c.namespace(spec.Namespace)
	if old := n.policies[spec.Name]; old != nil {
		c.terms.release(old.terms)
	}
	n.policies[spec.Name] = p
	n.version = n.version + 1
	n.recent = nil
}

// DeletePolicy deletes a policy, if it exists.
func (c *Compiler) DeletePolicy(key model.PolicyKey) {
	n := c.namespaces[key.Namespace]
	if n == nil || n.policies[key.Name] == nil {
		return
	}
	c.terms.release(n.policies[key.Name].terms)
	delete(n.policies, key.Name)
	n.version = n.version + 1
	n.recent = nil
	c.dropIfEmpty(n)
}

// Port returns the policies for the port of a member, or nil if none selects it. If the member's profile is not
// known, all policies of its namespace isolate it, and allow nothing.
func (c *Compiler) Port(id Class) *Port {
	x := c.classes[id]
	if x == nil {
		return nil
	}
	if x.portAt == x.namespace.version {
		return x.port
	}
	var selecting []*policy
	for _, p := range x.namespace.policies {
		if !x.Profile.Known() {
			selecting = append(selecting, &policy{spec: p.spec})
		} else if p.spec.Pods.Matches(x.Profile.Label) {
			selecting = append(selecting, p)
		}
	}
	slices.SortFunc(selecting, func(a, b *policy) int { return strings.Compare(a.spec.Name, b.spec.Name) })
	if len(selecting) == 0 {
		x.port = nil
	} else if x.port == nil || !slices.Equal(selecting, x.port.policies) {
		x.port = x.namespace.sharePort(selecting, slices.Collect(x.Profile.Ports()))
	}
	x.portAt = x.namespace.version
	return x.port
}

// sharePort is like compilePort, but returns a recent result if that fits. The replicas of a workload often differ
// in a label that no policy selects.
func (n *namespace) sharePort(policies []*policy, own []model.NamedPort) *Port {
	const maxRecent = 8
	for _, p := range n.recent {
		if slices.Equal(p.policies, policies) && slices.Equal(p.own, own) {
			return p
		}
	}
	p := compilePort(policies, own)
	n.recent = append(n.recent, p)
	if len(n.recent) > maxRecent {
		n.recent = slices.Delete(n.recent, 0, 1)
	}
	return p
}

func compilePort(policies []*policy, own []model.NamedPort) *Port {
	p := &Port{policies: policies, own: own}
	for d := range p.filters {
		var list []rule
		for _, x := range policies {
			if directionOf(x.spec, Direction(d)).Isolates {
				p.isolates[d] = true
				list = append(list, x.rules[d]...)
			}
		}
		p.filters[d] = compileFilter(list, Direction(d), own)
	}
	return p
}
