// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"slices"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/resolve"
)

const hold = 5 * time.Second

// accidents lists ways in which a source of the desired state can lose objects by mistake.
var accidents = []struct {
	name string
	left func() model.State
	u    update
}{
	{"a file that lost one object while it was written", func() model.State { return without(1) }, update{truncated: []string{"f.yaml"}}},
	{"a file that lost all objects while it was written", model.NewState, update{truncated: []string{"f.yaml"}}},
	{"a file that lost its nodes", func() model.State {
		s := good()
		clear(s.Nodes)
		return s
	}, update{truncated: []string{"f.yaml"}}},
	{"a file cut off within its last object", cutOff, update{truncated: []string{"f.yaml"}}},
	{"a directory that lost most objects at once", model.NewState, update{}},
	{"a list of the API server without most endpoints", func() model.State {
		s := good()
		clear(s.Endpoints)
		return s
	}, update{relisted: true}},
	{"an empty list from the API server", model.NewState, update{relisted: true}},
	{"most endpoints gone while one is deleted", model.NewState, update{relisted: true, explicitDeletes: 1}},
}

// cutOff returns good() with one endpoint that lacks its last field, as in a truncated file.
func cutOff() model.State {
	s := good()
	e := s.Endpoints[endpoint(1).EndpointKey]
	e.Interface = ""
	s.Endpoints[e.EndpointKey] = e
	return s
}

// lose sends the update u to the agent. In that update, the source has lost all objects except those in the state
// "left".
func (w *world) lose(left model.State, u update) {
	u.delta = model.Diff(good(), left)
	u.synced = true
	w.agent.desired <- u
}

func (w *world) heldText() (text string) {
	w.t.Helper()
	w.ask(func() { text = strings.Join(w.agent.findings().WithCode(finding.DeletionsHeld).Strings(), "") })
	return text
}

// holding5 starts an agent that delays suspicious deletions by five seconds, and lets it run for ten minutes.
func holding5(w *world) {
	w.config.DeletionHold = hold
	w.config.SweepGrace = time.Minute
	w.started()
	w.pass(10 * time.Minute)
	w.mutations()
}

// The agent delays suspicious deletions for some time (the deletion hold). If the lost objects return within that time,
// the agent changes neither the kernel nor its tables.
func TestObjectsThatComeBackWithinTheHoldNeverWent(t *testing.T) {
	for _, c := range accidents {
		t.Run(c.name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				holding5(w)
				var snapshot uint64
				w.ask(func() { snapshot = w.agent.node.Status().Snapshot })
				logged := w.log.count()
				w.lose(c.left(), c.u)
				w.pass(3 * time.Second)
				w.bound("while held", good())
				if text := w.heldText(); !strings.Contains(text, "deleted, delayed until ") {
					t.Errorf("the status shows %q, want a delayed deletion", text)
				}
				w.say(model.Diff(c.left(), good()))
				w.pass(time.Minute)
				w.want("after the objects returned")
				w.bound("back", good())
				w.ask(func() {
					if w.agent.node.Status().Snapshot != snapshot {
						t.Errorf("the agent published snapshot %d, want it to keep %d", w.agent.node.Status().Snapshot, snapshot)
					}
				})
				if text := w.heldText(); text != "" {
					t.Errorf("the status still shows a delayed deletion: %q", text)
				}
				if n := w.log.count() - logged; n != 2 {
					t.Errorf("%d log lines, want one at the start and one at the end", n)
				}
			})
		})
	}
}

// If lost objects do not return, the agent deletes them when the delay for suspicious deletions ends. The agent then
// also applies all updates that arrived meanwhile.
func TestObjectsThatStayAwayGoAfterTheHold(t *testing.T) {
	for _, c := range accidents {
		t.Run(c.name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				holding5(w)
				left := c.left()
				w.lose(left, c.u)
				w.pass(2 * time.Second)
				left.Nodes = map[string]model.Node{"node3": {Name: "node3"}}
				w.say(model.Diff(c.left(), left))
				w.pass(hold - 2*time.Second - 50*time.Millisecond)
				w.want("before the hold ends")
				w.bound("before the hold ends", good())
				w.pass(time.Second)
				w.ask(func() {
					if d := model.Diff(*w.agent.node.State(), left); d.Len() > 0 {
						t.Errorf("%d keys differ after the hold: %+v", d.Len(), d)
					}
				})
				if text := w.heldText(); text != "" {
					t.Errorf("the status still shows a delayed deletion: %q", text)
				}
				w.closed("after the hold")
			})
		})
	}
}

