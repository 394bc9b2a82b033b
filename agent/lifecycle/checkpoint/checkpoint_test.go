// SPDX-License-Identifier: Apache-2.0

package checkpoint

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
)

func testCheckpoint(dir string) *File {
	return New(dir, "node1")
}

// manyEntries returns the bindings of many hosts on another node. Each host has an IPv4 and an IPv6 address.
func manyEntries(from, to int) model.Delta {
	d := model.Delta{FDB: map[model.Key]*model.Binding{}, Neighbors: map[model.Key]*model.Binding{}}
	for i := from; i < to; i++ {
		k := model.MACKey("red", packet.MACFromUint64(0x020000000000+uint64(i)))
		d.FDB[k] = &model.Binding{Node: "node2", Static: i%2 == 0, Segment: uint32(i)}
		v4 := [4]byte{10, 0, byte(i >> 8), byte(i)}
		for _, ip := range []netip.Addr{netip.AddrFrom4(v4), netip.AddrFrom16([16]byte{0: 0xfd, 12: v4[0], 14: v4[2], 15: v4[3]})} {
			nb := model.AddrKey("red", ip)
			d.Neighbors[nb] = &model.Binding{Node: "node2", MAC: k.MAC}
		}
	}
	return d
}

// change applies the delta d to the state s, and writes the change to the checkpoint.
func (c *File) change(t *testing.T, s *model.State, d model.Delta) {
	t.Helper()
	c.Note(d, s)
	s.Apply(d)
	c.next = time.Time{}
	c.Sync(time.Now(), *s)
	if c.writing != nil {
		c.finishWrite(<-c.writing)
	}
}

func mustLoad(t *testing.T, dir string) model.State {
	t.Helper()
	s, ok, err := testCheckpoint(dir).Load()
	if err != nil || !ok {
		t.Fatalf("no checkpoint: %v, %v", ok, err)
	}
	return s
}

// Load returns the last written state, including deletions, whether the file was rewritten or appended to.
func TestCheckpointFollows(t *testing.T) {
	dir := t.TempDir()
	c, s := testCheckpoint(dir), model.NewState()
	if _, ok, err := c.Load(); ok || err != nil {
		t.Fatalf("Load in an empty directory returned %v, %v; want no checkpoint and no error", ok, err)
	}
	steps := []model.Delta{manyEntries(0, 1100), manyEntries(10, 20), model.Diff(model.NewState(), someState()), manyEntries(1090, 1110)}
	gone := manyEntries(100, 200)
	for k := range gone.FDB {
		gone.FDB[k] = nil
	}
	for k := range gone.Neighbors {
		gone.Neighbors[k] = nil
	}
	steps = append(steps, gone, model.Delta{Networks: map[string]*model.Network{"red": nil}, Nodes: map[string]*model.Node{"node2": nil},
		Endpoints: map[model.EndpointKey]*model.Endpoint{someEndpoint: nil}})
	var whole os.FileInfo
	for i, d := range steps {
		c.change(t, &s, d)
		if got := mustLoad(t, dir); !reflect.DeepEqual(got, s) {
			t.Fatalf("after step %d: %d entries, %d neighbors, networks %v; want %d, %d, %v", i,
				len(got.FDB), len(got.Neighbors), got.Networks, len(s.FDB), len(s.Neighbors), s.Networks)
		}
		now, statErr := os.Stat(c.path)
		if statErr != nil {
			t.Fatal(statErr)
		}
		if i > 0 && !os.SameFile(whole, now) {
			t.Errorf("step %d, of %d values, wrote the whole state again", i, d.Len())
		}
		whole = now
	}
	// After many appended changes the file is rewritten, so that it does not grow forever.
	for i := range 3 {
		c.change(t, &s, manyEntries(i, i+500))
	}
	if now, statErr := os.Stat(c.path); statErr != nil || os.SameFile(whole, now) {
		t.Errorf("the file was not rewritten after 4,500 appended values (stat: %v)", statErr)
	}
	if got := mustLoad(t, dir); !reflect.DeepEqual(got, s) {
		t.Error("the rewritten checkpoint differs from the state")
	}
	c.Note(manyEntries(7000, 7001), &s)
	s.Apply(manyEntries(7000, 7001))
	if err := c.Flush(s); err != nil {
		t.Fatal(err)
	}
	if got := mustLoad(t, dir); !reflect.DeepEqual(got, s) {
		t.Error("after closing, the checkpoint lacks the last change")
	}
	if left, _ := filepath.Glob(filepath.Join(dir, ".checkpoint-*")); len(left) > 0 {
		t.Errorf("temporary files are left: %v", left)
	}
}

func TestCheckpointOfAnotherNodeIsNotTaken(t *testing.T) {
	dir := t.TempDir()
	c, s := testCheckpoint(dir), model.NewState()
	c.change(t, &s, manyEntries(0, 3))
	c.close()
	mustLoad(t, dir)
	other := New(dir, "node2")
	if got, ok, err := other.Load(); ok || err != nil || len(got.FDB) != 0 {
		t.Errorf("node2 loaded node1's checkpoint: %d entries, %t, %v", len(got.FDB), ok, err)
	}
}

