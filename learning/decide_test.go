// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"testing"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/internal/model"
)

// lostTo returns a Core whose write of the binding k has failed with a conflict. The argument "current" is the binding
// that the API server had stored instead.
func lostTo(t *testing.T, k model.Key, class arpnd.Class, current model.Binding) *Core {
	t.Helper()
	c, _, now := restoredCore(t)
	c.SetNetwork(model.Network{Name: modelNet, Learning: model.Learning{Enabled: true}, Prefixes: modelPrefixes}, now)
	now.Mono += second
	c.Observe(snoop.Observation{Port: 7, MAC: macN(1), IP: k.IP, Class: class, Time: now.Mono}, now)
	for _, w := range c.Take().Writes {
		if w.Key == k {
			c.onDone(k, w.Seq, model.Result{Outcome: model.Conflict, Known: true, Current: &current}, now)
			return c
		}
	}
	t.Fatalf("the Core did not write %+v", k)
	return nil
}

// A pending claim is a binding that a node still wants to write. The node gives up the claim if a write conflict shows
// that the binding now belongs to another host.
func TestClaimEndsWithNewsOfItsHolder(t *testing.T) {
	ip := model.IPKey(modelNet, ipN(1))
	holder := model.Binding{Node: "B", Endpoint: model.EndpointRef{EndpointKey: model.EndpointKey{Namespace: "default", Name: "x"}, UID: "x"}, Version: model.Version{UID: "o", ResourceVersion: "600"}}
	for _, tt := range []struct {
		name   string
		key    model.Key
		class  arpnd.Class
		change func(*model.Binding)
		count  func(*Stats) uint64
	}{
		{"the address is another host's", ip, arpnd.Packet, func(b *model.Binding) { b.MAC = macN(2) }, func(s *Stats) uint64 { return s.Contested }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			b := holder
			tt.change(&b)
			c := lostTo(t, tt.key, tt.class, b)
			if w := c.entries[tt.key].want; w != (pendingClaim{}) {
				t.Errorf("the claim is still pending: %+v", w)
			}
			for _, w := range c.Take().Writes {
				if w.Key == tt.key {
					t.Errorf("the Core wrote the binding again: %+v", w)
				}
			}
			if s := c.Stats(); tt.count(&s) != 1 {
				t.Errorf("the refusal was counted %d times, want 1: %+v", tt.count(&s), s)
			}
		})
	}
}

// If two ports claim the same MAC, the pending claim belongs to the port that saw the MAC last. The claim ends only
// when that port goes down. This also holds while the write for the other port is in progress.
func TestClaimFollowsItsHost(t *testing.T) {
	c, k, now := restoredCore(t)
	other := model.EndpointRef{Namespace: "default", Name: "vm2", UID: "u2"}
	c.SetEndpoint(model.Endpoint{EndpointRef: other, Network: modelNet}, now)
	c.SetPort(Port{ID: 8, Endpoint: other.EndpointKey, Up: true}, now)
	c.Observe(snoop.Observation{Port: 7, MAC: macN(1), Class: arpnd.Strong, Time: now.Mono}, now)
	c.Observe(snoop.Observation{Port: 8, MAC: macN(1), Class: arpnd.Strong, Time: now.Mono}, now)
	c.SetPort(Port{ID: 7, Endpoint: model.EndpointKey{Namespace: "default", Name: "vm"}}, now)
	if got := c.entries[k].want.port; got != 8 || len(c.wanted[7]) != 0 || len(c.wanted[8]) != 1 {
		t.Fatalf("the claim belongs to port %d; port 7 has %d claims and port 8 has %d; want only one claim, of port 8", got, len(c.wanted[7]), len(c.wanted[8]))
	}
	c.SetPort(Port{ID: 8, Endpoint: other.EndpointKey}, now)
	if got := c.entries[k].want; got != (pendingClaim{}) {
		t.Errorf("claimed by a port that is down: %+v", got)
	}
}

// The Core ignores a write result unless its key and sequence number match the write in progress.
func TestAnswersOfOtherWritesAreIgnored(t *testing.T) {
	c, k, now := restoredCore(t)
	c.Observe(snoop.Observation{Port: 7, MAC: macN(1), Class: arpnd.Strong, Time: now.Mono}, now)
	w := c.Take().Writes[0]
	stored := model.Result{Version: model.Version{UID: "o", ResourceVersion: "900"}}
	c.onDone(model.MACKey(modelNet, macN(9)), w.Seq, stored, now)
	c.onDone(k, w.Seq+1, stored, now)
	if b, _ := c.Holds(k); b.Node != "B" || c.entries[k].inFlight.Seq != w.Seq {
		t.Errorf("the results of other writes changed the binding to %+v, or the write in progress to %+v", b, c.entries[k].inFlight)
	}
	c.onDone(k, w.Seq, stored, now)
	if b, _ := c.Holds(k); b.Node != "A" {
		t.Errorf("after the matching result the binding is %+v, want it on node A", b)
	}
}

