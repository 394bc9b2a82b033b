// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/resolve"
)

// logged fails the test unless the lines that match a pattern since the last call contain the wanted texts, one each.
func (w *world) logged(pattern string, want ...string) {
	w.t.Helper()
	w.pass(time.Second)
	w.log.mu.Lock()
	defer w.log.mu.Unlock()
	matches := regexp.MustCompile(pattern).MatchString
	got := slices.DeleteFunc(w.log.text, func(line string) bool { return !matches(line) })
	w.log.text = nil
	missing := slices.ContainsFunc(want, func(text string) bool { return !strings.Contains(strings.Join(got, ""), text) })
	if missing || len(got) != len(want) {
		w.t.Errorf("got the lines\n%swant %q", strings.Join(got, ""), want)
	}
}

// get returns the agent's answer for a path of its control socket.
func (w *world) get(path string) string {
	answer := httptest.NewRecorder()
	w.agent.handler(w.t.Context()).ServeHTTP(answer, httptest.NewRequestWithContext(w.t.Context(), http.MethodGet, path, nil))
	return answer.Body.String()
}

func TestManifestsLogTheAddressesOfThisNode(t *testing.T) {
	inWorld(t, func(w *world) {
		var resolver resolve.Standalone
		last := model.NewState()
		declare := func(endpoints ...model.Endpoint) {
			base := good()
			s, _ := resolver.Resolve(resolve.Candidates{
				Networks: []model.Network{base.Networks["red"]}, Nodes: []model.Node{base.Nodes["node1"], base.Nodes["node2"]}, Endpoints: endpoints,
			})
			w.say(model.Diff(last, s))
			last = s
		}
		first, second := endpoint(1), endpoint(2)
		first.VirtualAddresses = []netip.Addr{netip.MustParseAddr("10.0.0.100")}
		second.VirtualAddresses = first.VirtualAddresses
		remote := endpoint(4)
		remote.Node = "node2"
		const lines = `msg="(address|MAC) `
		w.start()
		w.listLinks()
		declare(first, remote)
		w.logged(lines, `"MAC attached" atStart=true mac=02:00:00:00:00:01`, "address=10.0.0.11 ", "address=fd00:10::11 ", "address=10.0.0.100 ")
		declare(first, second, remote)
		w.logged(lines, `"MAC attached" mac=02:00:00:00:00:02`, "address=fd00:10::12 ",
			`"address attached" address=10.0.0.12 mac=02:00:00:00:00:02 network=red endpoint=default/p2 node=node1 type=static`)
		declare(second)
		w.logged(lines, `"MAC released" mac=02:00:00:00:00:01`, `released" address=10.0.0.11 `, `released" address=fd00:10::11 `,
			`"address failed over" address=10.0.0.100 mac=02:00:00:00:00:02 network=red endpoint=default/p2 node=node1 type=virtual fromEndpoint=default/p1`)
		for _, path := range []string{"/moves", "/neighbors?address=10.0.0.100", "/neighbors?address=fd00:10::12"} {
			if got := w.get(path); strings.Count(got, `"endpoint"`) != 1 || !strings.Contains(got, `"endpoint": "default/p2"`) {
				w.t.Errorf("%s: got %s, want one row of default/p2", path, got)
			}
		}
	})
}

func TestNewAgentLogsNoAddressThatItTakesOver(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create()
		w.agent.onDesired(update{delta: all(good()), synced: true}) // as while the old agent still runs
		w.run()
		w.listLinks()
		w.logged(`msg="(address|MAC|Network) `)
	})
}

func TestNewAgentLogsOnlyTheEditsAfterItsTakeover(t *testing.T) {
	inWorld(t, func(w *world) {
		w.create()
		w.agent.onDesired(update{delta: all(good()), synced: true})
		red := good().Networks["red"]
		red.Generation = 7
		w.say(model.Delta{Networks: map[string]*model.Network{"red": &red}})
		w.agent.inherited = 1
		db := model.Policy{Namespace: "default", Name: "db", Networks: []string{"red"}}
		w.say(model.Delta{Policies: map[model.PolicyKey]*model.Policy{db.PolicyKey: &db}})
		w.run()
		w.listLinks()
		w.logged("in effect", "policy=default/db")
	})
}

