// SPDX-License-Identifier: Apache-2.0

package mirror

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"testing"
	"time"
)

const (
	macA = "02:00:00:00:00:0a"
	macB = "02:00:00:00:00:0b"
)

// fake simulates the database table MAC_Binding. It executes the operations that a Mirror plans.
type fake struct {
	rows   map[string]Row // keyed by UUID
	next   int
	refuse map[string]bool // the keys "PORT IP" for which the database refuses writes
}

func (f *fake) run(m *Mirror, at time.Time, ops []Op) {
	for _, op := range ops {
		switch k := op.Port + " " + op.IP.String(); {
		case f.refuse[k]:
			m.Done(at, op, Result{Err: errors.New("constraint violation")})
		case op.Kind == Insert:
			f.next++
			id := fmt.Sprint("u", f.next)
			f.rows[id] = Row{id, op.Port, op.IP.String(), op.MAC, op.Datapath, op.Timestamp}
			m.Done(at, op, Result{UUID: id})
		default:
			r, ok := f.rows[op.UUID]
			if !ok || (op.Kind == Refresh && r.Timestamp != op.Previous) {
				m.Done(at, op, Result{})
				if op.Kind == Refresh {
					f.check(m, Key{op.Port, op.IP})
				}
				continue
			}
			if op.Kind == Delete {
				delete(f.rows, op.UUID)
				m.Done(at, op, Result{Count: 1})
				continue
			}
			r.Timestamp = op.Timestamp
			if op.Kind == Change {
				r.MAC = op.MAC
				r.Datapath = op.Datapath
			}
			f.rows[op.UUID] = r
			m.Done(at, op, Result{Count: 1})
		}
	}
}

// check reads the rows with the given keys into the cache of the Mirror m.
func (f *fake) check(m *Mirror, keys ...Key) {
	var rows []Row
	for _, k := range keys {
		if r, ok := f.get(k.Port, k.IP.String()); ok {
			rows = append(rows, r)
		}
	}
	m.Check(keys, rows)
}

func (f *fake) get(port, ip string) (Row, bool) {
	for _, r := range f.rows {
		if r.Port == port && r.IP == ip {
			return r, true
		}
	}
	return Row{}, false
}

var t0 = time.UnixMilli(1_700_000_000_000)

func newFake() *fake { return &fake{rows: map[string]Row{}, refuse: map[string]bool{}} }

func one(followers ...string) []Group { return []Group{{Source: "src", Followers: followers}} }

func input(at time.Time, groups []Group, rows ...Row) Input {
	return Input{Now: at, Groups: groups, Sources: rows, Datapath: func(p string) string { return "dp-" + p }, Skip: func(string, netip.Addr, string) bool { return false }}
}

func src(ip, mac string, at time.Time) Row {
	return Row{"s-" + ip, "src", ip, mac, "dp-src", at.UnixMilli()}
}

// settle plans and executes operations until the plan is empty, and returns the number of operations of each kind.
func settle(t *testing.T, m *Mirror, f *fake, in Input) map[Kind]int {
	t.Helper()
	kinds := map[Kind]int{}
	for range 5 {
		ops := m.Plan(in)
		if len(ops) == 0 {
			return kinds
		}
		for _, op := range ops {
			kinds[op.Kind]++
		}
		f.run(m, in.Now, ops)
	}
	t.Fatal("the plan is still not empty after 5 rounds")
	return nil
}

func want(t *testing.T, got map[Kind]int, w map[Kind]int) {
	t.Helper()
	for k := Insert; k <= Delete; k++ {
		if got[k] != w[k] {
			t.Fatalf("%v: %d ops, want %d (all: %v)", k, got[k], w[k], got)
		}
	}
}

func fresh(ports ...string) (*Mirror, *fake) {
	m := New(150 * time.Second)
	m.Load(ports, nil)
	return m, newFake()
}

