// SPDX-License-Identifier: Apache-2.0

package tables

import (
	"fmt"
	"net/netip"
	"runtime"
	"testing"

	"picot.dev/picot/fastpath/rules"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
)

// allocated returns the KiB that a change and its snapshot allocate, which measures both their memory and their work.
func allocated(ts *Tables, d model.Delta) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	ts.Apply(d)
	ts.Compile()
	runtime.ReadMemStats(&after)
	return (after.TotalAlloc - before.TotalAlloc) >> 10
}

func host(i int) packet.IP { return packet.IPFrom4(10<<24 | uint32(2*i)) }

func blocks(first, n int) (peers []model.Peer) {
	for i := range n {
		peers = append(peers, model.Peer{Block: netip.PrefixFrom(host(first+i).Addr(), 32)})
	}
	return peers
}

func selectors(first, n int) (peers []model.Peer) {
	for i := range n {
		peers = append(peers, model.Peer{Pods: has("app", fmt.Sprint(first+i))})
	}
	return peers
}

func tcpPorts(first, n int) (ports []model.PolicyPort) {
	for i := range n {
		ports = append(ports, model.PolicyPort{Protocol: 6, First: uint16(first + i), Last: uint16(first + i)})
	}
	return ports
}

// withPods returns tables with local pods in the namespace shop. Each has its own label and its own port "web".
func withPods(t *testing.T, n int) (ts *Tables, ids []table.PortID) {
	ts = New(Config{NodeName: "n"})
	ts.Apply(red(100))
	for i := range n {
		profile := model.NewProfile(map[string]string{"pod": fmt.Sprint(i)}, []model.NamedPort{{Name: "web", Protocol: 6, Port: uint16(5000 + i)}})
		ts.Apply(endpoint(fmt.Sprint(i), "n", uint32(1+i), profile))
		ids = append(ids, attach(t, ts, fmt.Sprint(i)))
	}
	ts.Compile()
	return ts, ids
}

// admits reports whether a rule lets an address reach a TCP port of a pod.
func admits(ts *Tables, id table.PortID, from packet.IP, port uint16) bool {
	p := ts.Last().PortByID(id).Policies
	return p == nil || p.Match(nil, &rules.Query{Address: from, Service: rules.PortService(6, port)}) != rules.Denied
}

func TestPodsShareALargePolicy(t *testing.T) {
	testkit.InOwnProcess(t, func() {
		for _, ownPolicies := range []bool{false, true} {
			ts, ids := withPods(t, 100)
			for i := 0; ownPolicies && i < len(ids); i++ {
				ts.Apply(allow(fmt.Sprint(i), has("pod", fmt.Sprint(i)), model.PolicyRule{Ports: tcpPorts(9000+i, 1)}, "red"))
			}
			for edit := range 2 {
				ports := append(tcpPorts(1, 249), model.PolicyPort{Protocol: 6, Name: "web"})
				got := allocated(ts, allow("large", nil, model.PolicyRule{Peers: blocks(edit, 250), Ports: ports}, "red"))
				want := map[bool]uint64{false: 1 << 10, true: 12 << 10}[ownPolicies]
				t.Logf("each pod has a policy of its own: %t; %d KiB", ownPolicies, got)
				if got > want {
					t.Errorf("the edit allocates %d KiB, want at most %d", got, want)
				}
			}
			allowed := admits(ts, ids[7], host(250), 249) && admits(ts, ids[7], host(1), 5007)
			if !allowed || admits(ts, ids[7], host(1), 5008) || admits(ts, ids[7], host(0), 1) {
				t.Error("the pod has wrong rules")
			}
		}
	})
}