// A process may die while it appends a change. Load then ignores the incomplete change, and returns the state as it was
// before that change.
func TestCheckpointCutOff(t *testing.T) {
	dir := t.TempDir()
	c, s := testCheckpoint(dir), model.NewState()
	c.change(t, &s, manyEntries(0, 10))
	before, err := os.ReadFile(c.path)
	if err != nil {
		t.Fatal(err)
	}
	want := mustLoad(t, dir)
	c.change(t, &s, manyEntries(10, 11))
	all, err := os.ReadFile(c.path)
	if err != nil || len(all) <= len(before) {
		t.Fatalf("the file had %d bytes and now has %d (%v), want it to grow", len(before), len(all), err)
	}
	for n := len(before); n < len(all); n++ {
		if err := os.WriteFile(c.path, all[:n], 0o600); err != nil {
			t.Fatal(err)
		}
		if got := mustLoad(t, dir); !reflect.DeepEqual(got, want) {
			t.Fatalf("with the file cut off at byte %d of %d, Load returned a wrong state with %d entries", n, len(all), len(got.FDB))
		}
	}
	// Load ignores a file that is not a checkpoint.
	for name, raw := range map[string]string{"nothing": "", "text": "no checkpoint"} {
		if err := os.WriteFile(c.path, []byte(raw), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, ok, _ := c.Load(); ok {
			t.Errorf("Load accepted a file that contains %s", name)
		}
	}
}

// After a failed write, the next write saves the whole state.
func TestCheckpointAfterAnError(t *testing.T) {
	dir := t.TempDir()
	c, s := testCheckpoint(dir), model.NewState()
	c.change(t, &s, manyEntries(0, 5))
	if err := c.file.Close(); err != nil { // closing the file makes the next write fail
		t.Fatal(err)
	}
	c.change(t, &s, manyEntries(5, 6))
	if got := len(mustLoad(t, dir).FDB); got != 5 {
		t.Fatalf("%d entries after a failed write, want the earlier 5", got)
	}
	c.change(t, &s, manyEntries(6, 7))
	if got := mustLoad(t, dir); !reflect.DeepEqual(got, s) {
		t.Errorf("%d entries, want 7", len(got.FDB))
	}
}

// If the checkpoint cannot be written, the agent reports one finding until the fault is repaired. The next write also
// removes the temporary file of a process that died while writing.
func TestCheckpointThatCannotBeWritten(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "run")
	c, s := New(dir, "node1"), someState()
	for i := range 5 {
		c.change(t, &s, manyEntries(i, i+1))
	}
	if n := len(c.Findings()); n != 1 {
		t.Errorf("got %d findings, want one: %q", n, c.Findings())
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	half := filepath.Join(dir, strings.Replace(TempPattern, "*", "123", 1))
	if err := os.WriteFile(half, []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	c.change(t, &s, manyEntries(5, 6))
	c.close()
	if n := len(c.Findings()); n != 0 {
		t.Errorf("after the repair got %d findings, want none: %q", n, c.Findings())
	}
	if _, err := os.Stat(half); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the half-written checkpoint was not removed (stat: %v)", err)
	}
	if got := mustLoad(t, dir); len(got.FDB) != len(s.FDB) {
		t.Errorf("%d entries, want %d", len(got.FDB), len(s.FDB))
	}

	c = New(filepath.Join(dir, "none"), "node1")
	c.Note(manyEntries(0, 1), &s)
	now := time.Now()
	c.Sync(now, s)
	err := <-c.writing
	c.writing <- err
	if next := c.Sync(now, s); next.Sub(now) != retryInterval {
		t.Errorf("the next attempt comes after %v, want the retry interval", next.Sub(now))
	}
}

// someState returns a state with objects of every kind.
func someState() model.State {
	s := model.NewState()
	s.Networks["red"] = model.Network{Name: "red", ID: 100, Prefixes: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}}
	s.Nodes["node2"] = model.Node{Name: "node2", Locator: netip.MustParsePrefix("2001:db8:0:2::/64")}
	s.Endpoints[someEndpoint] = model.Endpoint{EndpointKey: someEndpoint, Network: "red", Node: "node1", Interface: "v1"}
	s.Apply(manyEntries(1, 3))
	return s
}

var someEndpoint = model.EndpointKey{Namespace: "default", Name: "p1"}

func TestCheckpointKeepsPublicKeysAndIsPrivate(t *testing.T) {
	dir := t.TempDir()
	c, s := testCheckpoint(dir), model.NewState()
	defer c.close()
	node := &model.Node{Name: "node2", Receives: &model.Receives{PublicKey: model.PublicKey{7}}}
	c.change(t, &s, model.Delta{Nodes: map[string]*model.Node{node.Name: node}})
	if got := mustLoad(t, dir).Nodes[node.Name]; got.Key() != node.Key() {
		t.Errorf("the checkpoint lost the node's public key: %+v", got)
	}
	info, err := os.Stat(c.path)
	testkit.Must(t, err)
	if info.Mode().Perm() != 0o600 {
		t.Errorf("the checkpoint has mode %v, want 0600", info.Mode())
	}
}

