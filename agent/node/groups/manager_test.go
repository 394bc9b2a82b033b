// SPDX-License-Identifier: Apache-2.0

package groups

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/fastpath/group"
	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
)

// rig is a manager with real tables, one port and a simulated clock.
type rig struct {
	*Manager
	t        *testing.T
	now, due time.Time
	reader   *outbox.Reader[walk.GroupReport]
	box      *outbox.Box[walk.GroupReport]
	endpoint model.Endpoint
	port     table.Port

	answers model.Groups // the groups that the host reports when it gets a query in the VLAN of those groups
	queries int
	writes  int
	wanted  map[model.Key]model.Groups
}

func (r *rig) GroupReports() *outbox.Reader[walk.GroupReport] { return r.reader }

func (r *rig) Reply(_ table.PortID, frame []byte) error {
	var l packet.Layout
	packet.Parse(frame, &l)
	r.queries++
	for _, m := range r.answers.List() {
		if m.Tags == packet.TagsOf(frame, &l) && m.Group.Is4() == l.IsIPv4() {
			r.box.Put(walk.GroupReport{Membership: m, Port: r.port.ID, Change: group.Join})
		}
	}
	return nil
}

func entryKey(n byte) model.Key { return model.MACKey("red", packet.MAC{2, 5: n}) }

// newRig returns a rig whose endpoint has no FDBEntry object yet.
func newRig(t *testing.T) *rig {
	r := &rig{t: t, now: time.Unix(1e9, 0), reader: outbox.NewReader[walk.GroupReport](), box: outbox.New[walk.GroupReport](256), wanted: map[model.Key]model.Groups{}}
	r.reader.Add(r.box)
	r.Manager = New(manager.Config{StoreGroups: func(k model.Key, segment uint32, g model.Groups) {
		r.wanted[k] = g
		if segment == 0 {
			delete(r.wanted, k)
			return
		}
		r.writes++
	}}, tables.New(tables.Config{NodeName: "n1"}))
	r.path = r
	r.endpoint = model.Endpoint{Network: "red", Node: "n1", MAC: entryKey(1).MAC, Segment: 7}
	r.endpoint.EndpointKey = model.EndpointKey{Namespace: "default", Name: "a"}
	r.setMulticast(true)
	r.setEndpoint()
	id, err := r.tables.NewPortID()
	testkit.Must(t, err)
	r.port = table.Port{ID: id, Name: "v-a", Segment: 7, MTU: 1500}
	r.setPort()
	return r
}

func (r *rig) change(d model.Delta) {
	r.OnUpdate(&manager.Update{Now: r.now, Desired: d, Replaced: r.tables.Apply(d)})
	r.tables.Compile()
	r.due = r.now
}

func (r *rig) setMulticast(on bool) {
	r.change(model.Delta{Networks: map[string]*model.Network{"red": {Name: "red", ID: 1, Multicast: model.Multicast{Enabled: on}}}})
}

func (r *rig) setEndpoint() {
	r.change(model.Delta{Endpoints: map[model.EndpointKey]*model.Endpoint{r.endpoint.EndpointKey: &r.endpoint}})
}

func (r *rig) setPort() {
	r.tables.SetPort(r.endpoint.EndpointKey, r.port)
	r.change(model.Delta{})
}

func (r *rig) setEntry(n byte, node string, segment uint32, g model.Groups) {
	r.change(model.Delta{FDB: map[model.Key]*model.Binding{entryKey(n): {Node: node, Endpoint: r.endpoint.EndpointRef, Segment: segment, Groups: g}}})
}

func (r *rig) report(c group.Change, g model.Groups) {
	for _, m := range g.List() {
		r.box.Put(walk.GroupReport{Membership: m, Port: r.port.ID, Change: c})
	}
}