func TestMirrorAddReachesEveryFollower(t *testing.T) {
	m, f := fresh("f1", "f2", "f3")
	in := input(t0, one("f1", "f2", "f3"), src("10.0.0.1", macA, t0), src("fd00::1", macB, t0))
	want(t, settle(t, m, f, in), map[Kind]int{Insert: 6})
	for _, p := range []string{"f1", "f2", "f3"} {
		if r, ok := f.get(p, "fd00::1"); !ok || r.MAC != macB || r.Datapath != "dp-"+p || r.Timestamp != t0.UnixMilli() {
			t.Errorf("%s: wrong or missing copy: %+v", p, r)
		}
	}
	if tt := m.Totals(); tt.Desired != 6 {
		t.Errorf("got the totals %+v, want 6 desired rows", tt)
	}
}

func TestMirrorReplayOfSameMACIsIdempotent(t *testing.T) {
	m, f := fresh("f1")
	in := input(t0, one("f1"), src("10.0.0.1", macA, t0))
	settle(t, m, f, in)
	want(t, settle(t, m, f, in), nil)
	// The source router's row is deleted and learned again, so only its UUID differs.
	again := src("10.0.0.1", "02:00:00:00:00:0A", t0.Add(time.Second))
	again.UUID = "other"
	want(t, settle(t, m, f, input(t0.Add(time.Second), one("f1"), again)), nil)
}

func TestMirrorMACChangeIsImmediate(t *testing.T) {
	m, f := fresh("f1", "f2")
	settle(t, m, f, input(t0, one("f1", "f2"), src("10.0.0.1", macA, t0)))
	at := t0.Add(time.Second) // this is much earlier than the next allowed refresh
	want(t, settle(t, m, f, input(at, one("f1", "f2"), src("10.0.0.1", macB, at))), map[Kind]int{Change: 2})
	if r, _ := f.get("f2", "10.0.0.1"); r.MAC != macB || r.Timestamp != at.UnixMilli() {
		t.Errorf("the copy is %+v, want the new MAC and timestamp", r)
	}
}

func TestFollowerKeepsARowOnlyWhileAnAnnouncementCanReachIt(t *testing.T) {
	ip := netip.MustParseAddr("10.0.0.1")
	staticAt := func(port string) func(*Input) {
		return func(in *Input) {
			in.Static = func(p string) map[netip.Addr]bool { return map[netip.Addr]bool{ip: p == port} }
		}
	}
	for name, c := range map[string]struct {
		change  func(*Input)
		deletes int
	}{
		"the source has no rows":         {func(*Input) {}, 1},
		"the source has other rows":      {func(in *Input) { in.Sources = []Row{src("fd00::1", macA, t0)} }, 1},
		"the source has the row":         {func(in *Input) { in.Sources = []Row{src("10.0.0.1", macA, t0)} }, 0},
		"the address is not copied":      {func(in *Input) { in.Skip = func(string, netip.Addr, string) bool { return true } }, 0},
		"static binding at the source":   {staticAt("src"), 0},
		"static binding at the follower": {staticAt("f1"), 0},
		"the source router was deleted":  {func(in *Input) { in.Datapath = func(p string) string { return map[string]string{"f1": "dp-f1"}[p] } }, 0},
	} {
		m, f := fresh()
		f.rows["u"] = Row{"u", "f1", "10.0.0.1", macA, "dp-f1", t0.UnixMilli()}
		m.Load([]string{"f1"}, []Row{f.rows["u"]})
		in := input(t0, one("f1"))
		in.Ours = func(string) bool { return false }
		c.change(&in)
		if got := settle(t, m, f, in); got[Delete] != c.deletes {
			t.Errorf("%s: %v, want %d deletions", name, got, c.deletes)
		}
	}
}

