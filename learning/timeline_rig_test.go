// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/optiontest"
)

// timeline drives the Core of node A, which has the ports 7 and 8. It logs every write, probe, event and counter change
// with its time. (The tests in model_test.go check only the resulting bindings, not the times.)
type timeline struct {
	*Core
	t       *testing.T
	elapsed time.Duration
	log     []string
	counted Stats
	stored  map[model.Key]model.Binding
	version int

	hold    bool // if true, writes stay unanswered in pending until release is called
	pending []model.Write
	fail    bool // if true, all writes fail
	mute    bool // if true, the data path does not answer when the Core asks for a host's last frame
}

func macKey(i int) model.Key { return model.MACKey(modelNet, macN(i)) }
func ipKey(i int) model.Key  { return model.IPKey(modelNet, ipN(i)) }

func refOf(port table.PortID) model.EndpointRef {
	return model.EndpointRef{Namespace: "default", Name: fmt.Sprint(int(port)), UID: "u"}
}

func learningNetwork() model.Network {
	return model.Network{Name: modelNet, Learning: model.Learning{Enabled: true}, Prefixes: modelPrefixes}
}

// newTimeline returns a timeline at time 0. When the test ends, the timeline deletes all ports, endpoints and bindings,
// and checks that the Core keeps no state.
func newTimeline(t *testing.T, o Options) *timeline {
	c, err := NewCore("A", optiontest.Override(DefaultOptions(), o))
	if err != nil {
		t.Fatal(err)
	}
	l := &timeline{Core: c, t: t, stored: map[model.Key]model.Binding{}}
	c.SetNetwork(learningNetwork(), l.time())
	for _, id := range []table.PortID{7, 8} {
		c.SetEndpoint(model.Endpoint{EndpointRef: refOf(id), Network: modelNet}, l.time())
		l.setUp(id, true)
	}
	c.Gate(true, l.time())
	t.Cleanup(l.end)
	return l
}

func (l *timeline) end() {
	l.want("")
	l.fail, l.mute = false, false
	l.Gate(true, l.time())
	l.release()
	l.until(l.elapsed + time.Hour)
	for _, p := range l.ports {
		if l.networks[modelNet] != nil && (p.macs != 0 || len(p.addresses) != 0 || p.tentatives != 0) {
			l.t.Errorf("after an hour of silence port %d counts %+v", p.ID, *p)
		}
	}
	for k, e := range l.entries {
		if e.seen != 0 && e.b.Node != "A" {
			l.t.Errorf("%v belongs to another node, but the Core still has the time of its last frame", k)
		}
	}
	l.PortGone(7, l.time())
	l.EndpointGone(refOf(7).EndpointKey, l.time())
	l.EndpointGone(refOf(8).EndpointKey, l.time())
	l.PortGone(8, l.time())
	l.collect()
	for _, k := range slices.Collect(maps.Keys(l.stored)) {
		l.remove(k)
	}
	left := []int{len(l.entries), len(l.ports), len(l.portOf), len(l.endpoints), len(l.staticClaims), len(l.held), len(l.bound), len(l.members), len(l.wanted), len(l.shortages), len(l.timers), cap(l.refresh)}
	if slices.Max(left) > 0 || *l.noState != (localState{}) {
		l.t.Errorf("the Core still has state after everything was deleted: table sizes %v, shared localState %+v", left, *l.noState)
	}
}

func (l *timeline) time() Now {
	return Now{Mono: 1000*second + l.elapsed.Nanoseconds(), Wall: simWall + l.elapsed.Microseconds()}
}

func (l *timeline) note(what ...any) {
	for i, x := range what {
		if k, ok := x.(model.Key); ok && k.IsNeighbor() {
			what[i] = fmt.Sprint("ip", byte(k.IP.Lo))
		} else if ok {
			what[i] = fmt.Sprint("mac", k.MAC[5])
		}
	}
	l.log = append(l.log, strings.TrimSpace(fmt.Sprint(l.elapsed, " ", fmt.Sprintln(what...))))
}

// collect logs and answers the Core's writes, probes, events and questions, until the Core has no more.
func (l *timeline) collect() {
	for out := l.Take(); !reflect.ValueOf(out).IsZero(); out = l.Take() {
		for _, e := range out.Events {
			l.note(e.Kind, e.Key, e.Endpoint.Name)
		}
		for _, p := range out.Probes {
			l.counted.Probes++
			l.note("probe", model.IPKey(modelNet, p.IP), model.MACKey(modelNet, p.MAC), int(p.Port))
		}
		for _, w := range out.Writes {
			l.counted.Writes[w.Op]++
			l.note(w.Op, w.Key, w.New.Endpoint.Name)
			l.answer(w)
		}
		for _, a := range out.Asks {
			l.note("ask", a.Key)
			if !l.mute {
				l.LastSeen(a.Key, 0, false, l.time())
			}
		}
	}
	now := l.Stats()
	now.Entries = 0
	now.RefreshesQueue = 0
	for field, value := range reflect.ValueOf(now).Fields() {
		if !value.Equal(reflect.ValueOf(l.counted).FieldByIndex(field.Index)) {
			l.note(field.Name, value.Interface())
		}
	}
	l.counted = now
}