func TestAChangeCompilesOnlyWhatItTouches(t *testing.T) {
	testkit.InOwnProcess(t, func() {
		ts, _ := withPods(t, 3)
		large := model.PolicyRule{Peers: append(blocks(0, 4000), selectors(0, 500)...), Ports: tcpPorts(1, 100)}
		ts.Apply(allow("large", has("pod", "0"), large, "red"))
		remote := func(i int, label string) model.Delta {
			owner := model.EndpointRef{EndpointKey: endpointKey(fmt.Sprint("far", i))}
			return entry(i, &model.Binding{Node: "other", Segment: uint32(1 + i), Endpoint: owner, Static: true, Profile: app(label)})
		}
		for i := range 2000 {
			ts.Apply(remote(i, fmt.Sprint(i)))
		}
		ts.Compile()
		foreign := allow("foreign", nil, large, "red").Policies[model.PolicyKey{Namespace: "shop", Name: "foreign"}]
		foreign.Namespace = "elsewhere"
		for _, c := range []struct {
			name   string
			change model.Delta
		}{
			{"a policy of a namespace without a local pod", model.Delta{Policies: map[model.PolicyKey]*model.Policy{foreign.PolicyKey: foreign}}},
			{"a policy that selects no local pod", allow("unused", has("pod", "none"), large, "red")},
			{"the label of a remote pod", remote(0, "new")},
			{"a new remote pod", remote(2000, "newer")},
			{"a label of the namespace", model.Delta{Namespaces: map[string]*model.Namespace{"shop": {Labels: map[string]string{"team": "a"}}}}},
			{"a label that brings a local pod under the policy", endpoint("1", "n", 2, model.NewProfile(map[string]string{"pod": "0"}, nil))},
			{"a policy with a new selector for another pod", allow("small", has("pod", "2"), model.PolicyRule{Peers: selectors(600, 1)}, "red")},
		} {
			got := allocated(ts, c.change)
			t.Logf("%s: %d KiB", c.name, got)
			if got > 150 {
				t.Errorf("%s: allocates %d KiB, want at most 150", c.name, got)
			}
		}
	})
}

// In each case the policies of the namespace shop exceed its limit together, and no single one does.
func TestATenantBeyondItsLimitIsClosedAlone(t *testing.T) {
	for name, load := range map[string]func(add func(pods model.Selector, r model.PolicyRule, network string)){
		"blocks, and a port of its own for each rule": func(add func(model.Selector, model.PolicyRule, string)) {
			add(nil, model.PolicyRule{Peers: blocks(0, 1000), Ports: tcpPorts(1, 1000)}, "red")
			for i := range 1000 {
				add(nil, model.PolicyRule{Peers: blocks(2000+i, 1), Ports: tcpPorts(1+i, 1)}, "red")
			}
		},
		"many ports, and a policy of its own for each pod": func(add func(model.Selector, model.PolicyRule, string)) {
			add(nil, model.PolicyRule{Ports: tcpPorts(1, 9000)}, "red")
			for i := range 40 {
				add(has("pod", fmt.Sprint(i)), model.PolicyRule{Ports: tcpPorts(20000+i, 1)}, "red")
			}
		},
		"selectors, spread over two networks": func(add func(model.Selector, model.PolicyRule, string)) {
			for i, network := range []string{"red", "red", "red", "blue", "blue"} {
				add(nil, model.PolicyRule{Peers: selectors(1000*i, 1000)}, network)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			ts, ids := withPods(t, 40)
			ts.Apply(model.Delta{Networks: map[string]*model.Network{"blue": {Name: "blue", ID: 101}}})
			addPod := func(namespace, network string, segment uint32) table.PortID {
				key := model.EndpointKey{Namespace: namespace, Name: network}
				e := &model.Endpoint{EndpointKey: key, Network: network, Node: "n", Segment: segment, Profile: app("x")}
				ts.Apply(model.Delta{Endpoints: map[model.EndpointKey]*model.Endpoint{key: e}})
				id, err := ts.NewPortID()
				testkit.Must(t, err)
				ts.SetPort(key, table.Port{ID: id})
				return id
			}
			addPod("shop", "blue", 100)
			neighbour := addPod("bank", "red", 101)
			open := model.PolicyRule{Ports: tcpPorts(60000, 1)}
			theirs := allow("open", nil, open, "red").Policies[model.PolicyKey{Namespace: "shop", Name: "open"}]
			theirs.Namespace = "bank"
			ts.Apply(model.Delta{Policies: map[model.PolicyKey]*model.Policy{theirs.PolicyKey: theirs}})
			ts.Apply(allow("open", nil, open, "red"))
			before := ts.Compile().PortByID(neighbour).Policies

			var added model.Delta
			load(func(pods model.Selector, r model.PolicyRule, network string) {
				added.Merge(allow(fmt.Sprint(len(added.Policies)), pods, r, network))
			})
			if got := allocated(ts, added); got > 64<<10 {
				t.Errorf("the policies allocate %d KiB", got)
			}
			list := ts.Findings()
			if len(list) != 1 || list[0].Object.Kind != model.KindPolicy || list[0].Object.Namespace != "shop" || list[0].Severity != finding.Workload {
				t.Errorf("findings %v, want one about a policy that raises no alert", list)
			}
			if admits(ts, ids[0], host(0), 60000) {
				t.Error("a pod of the namespace is open")
			}
			if ts.Last().PortByID(neighbour).Policies != before || !admits(ts, neighbour, host(0), 60000) {
				t.Error("the rules of another namespace have changed")
			}

			ts.Apply(model.Delta{Policies: map[model.PolicyKey]*model.Policy{{Namespace: "shop", Name: "0"}: nil}})
			ts.Compile()
			if len(ts.Findings()) > 0 || !admits(ts, ids[0], host(0), 60000) {
				t.Errorf("the pod stays closed after the namespace has shrunk: %v", ts.Findings())
			}
		})
	}
}