func TestManyDeletionsDoNotDelayANewBinding(t *testing.T) {
	m, f := fresh("f1")
	var rows []Row
	for ip := netip.MustParseAddr("10.0.0.1"); len(rows) <= maxRoutine; ip = ip.Next() {
		rows = append(rows, src(ip.String(), macA, t0))
	}
	settle(t, m, f, input(t0, one("f1"), rows...))
	in := input(t0, one("f1"), src("fd00::1", macA, t0))
	ops := m.Plan(in)
	if len(ops) != maxRoutine+1 || ops[maxRoutine].Kind != Insert || !m.Totals().Next.Equal(t0) {
		t.Fatalf("got %d writes and the next run at %v, want maxRoutine deletions, one insert and an immediate run", len(ops), m.Totals().Next)
	}
	f.run(m, t0, ops)
	want(t, settle(t, m, f, in), map[Kind]int{Delete: 1})
}

func TestMirrorAddOverExistingRowUpdates(t *testing.T) {
	m := New(150 * time.Second)
	f := newFake()
	f.rows["u"] = Row{"u", "f1", "10.0.0.1", macA, "dp-f1", 5}
	m.Load([]string{"f1"}, []Row{f.rows["u"]})
	want(t, settle(t, m, f, input(t0, one("f1"), src("10.0.0.1", macB, t0))), map[Kind]int{Change: 1})
	if r := f.rows["u"]; r.MAC != macB {
		t.Errorf("the row is %+v, want the source's MAC", r)
	}
}

func TestMirrorUpdateThatHitsNoRowInserts(t *testing.T) {
	m, f := fresh("f1")
	settle(t, m, f, input(t0, one("f1"), src("10.0.0.1", macA, t0)))
	clear(f.rows) // the rows expire, and the Mirror does not notice
	want(t, settle(t, m, f, input(t0, one("f1"), src("10.0.0.1", macB, t0))), map[Kind]int{Change: 1, Insert: 1})
	if r, ok := f.get("f1", "10.0.0.1"); !ok || r.MAC != macB {
		t.Errorf("the row is %+v, want the source's new MAC", r)
	}
}

// An original MAC binding expires and is learned again. One router's copy has expired too, but the Mirror was not
// notified. The Mirror must check the copies and insert the missing copy.
func TestMirrorReAddUpsertsFollowersThatExpiredAlone(t *testing.T) {
	m, f := fresh("f1", "f2")
	in := input(t0, one("f1", "f2"), src("10.0.0.1", macA, t0))
	if got := m.Appeared(in); len(got) != 0 {
		t.Fatal("the first call of Appeared must return nothing, got", got)
	}
	settle(t, m, f, in)
	if got := m.Appeared(in); len(got) != 0 {
		t.Fatal("Appeared must return nothing for unchanged rows, got", got)
	}
	m.Appeared(input(t0, one("f1", "f2")))
	for id, r := range f.rows {
		if r.Port == "f2" {
			delete(f.rows, id)
		}
	}
	again := src("10.0.0.1", macA, t0.Add(300*time.Second))
	again.UUID = "learned again"
	in = input(t0.Add(300*time.Second), one("f1", "f2"), again)
	got := m.Appeared(in)
	if len(got) != 1 {
		t.Fatal(got)
	}
	var left []Row
	for _, r := range f.rows {
		left = append(left, r)
	}
	if !m.Check([]Key{{"f1", got[0]}, {"f2", got[0]}}, left) {
		t.Error("Check reported no change although a row is gone")
	}
	want(t, settle(t, m, f, in), map[Kind]int{Insert: 1, Refresh: 1})
	if got := m.Appeared(in); len(got) != 0 {
		t.Fatal(got)
	}
}

// OVN learns a multicast MAC address from an ARP reply like any other MAC address, so picot must copy that binding too.
func TestMulticastMACIsCopied(t *testing.T) {
	m, f := fresh("f1")
	want(t, settle(t, m, f, input(t0, one("f1"), src("10.0.0.1", "03:bf:0a:00:00:01", t0))), map[Kind]int{Insert: 1})
}