// A policy is written to the checkpoint immediately, so that a crash just afterwards cannot lose the policy.
func TestPolicyIsWrittenAtOnce(t *testing.T) {
	dir := t.TempDir()
	c, s := testCheckpoint(dir), model.NewState()
	c.change(t, &s, manyEntries(0, 1))
	key := model.PolicyKey{Namespace: "shop", Name: "db"}
	rule := model.PolicyRule{Peers: []model.Peer{{}, {Block: netip.MustParsePrefix("::/0")}, {Pods: model.NamespaceNamed("x")}}}
	d := model.Delta{
		Policies:   map[model.PolicyKey]*model.Policy{key: {PolicyKey: key, Ingress: model.Direction{Isolates: true, Rules: []model.PolicyRule{{}, rule}}}},
		Namespaces: map[string]*model.Namespace{"shop": {Labels: map[string]string{"team": ""}}, "bare": {}},
	}
	c.Note(d, &s)
	s.Apply(d)
	c.Sync(time.Now(), s)
	if c.writing == nil {
		t.Fatal("the write of the policy was delayed")
	}
	c.finishWrite(<-c.writing)
	if lost := model.Diff(s, mustLoad(t, dir)); lost.Len() > 0 {
		t.Errorf("the checkpoint differs: %+v", lost)
	}
	testkit.Must(t, c.Flush(s))
}

// New labels of a remote pod are written immediately, so that a crash cannot bring back the old ones. Other changes
// of bindings are batched.
func TestLabelsOfARemotePodAreWrittenAtOnce(t *testing.T) {
	web := model.Binding{Node: "node2", Static: true, Profile: "web"}
	relabelled := web
	moved := web
	foreign := web
	relabelled.Profile = "app"
	moved.Node = "node3"
	foreign.Endpoint.Namespace = "other"
	known := model.MACKey("red", packet.MAC{2, 1})
	unknown := model.MACKey("red", packet.MAC{2, 2})
	for _, x := range []struct {
		name   string
		key    model.Key
		values []*model.Binding
		atOnce bool
	}{
		{"other labels", known, []*model.Binding{&relabelled}, true},
		{"another namespace", known, []*model.Binding{&foreign}, true},
		{"recreated with other labels", known, []*model.Binding{nil, &relabelled}, true},
		{"another node", known, []*model.Binding{&moved}, false},
		{"deleted", known, []*model.Binding{nil}, false},
		{"a new pod", unknown, []*model.Binding{&web}, false},
	} {
		c, s := testCheckpoint(t.TempDir()), model.NewState()
		c.change(t, &s, model.Delta{FDB: map[model.Key]*model.Binding{known: &web}})
		for _, b := range x.values {
			d := model.Delta{FDB: map[model.Key]*model.Binding{x.key: b}}
			c.Note(d, &s)
			s.Apply(d)
		}
		c.Sync(c.next.Add(-time.Second), s)
		if (c.writing != nil) != x.atOnce {
			t.Errorf("%s: written immediately: %t, want the opposite", x.name, !x.atOnce)
		}
		testkit.Must(t, c.Flush(s))
	}
}

// The checkpoint must stay small even if a tenant edits a large policy very often, because the run directory is in
// memory.
func TestEditsOfALargePolicyDoNotFillTheDisk(t *testing.T) {
	c, s := testCheckpoint(t.TempDir()), model.NewState()
	defer c.close()
	key := model.PolicyKey{Namespace: "shop", Name: "db"}
	large := &model.Policy{PolicyKey: key, Pods: model.NamespaceNamed(strings.Repeat("x", 1<<20))}
	for range 20 {
		c.change(t, &s, model.Delta{Policies: map[model.PolicyKey]*model.Policy{key: large}})
	}
	info, err := os.Stat(c.path)
	testkit.Must(t, err)
	if info.Size() > 10<<20 {
		t.Errorf("the checkpoint of a policy of 1 MiB has %d MiB", info.Size()>>20)
	}
}

// A rewrite costs as much as all objects, so it must become rarer as any kind of them grows.
func TestManyNewTenantsCauseNoRepeatedRewrites(t *testing.T) {
	const batches = 10
	c := testCheckpoint(t.TempDir())
	defer c.close()
	s := model.NewState()
	rewrites := 0
	for batch := range batches {
		d := model.Delta{Namespaces: map[string]*model.Namespace{}}
		for i := range minAppendLimit + 1 {
			d.Namespaces[fmt.Sprint("tenant-", batch, "-", i)] = &model.Namespace{}
		}
		c.change(t, &s, d)
		if c.appended == 0 {
			rewrites++
		}
	}
	if rewrites > 2 {
		t.Errorf("%d batches of new namespaces rewrote the file %d times", batches, rewrites)
	}
}
