// SPDX-License-Identifier: Apache-2.0

package manifests_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/bindings"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/manifests"
	"picot.dev/picot/k8s/source"
	"picot.dev/picot/k8s/writer"
)

func apiNetwork(name string, id int32) *v1alpha1.Network {
	return &v1alpha1.Network{Name: name,
		Spec: v1alpha1.NetworkSpec{ID: id, NamespaceSelector: &v1alpha1.LabelSelector{}, Prefixes: []v1alpha1.Prefix{"10.0.0.0/24", "fd00::/64"}}}
}

func apiNode(name, locator string) *v1alpha1.SRv6Node {
	return &v1alpha1.SRv6Node{Name: name, Spec: v1alpha1.SRv6NodeSpec{Locator: locator}}
}

func apiEndpoint(name, node, device string, mac int, ips ...v1alpha1.IPAddress) *v1alpha1.NetworkEndpoint {
	return &v1alpha1.NetworkEndpoint{Namespace: "default", Name: name, Spec: v1alpha1.NetworkEndpointSpec{
		Network: "red", NodeName: node, Interface: device, MAC: v1alpha1.MACAddress(fmt.Sprintf("02:00:00:00:00:%02x", mac)), Addresses: ips}}
}

// conflict is a series of writes after which node1 rejects one field of one object. The name of the rejected object
// sorts before the name of the accepted object, so choosing the first by name gives the wrong result.
type conflict struct {
	name   string
	writes []apisim.Object
	want   string
}

func conflicts() []conflict {
	red := func() apisim.Object { return apiNetwork("red", 1) }
	gateway := apiNetwork("red", 1)
	gateway.Spec.Gateway = &v1alpha1.Gateway{MAC: "02:00:00:00:00:fe", Addresses: []v1alpha1.IPAddress{"10.0.0.5"}}
	const endpoint = "NetworkEndpoint default/dev: "
	return []conflict{
		{"id", []apisim.Object{apiNetwork("prod", 100), apiNetwork("dev", 100)}, "Network dev: spec.id"},
		{"locator", []apisim.Object{apiNode("prod", "2001:db8:0:1::/64"), apiNode("dev", "2001:db8::/48")}, "SRv6Node dev: spec.locator"},
		{"device", []apisim.Object{red(), apiEndpoint("prod", "node1", "tap0", 1), apiEndpoint("dev", "node1", "tap0", 2)}, endpoint + "spec.interface"},
		{"MAC", []apisim.Object{red(), apiEndpoint("prod", "node1", "tap0", 1), apiEndpoint("dev", "node1", "tap1", 1)}, endpoint + "spec.mac"},
		{"MAC on another node", []apisim.Object{red(), apiEndpoint("prod", "node2", "tap0", 1), apiEndpoint("dev", "node1", "tap0", 1)}, endpoint + "spec.mac"},
		{"IPv4 address", []apisim.Object{red(), apiEndpoint("prod", "node1", "tap0", 1, "10.0.0.5"), apiEndpoint("dev", "node1", "tap1", 2, "10.0.0.5")},
			endpoint + "spec.addresses[0]"},
		{"IPv6 address on another node", []apisim.Object{red(), apiEndpoint("prod", "node2", "tap0", 1, "fd00::5"), apiEndpoint("dev", "node1", "tap1", 2, "fd00::6", "fd00::5")},
			endpoint + "spec.addresses[1]"},
		{"an older endpoint asks for an address in use", []apisim.Object{red(), apiEndpoint("dev", "node1", "tap1", 2),
			apiEndpoint("prod", "node1", "tap0", 1, "10.0.0.5"), apiEndpoint("dev", "node1", "tap1", 2, "10.0.0.5")}, endpoint + "spec.addresses[0]"},
		{"an older node asks for a locator in use", []apisim.Object{apiNode("dev", "2001:db8:0:2::/64"),
			apiNode("prod", "2001:db8:0:1::/64"), apiNode("dev", "2001:db8:0:1::/64")}, "SRv6Node dev: spec.locator"},
		{"a gateway asks for an address in use", []apisim.Object{red(), apiEndpoint("prod", "node1", "tap0", 1, "10.0.0.5"), gateway},
			"Network red: spec.gateway.addresses"},
	}
}

// outcome holds the parts of a result that must be equal whether the objects come from manifests or from the API
// server.
type outcome struct {
	Networks  map[string]model.Network
	Nodes     map[string]model.Node
	Endpoints map[string]model.Endpoint // the endpoints of node1, without their UIDs
	Problems  []string
}