func TestMirrorSkips(t *testing.T) {
	m, f := fresh("f1")
	in := input(t0, one("f1"),
		src("172.18.0.2", macA, t0),      // this node's address
		src("172.18.0.3", macA, t0),      // another node's address
		src("169.254.0.4", macA, t0),     // a masquerade address
		src("fd00::5", macA, t0),         // IPv6 is disabled
		src("nonsense", macA, t0),        // invalid IP address
		src("10.0.0.300", macA, t0),      // invalid IP address
		src("::ffff:10.0.0.1", macA, t0), // an IPv4-mapped IPv6 address
		src("fe80::1%eth0", macA, t0),    // an address with a zone
		src("224.0.0.1", macA, t0),       // a multicast address
		src("10.0.0.1", "nonsense", t0),  // invalid MAC address
		src("10.0.0.3", "00:00:00:00:00:00", t0),
		Row{"x", "foreign", "10.0.0.4", macA, "d", 1},
		src("10.0.0.5", macA, t0))
	skip := map[string]bool{"172.18.0.2": true, "172.18.0.3": true, "169.254.0.4": true, "fd00::5": true}
	in.Skip = func(source string, ip netip.Addr, mac string) bool {
		return source == "src" && mac == macA && skip[ip.String()]
	}
	want(t, settle(t, m, f, in), map[Kind]int{Insert: 1})
	if _, ok := f.get("f1", "10.0.0.5"); !ok {
		t.Error("the one good row is missing")
	}
	if n := m.GroupTotals(in)["src"].Bindings; n != 1 {
		t.Errorf("got %d bindings, want 1", n)
	}
}

// picot writes exactly one row for each router and address: either a static binding or a copied binding.
func TestMirrorStaticRowTakesThePlaceOfTheMirroredOne(t *testing.T) {
	m, f := fresh("f1", "f2")
	in := input(t0, one("f1", "f2"), src("10.0.0.1", macA, t0), src("10.0.0.2", macA, t0))
	fixed := map[string]map[netip.Addr]bool{}
	in.Static = func(port string) map[netip.Addr]bool { return fixed[port] }
	in.Ours = func(uuid string) bool { return uuid != "learned" }
	want(t, settle(t, m, f, in), map[Kind]int{Insert: 4})
	fixed["f1"] = map[netip.Addr]bool{netip.MustParseAddr("10.0.0.1"): true}
	want(t, settle(t, m, f, in), map[Kind]int{Delete: 1})
	if _, ok := f.get("f1", "10.0.0.1"); ok || len(f.rows) != 3 || m.Totals().Desired != 3 || m.GroupTotals(in)["src"].Lacking != 0 {
		t.Errorf("want no copy beside the static row, got the rows and totals %v %+v %+v", f.rows, m.Totals(), m.GroupTotals(in))
	}
	delete(fixed, "f1")
	want(t, settle(t, m, f, in), map[Kind]int{Insert: 1})

	// picot keeps a row that the router learned itself. picot updates the row's MAC, as a flooded ARP reply would have
	// done.
	f.rows["learned"] = Row{"learned", "f3", "10.0.0.1", macB, "dp-f3", 5}
	m.Load([]string{"f3"}, []Row{f.rows["learned"]})
	fixed["f3"] = map[netip.Addr]bool{netip.MustParseAddr("10.0.0.1"): true, netip.MustParseAddr("10.0.0.2"): true}
	in.Groups = one("f1", "f2", "f3")
	want(t, settle(t, m, f, in), map[Kind]int{Change: 1})
	if got := f.rows["learned"].MAC; got != macA {
		t.Errorf("the learned row has %q, want %s", got, macA)
	}
}

