// SPDX-License-Identifier: Apache-2.0

package trace

import (
	"fmt"
	"strings"

	"picot.dev/picot/fastpath/group"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
)

// Copy is one copy of a frame for a group.
type Copy struct {
	// Endpoint names a member on this node, or the external port. Otherwise the copy goes to Node, for the given number of members.
	Endpoint string `json:"endpoint,omitempty"`
	Node     string `json:"node,omitempty"`
	Members  int    `json:"members"`
	Verdict  string `json:"verdict"`
	Reason   string `json:"reason,omitempty"`
}

// explainGroup lists the copies of a frame for a group, and explains the one that the verdict is about. It returns false
// for any other frame.
func (x *run) explainGroup(net table.NetIndex) bool {
	t := &x.trace
	switch t.GroupKind {
	case group.None:
		return false
	case group.Joined:
		x.step("group", "members of %s: %d", t.Group, t.Members)
	case group.AllHosts, group.Broadcast:
		x.step("group", "%s reaches all members of the network without a join: %d", t.Group, t.Members)
	case group.Announcement:
		x.step("group", "the announcement of %s reaches all members of the network: %d", t.Group, t.Members)
	case group.Request:
		x.step("request", "%s has no known owner, so the members that may use any address get the request", t.Message.Target)
		x.caveat("not checked: whether any host has %s", t.Message.Target)
	case group.OwnerRequest:
		x.step("request", "%s is learned, so its owner and the LAN get the request", t.Message.Target)
	case group.OutsideQuery:
		x.step("group", "a query from outside reaches all members on this node")
	case group.NotIP:
		x.step("group", "a frame that is not IP reaches only members with port security None; each node checks its own")
	}
	for _, c := range t.Copies {
		out := Copy{Members: c.Members, Verdict: c.Verdict.String()}
		if c.Reason != walk.ReasonNone {
			out.Reason = c.Reason.String()
		}
		if c.To.External() {
			out.Endpoint = "the external port"
		} else if c.To.Kind() == table.KindLocal {
			out.Endpoint = x.endpoint(c.To.Index())
		} else {
			out.Node = x.snap.Node(c.To).Name
		}
		x.result.Copies = append(x.result.Copies, out)
	}
	x.explainIsolation(net, t.FDB)
	x.explainPath(t.FDB)
	if len(t.Copies) > 0 && !x.result.In.Uplink {
		x.caveat("not checked: the port's rate limits for groups")
	}
	return true
}

// CopyLines describes the first few copies of a frame for a group, one in each line.
func (r *Result) CopyLines() (lines []string) {
	const most = 8
	for i, c := range r.Copies {
		if i == most {
			return append(lines, fmt.Sprintf("and %d more; picot trace -o json lists all", len(r.Copies)-most))
		}
		to := c.Endpoint
		if c.Node != "" {
			to = fmt.Sprintf("node %s, for %d of its members", c.Node, c.Members)
		}
		lines = append(lines, strings.TrimSpace(fmt.Sprintf("to %s: %s %s", to, c.Verdict, c.Reason)))
	}
	return lines
}