// run simulates the event loop for the duration d. It calls Apply only when the manager requests a call.
func (r *rig) run(d time.Duration) {
	for end := r.now.Add(d); r.now.Before(end); r.now = r.now.Add(50 * time.Millisecond) {
		if r.ReadReports(r.now) || (!r.due.IsZero() && !r.now.Before(r.due)) {
			r.due = r.Apply(r.now).Next
		}
	}
}

// want advances the time by d, and fails the test unless the FDBEntries then list the given groups.
func (r *rig) want(d time.Duration, want string) {
	r.t.Helper()
	r.run(d)
	var got []string
	for k, g := range r.wanted {
		got = append(got, fmt.Sprintf("%d=%s", k.MAC[5], g))
	}
	if text := strings.Join(got, " "); text != want {
		r.t.Fatalf("the entries have %q, want %q", text, want)
	}
}

func newMember(t *testing.T, g model.Groups) *rig {
	r := newRig(t)
	r.answers = g
	r.setEntry(1, "n1", 7, "")
	r.want(5*time.Second, "1="+string(g))
	return r
}

func TestMembersStayWhileTheyAnswerAndCauseNoWrite(t *testing.T) {
	r := newMember(t, "239.1.1.1,ff05::fb")
	r.answers += ",239.2.2.2@100"
	r.report(group.Join, "239.2.2.2@100")
	r.want(time.Second, "1=239.1.1.1,239.2.2.2@100,ff05::fb")
	r.writes, r.queries = 0, 0
	r.run(20 * group.QueryInterval)
	if r.writes != 0 || r.queries != 20*4 {
		t.Errorf("got %d writes and %d queries, want no write and 80 queries", r.writes, r.queries)
	}
	r.answers = "ff05::fb"
	r.want(group.QueryInterval, "1=239.1.1.1,239.2.2.2@100,ff05::fb")
	r.want(group.MembershipInterval-group.QueryInterval+time.Second, "1=ff05::fb")
}

func TestLeaveEndsAGroupUnlessAnotherHostWantsIt(t *testing.T) {
	r := newMember(t, "239.1.1.1,239.2.2.2,239.3.3.3")
	r.answers = "239.2.2.2"
	r.report(group.JoinV1, "239.3.3.3")
	r.report(group.Leave, "239.1.1.1,239.2.2.2,239.3.3.3,239.4.4.4")
	r.want(2*time.Second, "1=239.1.1.1,239.2.2.2,239.3.3.3")
	r.want(2*time.Second, "1=239.2.2.2,239.3.3.3")
}

func TestStoredGroupsSurviveARestartOrMigration(t *testing.T) {
	r := newRig(t)
	r.answers = "239.1.1.1@100,239.9.9.9"
	r.setEntry(1, "n2", 7, "239.1.1.1@100,239.2.2.2")
	r.report(group.Join, "239.8.8.8")
	r.want(time.Minute, "")
	if r.queries != 0 {
		t.Errorf("a dormant port got %d queries", r.queries)
	}
	r.setEntry(1, "n1", 7, "239.1.1.1@100,239.2.2.2")
	r.want(time.Millisecond, "1=239.1.1.1@100,239.2.2.2")
	r.want(time.Second, "1=239.1.1.1@100,239.2.2.2,239.9.9.9")
	r.want(group.MembershipInterval, "1=239.1.1.1@100,239.9.9.9")
}

func TestGroupsFollowAVMWhoseSourceEndsFirst(t *testing.T) {
	r := newRig(t)
	r.endpoint.InstanceID = "vm"
	r.setEndpoint()
	source := &model.Binding{Static: true, Node: "n2", InstanceID: "vm", Groups: "239.1.1.1"}
	source.Endpoint.EndpointKey = model.EndpointKey{Namespace: "default", Name: "source"}
	for _, entry := range []*model.Binding{source, nil} {
		r.change(model.Delta{FDB: map[model.Key]*model.Binding{entryKey(1): entry}})
		r.want(time.Second, "")
	}
	r.setEntry(1, "n1", 7, "")
	r.want(time.Second, "1=239.1.1.1")
}