// While the agent delays suspicious deletions, it ignores a half-written file in which all objects are back but one
// object is truncated.
func TestCutObjectIsNotTakenWithinTheHold(t *testing.T) {
	inWorld(t, func(w *world) {
		holding5(w)
		w.lose(without(1), update{truncated: []string{"f.yaml"}})
		half := cutOff()
		w.say(model.Diff(without(1), half))
		w.pass(time.Second)
		w.want("with the half-written file")
		w.say(model.Diff(half, good()))
		w.pass(time.Minute)
		w.want("with the complete file")
		w.bound("with the complete file", good())
	})
}

// The agent applies intentional deletions immediately.
func TestMeantDeletionsAreNotHeld(t *testing.T) {
	for _, c := range []struct {
		name string
		hold time.Duration
		left func() model.State
		u    update
	}{
		{"one endpoint's file removed", hold, func() model.State { return without(1) }, update{}},
		{"the endpoints deleted by an API client", hold, func() model.State {
			s := good()
			clear(s.Endpoints)
			return s
		}, update{explicitDeletes: workloads + 1}},
		{"everything, without a hold", 0, model.NewState, update{truncated: []string{"f.yaml"}, relisted: true}},
	} {
		t.Run(c.name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				holding5(w)
				w.ask(func() { w.agent.config.DeletionHold = c.hold })
				w.lose(c.left(), c.u)
				w.pass(time.Second)
				if got := w.mutations(); !slices.ContainsFunc(got, func(m string) bool { return strings.HasSuffix(m, " v1") }) {
					t.Errorf("v1 is not closed: %q", got)
				}
				if text := w.heldText(); text != "" {
					t.Errorf("the status shows %q, want no delayed deletion", text)
				}
			})
		})
	}
}

// storedRows simulates the objects in an API server: the given endpoints and the network "red".
type storedRows map[model.EndpointKey]resolve.Endpoint

func (s storedRows) Endpoint(k model.EndpointKey) (resolve.Endpoint, bool) {
	e, ok := s[k]
	return e, ok
}

func (storedRows) Network(name string) (model.Network, bool) {
	return model.Network{}, name == "red"
}

// When an endpoint leaves the desired state, the agent counts that as an intentional deletion. The exception is an
// endpoint whose object or network has vanished from the API server.
func TestEndpointsThatAnAPIClientDeletesAreMeant(t *testing.T) {
	key := model.EndpointKey{Namespace: "default", Name: "p"}
	of := func(network string) resolve.Endpoint {
		return resolve.Endpoint{Network: network, Admitted: true}
	}
	deleting, refused := of("gone"), of("red")
	deleting.Deleting = true
	refused.Problems = []model.Problem{{}}
	for _, c := range []struct {
		name string
		s    storedRows
		e    *model.Endpoint
		want int
	}{
		{"not in the list", storedRows{}, nil, 0},
		{"its network is lost", storedRows{key: of("gone")}, nil, 0},
		{"being deleted", storedRows{key: deleting}, nil, 1},
		{"its spec is refused", storedRows{key: refused}, nil, 1},
		{"another endpoint holds its MAC", storedRows{key: of("red")}, nil, 1},
		{"changed", storedRows{key: of("red")}, &model.Endpoint{}, 0},
	} {
		d := model.Delta{Endpoints: map[model.EndpointKey]*model.Endpoint{key: c.e}}
		if got := explicitDeletes(&d, c.s); got != c.want {
			t.Errorf("%s: %d explicit deletions, want %d", c.name, got, c.want)
		}
	}
}