func TestMirrorIPv6TextIsNormalised(t *testing.T) {
	m := New(150 * time.Second)
	f := newFake()
	f.rows["u"] = Row{"u", "f1", "FD00:0:0:0::1", macA, "dp-f1", t0.UnixMilli()}
	m.Load([]string{"f1", "f2"}, []Row{f.rows["u"]})
	want(t, settle(t, m, f, input(t0, one("f1", "f2"), src("fd00:0::0:1", macA, t0))), map[Kind]int{Insert: 1})
	if _, ok := f.get("f2", "fd00::1"); !ok {
		t.Error("the copy does not have the canonical form of the IPv6 address")
	}
}

func TestMirrorTwoSpellingsOfOneAddressAreOneBinding(t *testing.T) {
	m, f := fresh("f1")
	in := input(t0, one("f1"), src("fd00:0::1", macA, t0.Add(-time.Minute)), src("fd00::1", macB, t0))
	want(t, settle(t, m, f, in), map[Kind]int{Insert: 1})
	if r, _ := f.get("f1", "fd00::1"); r.MAC != macB {
		t.Error("the copy does not have the MAC of the newer row")
	}
	want(t, settle(t, m, f, in), nil)
}

func TestCopyHasTheTimestampOfItsSource(t *testing.T) {
	m, f := fresh("f1")
	for _, c := range []struct {
		what        string
		now, source time.Duration
		mac, path   string
	}{
		{"insert", 200 * time.Second, 0, macA, "dp"},
		{"refresh", 290 * time.Second, 250 * time.Second, macA, "dp"},
		{"new MAC address", 320 * time.Second, 260 * time.Second, macB, "dp"},
		{"new datapath", 400 * time.Second, 260 * time.Second, macB, "new"},
		{"new MAC address after the clock was set back", 0, 0, macA, "new"},
	} {
		source := src("10.0.0.1", c.mac, t0.Add(c.source))
		in := input(t0.Add(c.now), one("f1"), source)
		in.Datapath = func(string) string { return c.path }
		settle(t, m, f, in)
		if r, _ := f.get("f1", "10.0.0.1"); r.MAC != c.mac || r.Timestamp != source.Timestamp {
			t.Errorf("%s: the copy is %+v, the source %+v", c.what, r, source)
		}
	}
}

func TestMirrorNewFollowerGetsAllRows(t *testing.T) {
	m, f := fresh("f1")
	rows := []Row{src("10.0.0.1", macA, t0), src("10.0.0.2", macA, t0), src("fd00::1", macA, t0)}
	settle(t, m, f, input(t0, one("f1"), rows...))
	in := input(t0, one("f1", "f2"), rows...)
	if ops := m.Plan(in); len(ops) != 0 {
		t.Fatal("the Mirror planned writes for a port whose rows it has not read")
	}
	if m.Known("f2") {
		t.Fatal("f2 counts as known although its rows were never loaded")
	}
	m.Load([]string{"f2"}, nil)
	want(t, settle(t, m, f, in), map[Kind]int{Insert: 3})
}

func TestMirrorFollowerWithoutPortBindingWaits(t *testing.T) {
	m, f := fresh("f1", "f2")
	in := input(t0, one("f1", "f2"), src("10.0.0.1", macA, t0))
	dp := map[string]string{"f1": "d1"}
	in.Datapath = func(p string) string { return dp[p] }
	want(t, settle(t, m, f, in), map[Kind]int{Insert: 1})
	if n := m.GroupTotals(in)["src"].Lacking; n != 1 {
		t.Errorf("%d copies are missing, want 1", n)
	}
	dp["f2"] = "d2"
	want(t, settle(t, m, f, in), map[Kind]int{Insert: 1})
}

