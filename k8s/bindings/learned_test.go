// SPDX-License-Identifier: Apache-2.0

package bindings

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/source"
	"picot.dev/picot/k8s/writer"
)

// forBothKinds runs a test twice: with a learned FDBEntry and with a learned Neighbor. The binding is not stored yet.
func forBothKinds(t *testing.T, test func(*rig, model.Key, model.Binding)) {
	entry := model.Binding{Node: "n1", Endpoint: model.EndpointRef{EndpointKey: model.EndpointKey{Namespace: "default", Name: "vm"}, UID: "uid-vm"},
		LastObserved: 1e15, Moves: 6, Tags: 0x8064}
	neighbor := entry
	entry.Segment = 7
	entry.Profile = "app=db;sql=TCP/5432"
	neighbor.MAC = mac(1)
	neighbor.Router = model.RouterYes
	for k, b := range map[model.Key]model.Binding{model.MACKey("red", mac(1)): entry, model.IPKey("red", packet.IPFromAddr(netip.MustParseAddr("10.0.0.1"))): neighbor} {
		vm := pod("vm", 0)
		vm.Spec.MAC = ""
		inRig(t, []apisim.Object{vm}, func(r *rig) {
			r.want(2, "vm:Programmed")
			test(r, k, b)
		})
	}
}

// write submits a write of the binding b, and returns the result. The write succeeds only if the stored binding still
// has the version of b.
func (r *rig) write(op model.Op, k model.Key, b model.Binding) model.Result {
	r.t.Helper()
	r.learned.Write(model.Write{Seq: 1, Op: op, Key: k, New: b, From: b.Version})
	time.Sleep(time.Second)
	var results []model.Result
	r.locked(func() {
		results = r.results
		r.results = nil
	})
	if len(results) != 1 || r.pending() != 0 {
		r.t.Fatalf("%v: got the results %+v and %d pending writes, want one result and none pending", op, results, r.pending())
	}
	return results[0]
}

func TestLearnedBindingIsStoredAsWritten(t *testing.T) {
	forBothKinds(t, func(r *rig, k model.Key, b model.Binding) {
		stores := func(op model.Op, written model.Binding) {
			b.Version = r.write(op, k, written).Version
			got, binds, err := get(r.t.Context(), r.api, k)
			got.Created = 0 // the API server sets it
			if got != b || !binds {
				r.t.Fatalf("after %v: the stored binding is %+v (error %v), want %+v", op, got, err, b)
			}
		}
		stores(model.OpCreate, b)
		b.LastObserved++
		b.Tags++
		stores(model.OpRefresh, model.Binding{LastObserved: b.LastObserved, Tags: b.Tags, Version: b.Version})
		for i, router := range []model.Router{model.RouterUnknown, model.RouterNo} {
			b.Moves = int32(i)
			b.Endpoint.Name = "other"
			b.Node = fmt.Sprint("n", 2-i)
			if k.IsNeighbor() {
				b.MAC, b.Router = mac(2), router
			} else {
				b.Segment++
			}
			stores(model.OpMove, b)
		}
		r.want(4, map[bool]string{false: "vm:Programmed mac1~other", true: "vm:Programmed 10.0.0.1/mac2~other"}[k.IsNeighbor()])
		r.reported("took", 3)
		r.reported("set "+k.String()+" n1", 3)
		r.reported(fmt.Sprint("class ", writer.Refresh), 1)
		for range 2 {
			if x := r.write(model.OpDelete, k, b); x != (model.Result{}) {
				r.t.Errorf("the delete has the wrong result: %+v", x)
			}
		}
		r.want(2, "vm:Programmed")
		r.reported("gone", 1)
		r.reported("set "+k.String()+" n1", 3)
	})
}