// After a network is removed from the node, the Core learns nothing more in that network. The Core keeps each learned
// binding until the binding's port goes down.
func TestNetworkThatIsNotHostedKeepsItsBindings(t *testing.T) {
	c, k, now := restoredCore(t)
	c.Observe(snoop.Observation{Port: 7, MAC: macN(1), Class: arpnd.Strong, Time: now.Mono}, now)
	c.onDone(k, c.Take().Writes[0].Seq, model.Result{Version: model.Version{UID: "o", ResourceVersion: "900"}}, now)
	pending := model.MACKey(modelNet, macN(3))
	c.onStored(pending, &model.Binding{Node: "B", Endpoint: model.EndpointRef{EndpointKey: model.EndpointKey{Namespace: "default", Name: "x"}, UID: "x"}, Version: model.Version{UID: "p", ResourceVersion: "910"}}, now)
	c.Observe(snoop.Observation{Port: 7, MAC: macN(3), Class: arpnd.Strong, Time: now.Mono}, now)
	c.Take()
	c.NetworkGone(modelNet, now)
	if got := c.entries[pending].want; got != (pendingClaim{}) {
		t.Errorf("the claim is still pending: %+v", got)
	}
	now.Mono += 1000 * second
	c.Observe(snoop.Observation{Port: 7, MAC: macN(2), Class: arpnd.Strong, Time: now.Mono}, now)
	c.Tick(now)
	if w := c.Take().Writes; len(w) > 0 {
		t.Errorf("wrote %+v after the network was removed, want nothing", w)
	}
	c.SetPort(Port{ID: 7, Endpoint: model.EndpointKey{Namespace: "default", Name: "vm"}}, now)
	if w := c.Take().Writes; len(w) != 1 || w[0].Op != model.OpDelete || w[0].Key != k {
		t.Errorf("after the port went down: wrote %+v, want the binding's delete", w)
	}
}

func TestVersionsThatAreNoNumbersAreNotOlder(t *testing.T) {
	for _, tt := range []struct {
		a, b string
		want bool
	}{{"9", "10", true}, {"10", "9", false}, {"9", "9", false}, {"", "9", false}, {"9", "", false}, {"x", "9", false}, {"9", "x", false}} {
		if got := older(model.Version{ResourceVersion: tt.a}, model.Version{ResourceVersion: tt.b}); got != tt.want {
			t.Errorf("older(%q, %q) = %v", tt.a, tt.b, got)
		}
	}
}

// The result of this node's delete arrives after another node has created a new binding with the same name. The Core
// must keep the new binding.
func TestDeleteThatCameTooLate(t *testing.T) {
	c, k, now := restoredCore(t)
	c.Observe(snoop.Observation{Port: 7, MAC: macN(1), Class: arpnd.Strong, Time: now.Mono}, now)
	c.onDone(k, c.Take().Writes[0].Seq, model.Result{Version: model.Version{UID: "o", ResourceVersion: "900"}}, now)
	c.SetPort(Port{ID: 7, Endpoint: model.EndpointKey{Namespace: "default", Name: "vm"}}, now)
	w := c.Take().Writes[0]
	next := model.Binding{Node: "B", Endpoint: model.EndpointRef{EndpointKey: model.EndpointKey{Namespace: "default", Name: "x"}, UID: "x"}, Version: model.Version{UID: "new", ResourceVersion: "950"}}
	c.onStored(k, new(next), now)
	c.onDone(k, w.Seq, model.Result{}, now)
	if b, ok := c.Holds(k); w.Op != model.OpDelete || !ok || b != next {
		t.Errorf("after %v: %v %+v, want %+v", w.Op, ok, b, next)
	}
}

// Two endpoints claim the same static addresses. When one endpoint drops an address, only the other endpoint's claim
// remains. When the other endpoint is deleted, no claim remains.
func TestClaimsOfAnEndpointFollowIt(t *testing.T) {
	c, _, now := restoredCore(t)
	e := model.Endpoint{Namespace: "default", Name: "vm", UID: "u", Network: modelNet, MAC: macN(5), Addresses: addrs(ipN(5), ipN(6))}
	c.SetEndpoint(e, now)
	twin := e
	twin.EndpointRef = model.EndpointRef{Namespace: "default", Name: "twin", UID: "t"}
	c.SetEndpoint(twin, now)
	e.Addresses = e.Addresses[:1]
	c.SetEndpoint(e, now)
	for k, want := range map[model.Key]int{model.MACKey(modelNet, macN(5)): 2, model.IPKey(modelNet, ipN(5)): 2, model.IPKey(modelNet, ipN(6)): 1} {
		if got := len(c.staticClaims[k]); got != want {
			t.Errorf("%+v: %d claims, want %d", k, got, want)
		}
	}
	c.EndpointGone(twin.EndpointKey, now)
	if got := c.staticClaims[model.IPKey(modelNet, ipN(6))]; got != nil {
		t.Errorf("claimed by %v", got)
	}
}