func TestRefusedEditIsNotLoggedAsInEffect(t *testing.T) {
	inWorld(t, func(w *world) {
		w.started()
		for _, c := range []struct {
			change func(*model.Network)
			want   []string
		}{
			{func(n *model.Network) { n.Prefixes = []netip.Prefix{netip.MustParsePrefix("10.0.0.1/24")} }, nil},
			// The tables accept this edit, and ignore the endpoint's MAC.
			{func(n *model.Network) { n.Gateway.MAC = endpoint(1).MAC }, []string{"network=red"}},
			{func(n *model.Network) { n.ID = 200 }, nil},
		} {
			red := good().Networks["red"]
			c.change(&red)
			w.say(model.Delta{Networks: map[string]*model.Network{"blue": {Name: "blue", ID: 200}}})
			w.say(model.Delta{Networks: map[string]*model.Network{"red": &red}})
			w.logged(`"Network in effect"`, c.want...)
		}
	})
}

func TestEditsAreLoggedWhereTheyApply(t *testing.T) {
	inWorld(t, func(w *world) {
		w.started()
		w.logged("in effect")
		red := good().Networks["red"]
		red.Generation = 7
		own := model.Policy{Namespace: "default", Name: "db", Networks: []string{"red"}, Generation: 3}
		other := own
		other.Namespace = "other"
		w.say(model.Delta{
			Networks: map[string]*model.Network{"red": &red, "blue": {Name: "blue", ID: 200, Generation: 1}},
			Policies: map[model.PolicyKey]*model.Policy{own.PolicyKey: &own, other.PolicyKey: &other},
		})
		w.logged("in effect", `"Network in effect" network=red generation=7`, `"policy in effect" policy=default/db generation=3`)
		w.say(model.Delta{Policies: map[model.PolicyKey]*model.Policy{own.PolicyKey: nil, other.PolicyKey: nil}})
		w.logged("in effect", `"policy no longer in effect" policy=default/db`)
	})
}

// The scrape gives every series of an agent the labels of the agent's own pod. The query must replace them.
func TestDocumentedQueryJoinsPortsToPods(t *testing.T) {
	page, err := os.ReadFile("../docs/reference/history.md")
	testkit.Must(t, err)
	query := regexp.MustCompile("sum by [^`]*").Find(page)
	const target = `instance="n1",namespace="picot-system",pod="picot-agent-x",network="red"`
	type object = map[string]any
	text, err := json.Marshal(object{"tests": []object{{
		"interval": "1m",
		"input_series": []object{
			{"series": `picot_drops_total{device="v1",reason="spoofed_ip",` + target + `}`, "values": "0+60x10"},
			{"series": `picot_drops_total{device="v1",reason="spoofed_mac",` + target + `}`, "values": "0+60x10"},
			{"series": `picot_drops_total{device="tap0",reason="spoofed_ip",` + target + `}`, "values": "0+60x10"},
			{"series": `picot_port_info{device="v1",pod_uid="u1",endpoint_uid="e1",` + target + `}`, "values": "1+0x10"},
			{"series": `picot_port_info{device="tap0",endpoint_uid="e2",` + target + `}`, "values": "1+0x10"},
			{"series": `kube_pod_info{uid="u1",namespace="shop",pod="web"}`, "values": "1+0x10"},
		},
		"promql_expr_test": []object{{
			"expr": string(query), "eval_time": "10m", "exp_samples": []object{{"labels": `{namespace="shop",pod="web"}`, "value": 2}},
		}},
	}}})
	testkit.Must(t, err)
	dir := t.TempDir()
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "test.yaml"), text, 0o600))
	promtool(t, dir, "test", "rules", "test.yaml")
}