func TestMirrorRecreatedRouterIsRefilled(t *testing.T) {
	m, f := fresh("f1")
	in := input(t0, one("f1"), src("10.0.0.1", macA, t0), src("10.0.0.2", macA, t0))
	settle(t, m, f, in)
	clear(f.rows) // northd deletes a datapath's rows together with the datapath
	in.Datapath = func(string) string { return "new" }
	want(t, settle(t, m, f, in), map[Kind]int{Change: 2, Insert: 2})
	if r, _ := f.get("f1", "10.0.0.2"); r.Datapath != "new" {
		t.Errorf("the row is %+v, want the new datapath", r)
	}
	// If the old rows still exist when the datapath changes, the Mirror moves them to the new datapath.
	in.Datapath = func(string) string { return "newer" }
	want(t, settle(t, m, f, in), map[Kind]int{Change: 2})
	if len(f.rows) != 2 {
		t.Errorf("got %d rows, want 2", len(f.rows))
	}
}

func TestMirrorCooldown(t *testing.T) {
	m, f := fresh("f1")
	at := func(s int) time.Time { return t0.Add(time.Duration(s) * time.Second) }
	settle(t, m, f, input(t0, one("f1"), src("10.0.0.1", macA, t0)))
	want(t, settle(t, m, f, input(at(149), one("f1"), src("10.0.0.1", macA, at(140)))), nil)
	want(t, settle(t, m, f, input(at(150), one("f1"), src("10.0.0.1", macA, at(140)))), map[Kind]int{Refresh: 1})
	want(t, settle(t, m, f, input(at(289), one("f1"), src("10.0.0.1", macA, at(288)))), nil)
	// A new MAC is copied at once, even during the cooldown (the minimum time between two refreshes of a copy).
	want(t, settle(t, m, f, input(at(289), one("f1"), src("10.0.0.1", macB, at(289)))), map[Kind]int{Change: 1})
	// While the source router's timestamp stays the same, the copy is not refreshed and may expire.
	want(t, settle(t, m, f, input(at(900), one("f1"), src("10.0.0.1", macB, at(289)))), nil)
}

// If OVN refreshes the original binding regularly and picot checks all copies every 10 s, no copy ever becomes old
// enough to expire.
func TestMirrorCooldownNeverReachesExpiry(t *testing.T) {
	const (
		threshold = 300
		sweep     = 10
		cooldown  = 150
	)
	for _, every := range []int{1, 7, 60, 149, 151, 225} {
		m, f := fresh("f1")
		refreshes := 0
		for s := 0; s < 7200; s += sweep {
			last := s - s%every
			now := t0.Add(time.Duration(s) * time.Second)
			refreshes += settle(t, m, f, input(now, one("f1"), src("10.0.0.1", macA, t0.Add(time.Duration(last)*time.Second))))[Refresh]
			if r, _ := f.get("f1", "10.0.0.1"); now.UnixMilli()-r.Timestamp >= threshold*1000 {
				t.Fatalf("source every %d s: the row is %d ms old at %d s", every, now.UnixMilli()-r.Timestamp, s)
			}
		}
		// The timestamp that picot copies may already be old, so one refresh may advance the copy's timestamp only a
		// little. Two refreshes always advance the copy's timestamp by at least the cooldown.
		if refreshes > 2*7200/(cooldown-sweep) {
			t.Errorf("source every %d s: %d refreshes in two hours", every, refreshes)
		}
	}
}

func TestMirrorRefusedRowBacksOffAndOthersGo(t *testing.T) {
	m, f := fresh("f1", "f2", "f3")
	f.refuse["f2 10.0.0.1"] = true
	in := input(t0, one("f1", "f2", "f3"), src("10.0.0.1", macA, t0))
	want(t, settle(t, m, f, in), map[Kind]int{Insert: 3})
	if len(f.rows) != 2 {
		t.Fatal("one refused row kept the other followers from getting theirs")
	}
	tries := []int{}
	for s := 1; s <= 300; s++ {
		in.Now = t0.Add(time.Duration(s) * time.Second)
		if ops := m.Plan(in); len(ops) > 0 {
			tries = append(tries, s)
			f.run(m, in.Now, ops)
		}
	}
	if len(tries) < 5 || len(tries) > 10 || tries[1]-tries[0] >= tries[4]-tries[3] {
		t.Fatalf("retried at the seconds %v, want 5 to 10 retries with growing intervals", tries)
	}
	f.refuse = nil
	in.Now = t0.Add(400 * time.Second)
	want(t, settle(t, m, f, in), map[Kind]int{Insert: 1})
	if m.Totals().Retrying != 0 {
		t.Error("the row still counts as retrying after it was written")
	}
}

