// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"encoding/json"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/k8s/resolve"
)

// link changes a device and sends the link event to the agent.
func (w *world) link(name string, change func(*linkmon.Link)) {
	for i := range w.links {
		if l := &w.links[i].Link; l.Name == name {
			old := *l
			change(l)
			l.Up = l.Admin && l.Carrier
			w.agent.links <- []linkmon.Event{{Kind: linkmon.Changed, Link: *l, Old: old}}
		}
	}
}

// changed returns the state good(), with its objects modified by the function "change".
func changed(change func(*resolve.Candidates)) model.State {
	s := good()
	c := resolve.Candidates{Networks: []model.Network{s.Networks["red"]}}
	for _, n := range s.Nodes {
		c.Nodes = append(c.Nodes, n)
	}
	for _, e := range s.Endpoints {
		c.Endpoints = append(c.Endpoints, e)
	}
	change(&c)
	out, _ := new(resolve.Standalone).Resolve(c)
	return out
}

// toNode2 sets the next hops of the kernel's route to node2's SRv6 address (SID).
func (w *world) toNode2(hops ...routes.Hop) {
	l, err := srv6.LocatorFrom(good().Nodes["node2"].Locator)
	if err != nil {
		w.t.Fatal(err)
	}
	w.routes.SetHops(srv6.NewSID(l, srv6.DefaultFunction, 0, 0).Addr(), hops...)
	w.agent.routes <- struct{}{}
}

// told returns the problems that the agent's status and /readyz report, keyed by the source of each report. told fails
// the test if the metrics show a different number of problems.
func (w *world) told() map[string][]string {
	w.t.Helper()
	all := map[string][]string{}
	w.ask(func() {
		s := w.agent.status()
		all["status"] = s.Findings.AtLeast(finding.Problem).Strings()
	})
	_, body := w.probe("/readyz")
	var readyz finding.Report
	if err := json.Unmarshal([]byte(body), &readyz); err != nil {
		w.t.Fatal(err)
	}
	all["/readyz"] = readyz.Findings.AtLeast(finding.Problem).Strings()
	r := prometheus.NewRegistry()
	r.MustRegister(w.agent.collector())
	families, err := r.Gather()
	if err != nil {
		w.t.Fatal(err)
	}
	counted := 0
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if f.GetName() == "picot_findings" && m.GetLabel()[1].GetValue() != string(finding.Note) {
				counted += int(m.GetGauge().GetValue())
			}
		}
	}
	if counted != len(all["status"]) {
		w.t.Errorf("the metrics count %d problems, want those of the status: %q", counted, all["status"])
	}
	return all
}