// The result of a conflicting write contains the current binding. If the cache already shows the conflict, the agent
// sends no request. Otherwise the agent reads the binding from the API server.
func TestConflictTellsWhatThereIs(t *testing.T) {
	for _, c := range []struct {
		name     string
		op       model.Op
		status   string // another client's patch of the status; if empty, that client deletes the binding
		lag      time.Duration
		holder   string
		requests int
	}{
		{"taken", model.OpUpdate, `{"managingNode":"n2"}`, 0, "n2", 0},
		{"taken, seen during the write", model.OpUpdate, `{"managingNode":"n2"}`, time.Second + 500*time.Microsecond, "n2", 1},
		{"taken unseen", model.OpDelete, `{"managingNode":"n2"}`, time.Minute, "n2", 2},
		{"exists", model.OpCreate, `{"managingNode":"n2"}`, 0, "n2", 0},
		{"without an owner", model.OpUpdate, "null", 0, "", 0},
		{"without an owner, unseen", model.OpUpdate, "null", time.Minute, "", 2},
		{"deleted", model.OpUpdate, "", 0, "", 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			forBothKinds(t, func(r *rig, k model.Key, b model.Binding) {
				b.Version = r.write(model.OpCreate, k, b).Version
				r.link.Set(apisim.Faults{WatchLag: c.lag})
				if at, name := resource(source.BindingObject(k)); c.status == "" {
					testkit.Must(r.t, r.api.Delete(r.t.Context(), at, name, "", ""))
				} else {
					r.patch(at.Name, name, `{"status":`+c.status+`}`)
				}
				time.Sleep(time.Second)
				r.link.TakeCosts()
				x, requests := r.write(c.op, k, b), 0
				for _, cost := range r.link.TakeCosts() {
					requests += cost.Requests
				}
				wrongHolder := (x.Current == nil) != (c.holder == "") || (x.Current != nil && x.Current.Node != c.holder)
				if x.Outcome != model.Conflict || !x.Known || wrongHolder || requests != c.requests {
					r.t.Errorf("got the result %+v with the binding %+v after %d requests; want a conflict with the current binding", x, x.Current, requests)
				}
				if c.holder == "" && c.lag == 0 && r.write(model.OpCreate, k, b).Outcome != model.Stored {
					r.t.Error("the binding has no owner, but creating it failed")
				}
			})
		})
	}
}

func TestWriteFailsWithoutRoomOrServer(t *testing.T) {
	forBothKinds(t, func(r *rig, k model.Key, b model.Binding) {
		for _, r.full = range []bool{true, false} {
			r.link.Set(apisim.Faults{Cut: !r.full})
			if x := r.write(model.OpCreate, k, b); x.Outcome != model.Failed {
				r.t.Errorf("the write has the result %+v, want a failure", x)
			}
		}
		r.reported("took", 0)
	})
}

// The agent notices a restore of etcd that undoes a write, even if no watch has reported that write yet. The agent does
// not mistake a restart of the API server for a restore.
func TestRestoreOfAnUnseenWriteIsNoticed(t *testing.T) {
	for _, op := range []model.Op{model.OpCreate, model.OpUpdate, model.OpDelete} {
		for i, name := range []string{"restart", "restore", "restore of a write that was seen"} {
			restores, lag := min(i, 1), time.Duration(1-i/2)*time.Hour
			if lag == 0 && op != model.OpUpdate {
				continue // the agent cannot distinguish this case from a change by another client
			}
			t.Run(fmt.Sprint(op, " ", name), func(t *testing.T) {
				forBothKinds(t, func(r *rig, k model.Key, b model.Binding) {
					if op != model.OpCreate {
						b.Version = r.write(model.OpCreate, k, b).Version
						b.Moves++
					}
					restart := []func(){func() { r.Stop()() }, r.Backup()}[restores]
					r.link.Set(apisim.Faults{WatchLag: lag})
					r.write(op, k, b)
					r.link.Set(apisim.Faults{})
					restart()
					time.Sleep(time.Minute)
					r.reported("restored", restores)
				})
			})
		}
	}
}