func outcomeOf(s model.State, problems []string) outcome {
	s.Networks = maps.Clone(s.Networks)
	for name, n := range s.Networks {
		n.Generation = 0 // only the API server counts generations
		s.Networks[name] = n
	}
	o := outcome{s.Networks, s.Nodes, map[string]model.Endpoint{}, problems}
	for _, e := range s.Endpoints {
		// Ignore the UID, because only the API server assigns UIDs. Also ignore the segment (the number that identifies
		// an endpoint's frames), because it is derived from the UID.
		e.UID, e.Segment = "", 0
		if e.Node == "node1" {
			o.Endpoints[e.Name] = e
		}
	}
	return o
}

// follow runs the parts of a node's agent that read objects and write static bindings.
func follow(t *testing.T, api *client.Client, node string) *source.Source {
	s := source.New(source.Options{Client: api, Node: node})
	w := writer.New[source.Object](writer.Options{API: api, Rate: 100, Burst: 100, Workers: 1})
	static := bindings.NewStatic(bindings.StaticOptions{Source: s, Node: node, Queue: w})
	go s.Run(t.Context())
	go w.Run(t.Context(), static)
	return s
}

// inCluster writes the objects of c to an API server, and returns the outcome that node1's agent computes.
func inCluster(t *testing.T, c conflict) (agent outcome) {
	apisim.Test(t, func(t *testing.T) {
		server := apisim.New()
		api, err := client.New(server.Link().Config())
		testkit.Must(t, err)
		s := follow(t, api, "node1")
		follow(t, api, "node2")
		created := map[string]apisim.Object{}
		for _, o := range c.writes {
			if old := created[o.GetName()]; old != nil {
				o.SetUID(old.GetUID())
				o.SetCreationTimestamp(old.GetCreationTimestamp())
			}
			time.Sleep(10 * time.Second)
			server.Put(o)
			created[o.GetName()] = o
		}
		time.Sleep(10 * time.Second)

		state := model.NewState()
		delta, _ := s.Take()
		state.Apply(delta)
		var problems []string
		for _, list := range s.Problems() {
			for _, p := range list {
				problems = append(problems, finding.Of(p).String())
			}
		}
		agent = outcomeOf(state, problems)
	})
	return agent
}

// inManifests writes the objects of c to a directory that an agent watches, and returns the agent's state and errors.
func inManifests(t *testing.T, dir string, c conflict) (manifests.State, []manifests.Error) {
	type result struct {
		state manifests.State
		errs  []manifests.Error
	}
	results := make(chan result)
	ctx := testkit.Context(t)
	go func() {
		defer close(results)
		var accepted *manifests.Accepted
		_ = manifests.Watch(ctx, dir, func() *manifests.Accepted { return accepted }, func(s manifests.State, errs []manifests.Error) {
			accepted = s.Accepted
			select {
			case results <- result{s, errs}:
			case <-ctx.Done():
			}
		})
	}()
	last := <-results
	for _, o := range c.writes {
		o.GetObjectKind().SetGroupVersionKind(v1alpha1.SchemeGroupVersion().WithKind(reflect.TypeOf(o).Elem().Name()))
		text, err := json.Marshal(o)
		testkit.Must(t, err)
		testkit.Must(t, os.WriteFile(filepath.Join(dir, ".new"), text, 0o600))
		testkit.Must(t, os.Rename(filepath.Join(dir, ".new"), filepath.Join(dir, o.GetName()+".json")))
		last = <-results
	}
	return last.state, last.errs
}

func wantLoser(t *testing.T, o outcome, want string) {
	t.Helper()
	if len(o.Problems) != 1 || !strings.HasPrefix(o.Problems[0], want) {
		t.Errorf("problems %q, want one of %s", o.Problems, want)
	}
}

func TestManifestsResolveLikeTheAPI(t *testing.T) {
	for i, c := range conflicts() {
		t.Run(c.name, func(t *testing.T) {
			state, errs := inManifests(t, t.TempDir(), c)
			var problems []string
			for _, e := range errs {
				problems = append(problems, finding.Of(e.Problem).String())
			}
			got := outcomeOf(state.State, problems)
			want := inCluster(t, conflicts()[i])
			wantLoser(t, want, c.want)
			if !reflect.DeepEqual(got, want) {
				t.Errorf("manifests give %+v\nthe API gives  %+v", got, want)
			}
		})
	}
}
