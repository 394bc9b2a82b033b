// SPDX-License-Identifier: Apache-2.0

package tables

import (
	"testing"

	"picot.dev/picot/fastpath/rules"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
)

func app(name string) model.Profile { return model.NewProfile(map[string]string{"app": name}, nil) }

func has(key, value string) model.Selector {
	return model.Selector{{Key: key, Operator: model.OpIn, Values: []string{value}}}
}

func endpointKey(name string) model.EndpointKey {
	return model.EndpointKey{Namespace: "shop", Name: name}
}

func macKey(i int) model.Key { return model.MACKey("red", packet.MACFromUint64(2<<40|uint64(i))) }

func red(id uint32) model.Delta {
	return model.Delta{Networks: map[string]*model.Network{"red": {Name: "red", ID: id}}}
}

func endpoint(name, node string, segment uint32, p model.Profile) model.Delta {
	e := &model.Endpoint{EndpointKey: endpointKey(name), Network: "red", Node: node, Segment: segment, Profile: p}
	return model.Delta{Endpoints: map[model.EndpointKey]*model.Endpoint{e.EndpointKey: e}}
}

func entry(mac int, b *model.Binding) model.Delta {
	return model.Delta{FDB: map[model.Key]*model.Binding{macKey(mac): b}}
}

func allow(name string, pods model.Selector, r model.PolicyRule, networks ...string) model.Delta {
	p := &model.Policy{
		Namespace: "shop", Name: name, Networks: networks, Pods: pods,
		Ingress: model.Direction{Isolates: true, Rules: []model.PolicyRule{r}},
	}
	return model.Delta{Policies: map[model.PolicyKey]*model.Policy{p.PolicyKey: p}}
}

func attach(t testing.TB, ts *Tables, name string) table.PortID {
	id, err := ts.NewPortID()
	testkit.Must(t, err)
	ts.SetPort(endpointKey(name), table.Port{ID: id, Name: name, Network: 100})
	return id
}

// In each case, a policy lets the local pod db receive from pods with the label app=web. The sending pod runs on the
// node "other". The SRv6 header identifies that pod by the number 7 (its segment).
func TestPoliciesFollowTheDesiredState(t *testing.T) {
	owned := func(name, label string, static bool, revision string) *model.Binding {
		return &model.Binding{
			Node: "other", Segment: 7, Endpoint: model.EndpointRef{EndpointKey: endpointKey(name)}, Profile: app(label), Static: static,
			Version: model.Version{ResourceVersion: revision},
		}
	}
	policy := func(networks ...string) model.Delta {
		return allow("db", has("app", "db"), model.PolicyRule{Peers: []model.Peer{{Namespaces: has("team", "a"), Pods: has("app", "web")}}}, networks...)
	}
	team := func(name string) model.Delta {
		return model.Delta{Namespaces: map[string]*model.Namespace{"shop": {Labels: map[string]string{"team": name}}}}
	}
	web := entry(1, owned("w", "web", true, "5"))
	other := entry(1, owned("w", "other", true, "6"))
	noPolicy := model.Delta{Policies: map[model.PolicyKey]*model.Policy{{Namespace: "shop", Name: "db"}: nil}}
	noNetwork := model.Delta{Networks: map[string]*model.Network{"red": nil}}
	type steps = []model.Delta
	for name, c := range map[string]struct {
		steps steps
		want  string
	}{
		"unknown sender":                         {nil, "denied"},
		"known sender":                           {steps{web}, "allowed"},
		"its labels change":                      {steps{web, other}, "denied"},
		"its entry is deleted":                   {steps{web, entry(1, nil)}, "denied"},
		"one of two entries is deleted":          {steps{web, entry(2, owned("w", "web", false, "6")), entry(1, nil)}, "allowed"},
		"a static entry overrides a learned one": {steps{other, entry(2, owned("w", "web", false, "9"))}, "denied"},
		"the newest learned entry wins":          {steps{entry(1, owned("w", "other", false, "9")), entry(2, owned("w", "web", false, "10"))}, "allowed"},
		"two endpoints, one segment":             {steps{web, entry(2, owned("v", "web", true, "6"))}, "denied"},
		"an endpoint overrides an entry":         {steps{other, endpoint("w", "other", 7, app("web"))}, "allowed"},
		"endpoint gets a new segment":            {steps{endpoint("w", "other", 7, app("web")), endpoint("w", "other", 8, app("web"))}, "denied"},
		"namespace is relabelled":                {steps{web, team("b")}, "denied"},
		"db is relabelled":                       {steps{endpoint("db", "n", 1, app("cache"))}, "open"},
		"port outlives its endpoint":             {steps{{Endpoints: map[model.EndpointKey]*model.Endpoint{endpointKey("db"): nil}}}, "denied"},
		"policy is deleted":                      {steps{web, noPolicy}, "open"},
		"policy leaves the network":              {steps{policy("blue")}, "open"},
		"policy after its members":               {steps{noPolicy, web, policy("blue", "red")}, "allowed"},
		"change without a policy":                {steps{web, noPolicy, other, policy("red")}, "denied"},
		"network gets a new ID":                  {steps{web, red(101)}, "allowed"},
		"change without the network":             {steps{web, noNetwork, other, red(100)}, "denied"},
		"policy deleted without the network":     {steps{noNetwork, noPolicy, red(100)}, "open"},
	} {
		for _, merged := range []bool{false, true} {
			ts := New(Config{NodeName: "n"})
			// The entry with MAC 9 keeps the node "other" in the tables, because the test identifies the sender by
			// that node's index.
			for _, d := range (steps{policy("red"), team("a"), red(100), endpoint("db", "n", 1, app("db")), entry(9, &model.Binding{Node: "other"})}) {
				ts.Apply(d)
			}
			id := attach(t, ts, "db")
			var all model.Delta
			for _, d := range c.steps {
				if merged {
					all.Merge(d)
					continue
				}
				ts.Apply(d)
				ts.Compile()
			}
			ts.Apply(all)
			p, _ := ts.Port(endpointKey("db"))
			ts.SetPort(endpointKey("db"), table.Port{ID: id, Network: p.Network, Down: true})
			s, got := ts.Compile(), "open"
			if p := s.PortByID(id); p.Policies != nil {
				sender := table.RemoteSender(table.NodeIndex(s.FDB(p.Net, macKey(9).MAC.Uint64()).Index()), 7)
				got = map[bool]string{true: "allowed", false: "denied"}[s.Permits(p, sender, rules.Query{})]
			}
			if got != c.want {
				t.Errorf("%s, in one change %v: %s, want %s", name, merged, got, c.want)
			}
			ts.Apply(model.Diff(ts.state, model.NewState()))
			if len(ts.rosters)+len(ts.policies) != 0 {
				t.Errorf("%s: state remains after all objects were deleted: %v, %v", name, ts.rosters, ts.policies)
			}
		}
	}
}

func TestNewLabelsOfALocalPodApplyWithoutAChangeOfItsPort(t *testing.T) {
	ts := New(Config{NodeName: "n"})
	for _, d := range []model.Delta{red(100), endpoint("db", "n", 1, app("cache")), allow("db", has("app", "db"), model.PolicyRule{}, "red")} {
		ts.Apply(d)
	}
	id := attach(t, ts, "db")
	before := ts.Compile()
	ts.Apply(endpoint("db", "n", 1, app("db")))
	if !ts.Dirty() || ts.Compile().PortByID(id).Policies == nil || before.PortByID(id).Policies != nil {
		t.Error("want the policy in the new snapshot, and not in the old one")
	}
}