// A host runs duplicate address detection for many addresses. picot queues probes for at most 64 such addresses per
// port.
func TestAddressesThatWaitToBeAskedForAreBounded(t *testing.T) {
	c, _, now := restoredCore(t)
	c.SetNetwork(model.Network{Name: modelNet, Learning: model.Learning{Enabled: true}, Prefixes: modelPrefixes}, now)
	for i := range 2 * maxTentative {
		c.Observe(snoop.Observation{Port: 7, MAC: macN(20), IP: ipN(i + 1), Class: arpnd.Weak, Flags: snoop.DAD, Time: now.Mono}, now)
	}
	if got := c.ports[7].tentatives; got != 64 {
		t.Errorf("%d addresses wait, want 64", got)
	}
}

// Once the watch confirms that a binding of this node is deleted, the Core keeps no entry for that binding.
func TestDeletedBindingTakesNoMemory(t *testing.T) {
	c, k, now := restoredCore(t)
	c.Observe(snoop.Observation{Port: 7, MAC: macN(1), Class: arpnd.Strong, Time: now.Mono}, now)
	c.onDone(k, c.Take().Writes[0].Seq, model.Result{Version: model.Version{UID: "o", ResourceVersion: "900"}}, now)
	c.SetPort(Port{ID: 7, Endpoint: model.EndpointKey{Namespace: "default", Name: "vm"}}, now)
	c.onDone(k, c.Take().Writes[0].Seq, model.Result{}, now)
	c.onGone(k, "o", now)
	if e := c.entries[k]; e != nil {
		t.Errorf("the Core still has the entry %+v %+v", *e, *e.localState)
	}
}

// The Core asks the data path for the time of a host's last frame. The Core ignores the answer if the host's binding no
// longer exists.
func TestAnswerForAForgottenBindingIsLeftAlone(t *testing.T) {
	c, _, now := restoredCore(t)
	c.LastSeen(model.MACKey(modelNet, macN(99)), now.Mono, true, now)
	if w := c.Take().Writes; len(w) > 0 {
		t.Errorf("wrote %+v, want nothing", w)
	}
}

func TestRecreatedEndpointInheritsNoBinding(t *testing.T) {
	x := newTenantNode(t)
	ep := podIn("red", "shop", "web")
	x.plug(1, ep)
	x.storeHost("A", ep, 1)
	ep.UID = "new"
	x.SetEndpoint(ep, x.now)
	if w := x.writeOf(redMAC(1)); w.Op != model.OpDelete {
		t.Errorf("got %v, want a delete", w.Op)
	}
}

func TestWaitingClaimIsCheckedAgainBeforeItIsWritten(t *testing.T) {
	static := podIn("red", "bank", "static")
	static.MAC = macN(1)
	for name, c := range map[string]struct {
		meanwhile func(tenantNode)
		want      model.Op
	}{
		"nothing changes":                   {func(tenantNode) {}, model.OpCreate},
		"the endpoint moves to blue":        {func(x tenantNode) { x.plug(1, podIn("blue", "shop", "a")) }, 0},
		"an isolated host gets the address": {func(x tenantNode) { x.storeHost("B", podIn("red", "bank", "a"), 9) }, 0},
		"another endpoint gets the MAC":     {func(x tenantNode) { x.plug(2, static) }, 0},
	} {
		x := newTenantNode(t)
		x.isolateNamespaces()
		x.plug(1, podIn("red", "shop", "a"))
		x.Gate(false, x.now)
		x.see(arpnd.Strong, 1, 1, 9)
		c.meanwhile(x)
		x.Gate(true, x.now)
		if w := x.writeOf(redIP(9)); w.Op != c.want {
			t.Errorf("%s: got %v, want %v", name, w.Op, c.want)
		}
	}
}

// A pod of a StatefulSet has the same name on its next node.
func TestBindingsOfAnotherNodeAreNotThoseOfAnEquallyNamedPort(t *testing.T) {
	x := newTenantNode(t)
	web := podIn("red", "shop", "web")
	x.plug(1, web)
	x.storeHost("B", web, 1)
	x.pass(2 * x.opt.ReReport.Nanoseconds())
	if x.owns(x.entries[redIP(1)], x.ports[1], macN(1)) {
		t.Error("the port owns a binding of node B")
	}
	x.onStored(redIP(1), learnedAt("C", podIn("red", "shop", "other"), macN(2)), x.now)
	x.pass(claimEvery)
	if got := x.Take(); len(got.Writes)+len(got.Probes) != 0 {
		t.Errorf("got %+v, want no write and no probe", got)
	}
}