func (l *timeline) answer(w model.Write) {
	switch current, there := l.stored[w.Key]; {
	case l.hold:
		l.pending = append(l.pending, w)
	case l.fail:
		l.counted.Failures++
		l.onDone(w.Key, w.Seq, model.Result{Outcome: model.Failed}, l.time())
	case current.Version != w.From:
		r := model.Result{Outcome: model.Conflict, Known: true}
		if there {
			r.Current = &current
		}
		l.onDone(w.Key, w.Seq, r, l.time())
	case w.Op == model.OpDelete:
		l.onDone(w.Key, w.Seq, model.Result{}, l.time())
		l.remove(w.Key)
	default:
		b := l.store(w.Key, w.New)
		l.onDone(w.Key, w.Seq, model.Result{Version: b.Version}, l.time())
		l.onStored(w.Key, new(b), l.time())
	}
}

// release answers the pending writes.
func (l *timeline) release() {
	l.collect()
	all := l.pending
	l.hold, l.pending = false, nil
	for _, w := range all {
		l.answer(w)
	}
	l.collect()
}

// store writes a binding into the simulated API server without sending a watch event. It returns the binding with its
// new version.
func (l *timeline) store(k model.Key, b model.Binding) model.Binding {
	l.version++
	b.Version = model.Version{UID: cmp.Or(l.stored[k].Version.UID, fmt.Sprint("uid", l.version)), ResourceVersion: fmt.Sprint(l.version)}
	l.stored[k] = b
	return b
}

func (l *timeline) remove(k model.Key) {
	uid := l.stored[k].Version.UID
	delete(l.stored, k)
	l.onGone(k, uid, l.time())
}

func atB(mac int) model.Binding {
	return model.Binding{Node: "B", Endpoint: refOf(9), MAC: macN(mac)}
}

// put stores a binding as another node would, and sends the Core the watch event.
func (l *timeline) put(k model.Key, b model.Binding) {
	l.onStored(k, new(l.store(k, b)), l.time())
	l.collect()
}

func (l *timeline) setUp(port table.PortID, up bool) {
	l.SetPort(Port{ID: port, Endpoint: refOf(port).EndpointKey, Up: up}, l.time())
	l.collect()
}

// frame reports a frame from the MAC and the IP address with the given numbers. If ip is 0, the frame has no IP
// address.
func (l *timeline) frame(class arpnd.Class, port table.PortID, mac, ip int, flags ...snoop.Flags) {
	o := snoop.Observation{Port: port, MAC: macN(mac), Class: class, Time: l.time().Mono, Flags: cmp.Or(flags...)}
	if ip != 0 {
		o.IP = ipN(ip)
	}
	l.counted.Observations++
	l.Observe(o, l.time())
	l.collect()
}

// learn makes the Core learn MAC 1 and the given IP address on port 7, and then clears the log.
func (l *timeline) learn(ip int) {
	l.frame(arpnd.Strong, 7, 1, ip)
	l.log = nil
}

// until advances the time to end, and calls Tick whenever the Core asks for it.
func (l *timeline) until(end time.Duration) {
	l.collect()
	for ticks := 0; l.Next() != 0 && time.Duration(l.Next()-1000*second) <= end; ticks++ {
		if ticks > 1000 {
			l.t.Fatal("the Core asks for ticks without end")
		}
		l.elapsed = max(l.elapsed, time.Duration(l.Next()-1000*second))
		l.Tick(l.time())
		l.collect()
	}
	l.elapsed = end
}

// want fails the test unless the log since the last call has exactly the given comma-separated entries, in any order.
func (l *timeline) want(entries string) {
	l.t.Helper()
	l.collect()
	want := strings.FieldsFunc(strings.ReplaceAll(entries, ", ", ","), func(r rune) bool { return r == ',' })
	if !slices.Equal(slices.Sorted(slices.Values(l.log)), slices.Sorted(slices.Values(want))) {
		l.t.Errorf("\n got %s\nwant %s", strings.Join(l.log, ", "), entries)
	}
	l.log = nil
}