func TestMembershipEnds(t *testing.T) {
	for name, end := range map[string]func(*rig){
		"with the port": func(r *rig) {
			r.tables.DeletePort(r.endpoint.EndpointKey)
			r.change(model.Delta{})
		},
		"with the setting":        func(r *rig) { r.setMulticast(false) },
		"when the guest has left": func(r *rig) { r.setEntry(1, "n2", 7, "239.1.1.1") },
		"for a new endpoint with the same name": func(r *rig) {
			r.endpoint.Segment++
			r.setEndpoint()
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newMember(t, "239.1.1.1")
			end(r)
			r.queries = 0
			r.want(2*group.QueryInterval, "")
			if r.queries != 0 || !r.due.IsZero() {
				t.Errorf("got %d queries and more work scheduled at %v, want neither", r.queries, r.due)
			}
		})
	}
}

func TestPortIsAskedWhenItComesUp(t *testing.T) {
	r := newMember(t, "")
	r.port.Down = true
	r.answers = "239.1.1.1"
	r.setPort()
	r.want(2*group.QueryInterval, "1=")
	r.port.Down = false
	r.setPort()
	r.want(2*time.Second, "1=239.1.1.1")
}

func TestListedGroupsNeedNoReport(t *testing.T) {
	r := newRig(t)
	r.endpoint.Groups = "224.0.1.251"
	r.setEndpoint()
	r.setEntry(1, "n1", 7, "224.0.1.251")
	r.run(time.Second)
	r.endpoint.Groups = "224.0.1.252"
	r.setEndpoint()
	r.want(time.Second, "1=224.0.1.252")
	r.report(group.Join, "224.0.1.252")
	r.report(group.Leave, "224.0.1.252")
	r.want(2*group.MembershipInterval, "1=224.0.1.252")
}

func TestEndpointWithoutMACUsesOneLearnedEntry(t *testing.T) {
	r := newRig(t)
	r.endpoint.MAC = packet.MAC{}
	r.answers = "239.1.1.1"
	r.setEndpoint()
	r.setEntry(5, "n1", 7, "")
	r.want(5*time.Second, "5=239.1.1.1")
	r.answers = "239.2.2.2" // a second host appears behind the port and joins another group
	r.setEntry(2, "n1", 7, "")
	r.want(2*time.Second, "5=239.1.1.1,239.2.2.2")
	r.setEntry(5, "n2", 7, "")
	r.want(time.Second, "2=239.1.1.1,239.2.2.2")
}

func nth(i int) model.Groups {
	return model.Groups(netip.AddrFrom4([4]byte{239, 1, byte(i >> 8), byte(i)}).String())
}

// A receiver changes its group every second. Each join is stored at once, also if the port has no room to spare.
func TestAJoinDoesNotWaitBehindLeaves(t *testing.T) {
	for _, others := range []int{0, model.MaxGroups - 1} {
		var kept []model.Membership
		for i := range others {
			kept = append(kept, nth(1000+i).List()...)
		}
		r := newMember(t, model.NewGroups(kept))
		r.writes = 0
		const changes = 120
		for i := 1; i <= changes; i++ {
			r.report(group.Leave, nth(i-1))
			r.run(300 * time.Millisecond)
			r.report(group.Join, nth(i))
			r.run(50 * time.Millisecond)
			if !slices.Contains(r.wanted[entryKey(1)].List(), nth(i).List()[0]) {
				t.Fatalf("with %d other groups, join %d waits", others, i)
			}
			r.run(650 * time.Millisecond)
		}
		if r.writes != changes || len(r.Findings()) > 0 {
			t.Errorf("%d changes caused %d writes and the findings %v", changes, r.writes, r.Findings())
		}
		r.want(10*time.Second, "1="+string(model.NewGroups(append(kept, nth(changes).List()...))))
	}
}