func TestMirrorRefusedInsertFindsTheRowAfterReading(t *testing.T) {
	m, f := fresh("f1")
	f.refuse["f1 10.0.0.1"] = true
	in := input(t0, one("f1"), src("10.0.0.1", macA, t0))
	settle(t, m, f, in)
	// Meanwhile the router has learned the address itself.
	f.refuse = nil
	f.rows["own"] = Row{"own", "f1", "10.0.0.1", macB, "dp-f1", 7}
	m.Load([]string{"f1"}, []Row{f.rows["own"]})
	want(t, settle(t, m, f, in), map[Kind]int{Change: 1})
}

func TestMirrorGroupsNeverMix(t *testing.T) {
	m, f := fresh("f1", "g1")
	groups := []Group{{Source: "src", Followers: []string{"f1"}}, {Source: "up", Followers: []string{"g1"}}}
	in := input(t0, groups, src("10.0.0.1", macA, t0), Row{"x", "up", "10.0.0.1", macB, "dp-up", t0.UnixMilli()}, Row{"y", "up", "10.0.0.2", macB, "dp-up", t0.UnixMilli()})
	want(t, settle(t, m, f, in), map[Kind]int{Insert: 3})
	a, _ := f.get("f1", "10.0.0.1")
	b, _ := f.get("g1", "10.0.0.1")
	if _, leaked := f.get("f1", "10.0.0.2"); a.MAC != macA || b.MAC != macB || leaked {
		t.Errorf("each follower must have only the rows of its own source: got %+v and %+v, row of the other group: %v", a, b, leaked)
	}
}

func TestMirrorRedesignation(t *testing.T) {
	m, f := fresh("u2", "u3")
	f.rows["x"] = Row{"x", "u1", "10.0.0.1", macA, "dp-u1", 1}
	settle(t, m, f, input(t0, []Group{{Source: "u1", Followers: []string{"u2", "u3"}}}, Row{"x", "u1", "10.0.0.1", macA, "d", 1}))
	// The router of u3 becomes the source, whose bindings picot copies to the other routers. u3 keeps its copied row.
	// The old source, u1, now gets copies.
	m.Retain(map[string]bool{"u1": true, "u2": true})
	m.Load([]string{"u1"}, []Row{{"x", "u1", "10.0.0.1", macA, "dp-u1", 1}})
	r, _ := f.get("u3", "10.0.0.1")
	in := input(t0.Add(time.Second), []Group{{Source: "u3", Followers: []string{"u1", "u2"}}}, r, Row{"z", "u3", "10.0.0.9", macB, "dp-u3", t0.UnixMilli()})
	got := settle(t, m, f, in)
	if got[Insert] != 2 {
		t.Errorf("got the operations %v, want 2 inserts of the new source's row", got)
	}
	if m.Known("u3") {
		t.Error("the new source still counts as a follower")
	}
}

func TestMirrorOpsOfOneBindingStandTogether(t *testing.T) {
	var ports []string
	for i := range 500 {
		ports = append(ports, fmt.Sprintf("f%03d", i))
	}
	m, f := fresh(ports...)
	rows := []Row{src("10.0.0.1", macA, t0), src("10.0.0.2", macA, t0)}
	settle(t, m, f, input(t0, one(ports...), rows...))
	rows[1].MAC = macB
	ops := m.Plan(input(t0, one(ports...), rows...))
	if len(ops) != 500 {
		t.Fatal(len(ops))
	}
	for _, op := range ops {
		if op.Kind != Change || op.UUID == "" {
			t.Fatalf("%+v: an update must be by UUID", op)
		}
	}
}