// If traffic cannot flow although the agent has programmed everything, the agent reports a problem with a remedy. The
// status, /readyz and the metrics agree, and the problem clears when traffic flows again. The agent becomes unready
// only if a local fault cuts off the node.
func TestDeadTrafficIsNamedEverywhere(t *testing.T) {
	gateway := routes.Hop{Link: uplinkIndex, Gateway: netip.MustParseAddr("fd00::fe"), Weight: 1}
	node3 := model.Node{Name: "node3", Locator: netip.MustParsePrefix("2001:db8:0:3::/64")}
	for _, x := range []struct {
		name, say string
		ready     bool
		broken    func(w *world)
		repaired  func(w *world)
	}{
		{"uplink set down", "Device up0: the uplink is set down: ip link set dev up0 up", false,
			func(w *world) { w.link(uplinkName, func(l *linkmon.Link) { l.Admin = false }) },
			func(w *world) { w.link(uplinkName, func(l *linkmon.Link) { l.Admin = true }) }},
		{"uplink without a carrier", "Device up0: the uplink has no carrier: check its cable", false,
			func(w *world) { w.link(uplinkName, func(l *linkmon.Link) { l.Carrier = false }) },
			func(w *world) { w.link(uplinkName, func(l *linkmon.Link) { l.Carrier = true }) }},
		{"no route to any node", "Node node2: it is unreachable, because ", true,
			func(w *world) { w.toNode2() }, func(w *world) { w.toNode2(gateway) }},
		{"no route to one of two nodes", "Node node3: it is unreachable, because ", true,
			func(w *world) {
				w.say(model.Diff(good(), changed(func(c *resolve.Candidates) { c.Nodes = append(c.Nodes, node3) })))
			},
			func(w *world) {
				w.say(model.Diff(changed(func(c *resolve.Candidates) { c.Nodes = append(c.Nodes, node3) }), good()))
			}},
		{"the route leads over another device", "its route leads over eth7, which is not an uplink", false,
			func(w *world) {
				other := routes.NeighborKey{Link: 77, IP: gateway.Gateway}
				w.routes.SetLink(77, routes.Link{Name: "eth7", MAC: packet.MAC{2, 0, 0, 0, 7, 0}, MTU: 1600})
				w.routes.SetNeighbor(routes.Neighbor{NeighborKey: other, MAC: packet.MAC{2, 0, 0, 0, 7, 7}, Usable: true})
				w.toNode2(routes.Hop{Link: 77, Gateway: gateway.Gateway, Weight: 1})
			},
			func(w *world) { w.toNode2(gateway) }},
		{"peer without SRv6Node", "SRv6Node node9: it does not exist", true,
			func(w *world) { w.say(model.Diff(good(), hostAt("node9"))) },
			func(w *world) { w.say(model.Diff(hostAt("node9"), good())) }},
		{"port set down", "NetworkEndpoint default/p1: port v1 is set down: ip link set dev v1 up", true,
			func(w *world) { w.link("v1", func(l *linkmon.Link) { l.Admin = false }) },
			func(w *world) { w.link("v1", func(l *linkmon.Link) { l.Admin = true }) }},
		{"network larger than the uplink", "Network red: its MTU is 1600, but native SRv6 carries packets of at most 1546 bytes", true,
			func(w *world) { w.say(model.Diff(good(), wide())) }, func(w *world) { w.say(model.Diff(wide(), good())) }},
		{"API server gone", "networks.picot.dev: connection refused: check that the API server runs", true,
			func(w *world) {
				w.agent.desired <- update{synced: true, findings: finding.List{{
					Code: finding.APIUnreachable, Severity: finding.Problem, Cause: "networks.picot.dev: connection refused", Remedy: "check that the API server runs",
				}}}
			},
			func(w *world) { w.agent.desired <- update{synced: true} }},
	} {
		t.Run(x.name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.started()
				w.pass(time.Minute)
				for where, texts := range w.told() {
					if len(texts) > 0 {
						t.Errorf("%s: a healthy node reports %q", where, texts)
					}
				}
				x.broken(w)
				w.pass(time.Second)
				for where, texts := range w.told() {
					if len(texts) != 1 || !strings.Contains(texts[0], x.say) {
						t.Errorf("%s: got %q, want only %q", where, texts, x.say)
					}
				}
				if code, body := w.probe("/readyz"); (code == good200) != x.ready {
					t.Errorf("/readyz is %d, want ready %v: %s", code, x.ready, body)
				}
				x.repaired(w)
				w.pass(time.Minute)
				for where, texts := range w.told() {
					if len(texts) > 0 {
						t.Errorf("%s: after the repair the agent still reports %q", where, texts)
					}
				}
			})
		})
	}
}

// hostAt returns good() with one more endpoint, on the given node.
func hostAt(node string) model.State {
	return changed(func(c *resolve.Candidates) {
		e := endpoint(workloads + 2)
		e.Node = node
		c.Endpoints = append(c.Endpoints, e)
	})
}

// wide returns good() with a network MTU that is too large for an underlay MTU of 1600.
func wide() model.State {
	return changed(func(c *resolve.Candidates) { c.Networks[0].MTU = 1600 })
}

// The agent logs an object's problem once, even if the object moves to another line of its file. When a Network's id
// changes, the agent logs the old and the new id.
func TestLogOfManifestsSaysWhatChanged(t *testing.T) {
	inWorld(t, func(w *world) {
		w.started()
		lines := func(text string) (n int) {
			w.log.mu.Lock()
			defer w.log.mu.Unlock()
			for _, l := range w.log.text {
				if strings.Contains(l, text) {
					n++
				}
			}
			return n
		}
		for _, at := range []string{"/m/a.yaml:4: ", "/m/a.yaml:5: "} {
			w.agent.desired <- update{synced: true, findings: finding.List{finding.Of(model.Problem{Cause: at + "9 is too small"})}}
			w.pass(time.Minute)
			w.problem(at, true)
		}
		if n, again := lines("9 is too small"), lines("finding cleared"); n != 1 || again != 0 {
			t.Errorf("logged %d times as rejected, %d as accepted, want 1 and 0", n, again)
		}
		w.agent.desired <- update{synced: true}
		w.pass(time.Minute)
		if n := lines("finding cleared"); n != 1 {
			t.Errorf("logged %d times as accepted, want 1", n)
		}
		w.say(model.Diff(good(), changed(func(c *resolve.Candidates) { c.Networks[0].ID = 101 })))
		w.pass(time.Second)
		if n := lines("network=red from=100 to=101"); n != 1 {
			t.Errorf("the new id is logged %d times, want 1", n)
		}
	})
}