func TestOnePortHasFewGroupsAndCausesFewWrites(t *testing.T) {
	r := newMember(t, "239.0.0.0")
	r.writes, r.queries = 0, 0
	for i := range 1200 { // 1200 steps of 50 ms are one minute
		r.report(group.Join, nth(i))
		r.report(group.Leave, nth(i))
		r.run(50 * time.Millisecond)
		if g := r.wanted[entryKey(1)]; len(r.ports[r.port.ID].joined) > model.MaxGroups || !strings.Contains(string(g), "239.0.0.0") {
			t.Fatalf("the port has too many groups or has lost its first one: %v", g)
		}
	}
	if r.writes > writeBurst+60 || r.queries > 2*61 {
		t.Errorf("%d writes and %d queries exceed the rate limits", r.writes, r.queries)
	}
	r.want(10*time.Second, "1=239.0.0.0")
	for i := range model.MaxGroups {
		r.report(group.Join, nth(i))
	}
	r.run(time.Second)
	if f := r.Findings(); len(f) != 1 || !strings.Contains(f[0].Cause, "refused the group 239.1.0.31 in Network red") {
		t.Errorf("the findings are %v, want one about the refused group", f)
	}
	r.run(group.MembershipInterval)
	if len(r.Findings()) > 0 {
		t.Errorf("the findings did not expire: %v", r.Findings())
	}
}

func TestWithManifestsAnUnlistedJoinIsAFinding(t *testing.T) {
	r := newRig(t)
	r.config.StoreGroups = nil
	r.endpoint.Groups = "239.1.1.1"
	r.answers = "239.1.1.1,ff05::fb"
	r.setEndpoint()
	r.setEntry(1, "n1", 7, r.endpoint.Groups)
	r.run(time.Second)
	if f := r.Findings(); len(f) != 1 || !strings.Contains(f[0].Cause, "joined ff05::fb, but") || !strings.Contains(f[0].Remedy, "spec.groups") {
		t.Errorf("the findings are %v, want one about the unlisted group", f)
	}
	var rows []string
	for _, m := range r.Members() {
		rows = append(rows, m.Group+" "+m.Endpoint+" "+m.State)
	}
	if !slices.Equal(rows, []string{"239.1.1.1 default/a member", "ff05::fb default/a waiting"}) {
		t.Errorf("wrong rows in the list of groups: %q", rows)
	}
	r.endpoint.Groups = r.answers
	r.setEndpoint()
	r.run(time.Second)
	if len(r.Findings()) > 0 {
		t.Errorf("findings remain after the remedy: %v", r.Findings())
	}
}

func TestPortInheritsNoGroupsOfAnotherNamespacesVM(t *testing.T) {
	r := newRig(t)
	r.endpoint.InstanceID = "vm"
	r.setEndpoint()
	other := &model.Binding{Static: true, Node: "n2", InstanceID: "vm", Groups: "239.1.1.1"}
	other.Endpoint.EndpointKey = model.EndpointKey{Namespace: "bank", Name: "a"}
	r.change(model.Delta{FDB: map[model.Key]*model.Binding{entryKey(1): other}})
	r.want(time.Second, "")
	r.setEntry(1, "n1", 7, "")
	r.want(time.Second, "1=")
}

func TestRecreatedEndpointStartsWithoutGroups(t *testing.T) {
	r := newMember(t, "239.1.1.1")
	r.answers = ""
	r.endpoint.Segment = 8
	r.setEndpoint()
	r.setEntry(1, "n1", 8, "")
	r.want(time.Second, "1=")
}

func TestGroupsAreNotStoredInAnotherNetworksEntry(t *testing.T) {
	r := newRig(t)
	r.endpoint.MAC = packet.MAC{}
	r.setEndpoint()
	r.change(model.Delta{
		Networks: map[string]*model.Network{"blue": {Name: "blue", ID: 2}},
		FDB: map[model.Key]*model.Binding{
			model.MACKey("blue", entryKey(1).MAC): {Node: "n1", Endpoint: r.endpoint.EndpointRef, Segment: 7},
		},
	})
	r.want(time.Second, "")
}