// Whatever the original MAC bindings contain, the Mirror writes only valid rows, and finally has nothing left to write.
func FuzzRows(f *testing.F) {
	f.Add("10.0.0.1", macA, "fd00::1", macB, t0.UnixMilli())
	f.Add("fd00:0::1", macA, "FD00::1", "02:00:00:00:00:0B", int64(-1))
	f.Fuzz(func(t *testing.T, ip1, mac1, ip2, mac2 string, stamp int64) {
		m, db := New(time.Minute), newFake()
		m.Load([]string{"f"}, nil)
		settle(t, m, db, input(t0, one("f"), src(ip1, mac1, time.UnixMilli(stamp)), src(ip2, mac2, t0)))
		seen := map[netip.Addr]bool{}
		for _, r := range db.rows {
			ip, err := netip.ParseAddr(r.IP)
			if mac, _ := net.ParseMAC(r.MAC); err != nil || ip.Zone() != "" || len(mac) != 6 || seen[ip] {
				t.Errorf("the Mirror wrote an invalid or duplicate row: %+v", db.rows)
			}
			seen[ip] = true
		}
	})
}

func TestCheckAndTotalsFollowTheRow(t *testing.T) {
	key := Key{"f", netip.MustParseAddr("10.0.0.1")}
	was := Row{"u1", "f", "10.0.0.1", macA, "dp-f", 1}
	in := input(t0, one("f"), src("10.0.0.1", macA, t0))
	for _, c := range []struct {
		change  func(*Row)
		changed bool
		uuid    string
		lacking int
	}{
		{func(r *Row) { r.Timestamp++ }, false, "u1", 0},
		{func(r *Row) { r.UUID = "u2" }, true, "u2", 0},
		{func(r *Row) { r.Datapath = "other" }, true, "u1", 0},
		{func(r *Row) { r.MAC = macB }, true, "u1", 1},
		{func(r *Row) { r.IP = "none" }, true, "", 1},
		{func(r *Row) { r.Port = "unknown" }, true, "", 1},
	} {
		m, is := New(time.Minute), was
		m.Load([]string{"f"}, []Row{was})
		c.change(&is)
		changed := m.Check([]Key{key}, []Row{is})
		uuid := m.UUID(key)
		if totals := m.GroupTotals(in)["src"]; changed != c.changed || uuid != c.uuid || (uuid != "") != (len(m.rows["f"]) == 1) || totals != (GroupTotals{Bindings: 1, Lacking: c.lacking}) {
			t.Errorf("%+v: changed %t, row %q, %+v", is, changed, uuid, totals)
		}
	}
	if got := fmt.Sprint(New(0).Wanted(in)); got != "[{[f] [10.0.0.1]}]" {
		t.Error(got)
	}
}

// The Mirror waits before it retries a row that the database refused. If the Mirror has forgotten the row's router port
// in the meantime, the Mirror retries the row at once.
func TestForgottenPortStartsAnew(t *testing.T) {
	for name, forget := range map[string]func(*Mirror){"reset": (*Mirror).Reset, "gone": func(m *Mirror) { m.Retain(nil) }, "kept": func(m *Mirror) { m.Retain(map[string]bool{"f": true}) }} {
		m := New(time.Minute)
		db := newFake()
		in := input(t0, one("f"), src("10.0.0.1", macA, t0))
		db.refuse["f 10.0.0.1"] = true
		m.Load([]string{"f"}, nil)
		m.Appeared(input(t0, nil))
		db.run(m, t0, m.Plan(in))
		forget(m)
		known := m.Known("f")
		m.Load([]string{"f"}, nil)
		if ops, fresh := m.Plan(in), m.Appeared(in); known != (name == "kept") || known != (len(ops) == 0) || (len(fresh) == 0) != (name == "reset") {
			t.Errorf("%s: known %t, %v, %v", name, known, ops, fresh)
		}
	}
}
