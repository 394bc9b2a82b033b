// SPDX-License-Identifier: Apache-2.0

package gateway

import (
	"net/netip"
	"testing"

	"picot.dev/picot/gateway/static"
	"picot.dev/picot/gateway/topology"
)

func TestOnlyTheSourcesStaticBindingsAreShared(t *testing.T) {
	c := &Controller{}
	c.mirror = newMirrorReconciler(c)
	s := newStaticReconciler(c)
	s.verified = map[string]*verifiedBridge{"br-a": {}}
	follower := topology.Member{Port: "follower", Networks: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}}
	g := &groups{}
	g.Groups = []topology.Group{{Bridge: "br-a", Source: &topology.Member{Port: "source"}, Followers: []topology.Member{follower}}}
	s.share(g, []static.Row{{Port: "source", IP: "192.0.2.1"}, {Port: "on br-b", IP: "192.0.2.2"}}, nil)
	if got := *c.unshared.Load(); len(got) != 1 || len(got["source"]) != 1 {
		t.Errorf("got %v, want only the binding of the source", got)
	}
}