// One endpoint causes so many writes that the node's rate limit delays them for seconds. The writes for another
// endpoint do not have to wait behind the delayed writes.
func TestWritesOfOneEndpointDelayNoOther(t *testing.T) {
	vm := pod("vm", 0)
	vm.Spec.MAC = ""
	inRig(t, []apisim.Object{vm}, func(r *rig) {
		write := func(endpoint string, mac packet.MAC) {
			r.learned.Write(model.Write{Seq: 1, Op: model.OpCreate, Key: model.MACKey("red", mac),
				New: model.Binding{Node: "n1", Endpoint: model.EndpointRef{EndpointKey: model.EndpointKey{Namespace: "default", Name: endpoint}, UID: endpoint}}})
		}
		for i := range writer.DefaultBurst + 5*writer.DefaultRate {
			write("hostile", packet.MAC{2, 0, 0, 1, byte(i >> 8), byte(i)})
		}
		write("vm", mac(1))
		time.Sleep(time.Second)
		if _, _, err := get(r.t.Context(), r.api, model.MACKey("red", mac(1))); err != nil {
			r.t.Errorf("the other endpoint's binding is not stored after a second: %v", err)
		}
		time.Sleep(time.Minute)
		if r.pending() != 0 || len(r.learned.caused) != 0 {
			r.t.Errorf("%d writes are pending, and the counts per endpoint are %v; want none", r.pending(), r.learned.caused)
		}
	})
}

// The code that learns addresses has its own backoff, so the writer must not add a delay after a failed write.
func TestWriterAddsNoBackoffToLearnedWrites(t *testing.T) {
	forBothKinds(t, func(r *rig, k model.Key, b model.Binding) {
		r.link.Set(apisim.Faults{Cut: true})
		const tries = 10
		for seq := range uint64(tries) {
			r.learned.Write(model.Write{Seq: seq + 1, Op: model.OpCreate, Key: k, New: b})
			// This pause is shorter than the writer's shortest backoff.
			time.Sleep(40 * time.Millisecond)
		}
		r.locked(func() {
			if len(r.results) != tries {
				r.t.Errorf("%d of %d writes were tried", len(r.results), tries)
			}
		})
		r.link.Set(apisim.Faults{})
	})
}

// pending returns the number of writes whose result has not been reported yet.
func (r *rig) pending() int {
	r.learned.mu.Lock()
	defer r.learned.mu.Unlock()
	return len(r.learned.pending)
}

// After a restore of etcd, the result of a conflicting write contains the binding's restored resource version. If the
// result had the higher version from before the restore, address learning would ignore later watch events as outdated.
func TestConflictAfterARestoreHasTheRestoredVersion(t *testing.T) {
	forBothKinds(t, func(r *rig, k model.Key, b model.Binding) {
		want := r.write(model.OpCreate, k, b).Version
		restore := r.Backup()
		b.Version = want
		b.LastObserved += time.Minute.Microseconds()
		r.write(model.OpRefresh, k, b)
		time.Sleep(time.Second)
		restore()
		for noticed := false; !noticed; time.Sleep(time.Millisecond) {
			r.locked(func() { noticed = slices.Contains(r.reports, "restored") })
		}
		if x := r.write(model.OpCreate, k, b); x.Outcome != model.Conflict || x.Current == nil || x.Current.Version != want {
			r.t.Errorf("got the result %+v with the binding %+v, want a conflict with %+v", x, x.Current, want)
		}
	})
}

func TestSuccessorInTheCacheShowsADeletion(t *testing.T) {
	for uid, want := range map[string]bool{"deleted": false, "successor": true} {
		if got := shows(model.Version{UID: uid}, true, writer.Result{UID: "deleted", Gone: true}); got != want {
			t.Errorf("the cache has the %s object, and shows the deletion: %t", uid, got)
		}
	}
}

func TestEndOfAnEarlierWriteKeepsTheLaterOne(t *testing.T) {
	l := NewLearned(LearnedOptions{Queue: writer.New[source.Object](writer.Options{}), Feedback: func(model.Feedback) {}})
	k := model.MACKey("red", mac(1))
	l.Write(model.Write{Op: model.OpCreate, Key: k, Seq: 1})
	earlier := l.pending[k]
	l.Write(model.Write{Op: model.OpCreate, Key: k, Seq: 2})
	l.finish(earlier, model.Result{Outcome: model.Failed})
	if l.pending[k].Seq != 2 {
		t.Error("the later write was forgotten")
	}
}