func bindingOf(namespace, name, node string) *model.Binding {
	key := model.EndpointKey{Namespace: namespace, Name: name}
	return &model.Binding{Node: node, Segment: 7, Endpoint: model.EndpointRef{EndpointKey: key}, Profile: app("web")}
}

func TestMACLeavesItsFormerEndpoint(t *testing.T) {
	for _, next := range []*model.Binding{bindingOf("bank", "web", "n"), bindingOf("shop", "db", "n"), bindingOf("shop", "web", "other")} {
		ts := New(Config{NodeName: "n"})
		ts.Apply(red(100))
		ts.Apply(entry(1, bindingOf("shop", "web", "n")))
		ts.Apply(entry(1, next))
		if left := ts.Bound(endpointKey("web")); len(left) > 0 {
			t.Errorf("the MAC moved to %s on %s, but its former port keeps %v", next.Endpoint.EndpointKey, next.Node, left)
		}
	}
}

func TestSegmentThatTwoNamespacesClaimIdentifiesNeither(t *testing.T) {
	for namespace, want := range map[string]bool{"shop": true, "bank": false} {
		w := witnesses{entries: []*model.Binding{bindingOf("shop", "web", "other"), bindingOf(namespace, "web", "other")}}
		if _, known := w.member(&model.State{}); known != want {
			t.Errorf("with a second entry of %s, the sender is known: %t", namespace, known)
		}
	}
}

// The VM's move is stored, and a MAC behind it still rests on the notice, which names no endpoint.
func TestEntryOfANoticeSharesASegmentOnlyWithinItsNamespace(t *testing.T) {
	for namespace, want := range map[string]bool{"shop": true, "bank": false} {
		moved := bindingOf(namespace, "", "other")
		moved.Notice = true
		w := witnesses{entries: []*model.Binding{bindingOf("shop", "vm", "other"), moved}}
		if _, known := w.member(&model.State{}); known != want {
			t.Errorf("with a notice's entry of %s, the sender is known: %t", namespace, known)
		}
	}
}

func TestStoredEntryWithoutAnEndpointNameIsNotANotice(t *testing.T) {
	w := witnesses{entries: []*model.Binding{bindingOf("shop", "vm", "other"), bindingOf("shop", "", "other")}}
	if _, known := w.member(&model.State{}); known {
		t.Error("the sender is known, although its entries name different endpoints")
	}
}

func TestNetworkSeesNoMACOfAnotherThatAsksForItsID(t *testing.T) {
	blue := model.Delta{Networks: map[string]*model.Network{"blue": {Name: "blue", ID: 100}}}
	host := entry(1, bindingOf("shop", "web", "other"))
	for name, steps := range map[string][]model.Delta{
		"red had the ID before": {red(100), host, red(101), blue},
		"red asks for it later": {blue, red(100), host},
	} {
		ts := New(Config{NodeName: "n"})
		for _, d := range steps {
			ts.Apply(d)
		}
		s := ts.Compile()
		network, ok := s.NetworkByID(100)
		if !ok || s.FDB(network, macKey(1).MAC.Uint64()).Kind() == table.KindRemote {
			t.Errorf("%s: blue is missing, or has a MAC of red", name)
		}
	}
}
