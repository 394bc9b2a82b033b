// SPDX-License-Identifier: Apache-2.0

package source

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// These are the numbers of the MACs of a VM, of a host behind it, and of a pod. At first all three are on node a.
const (
	vmMAC = iota + 1
	nestedMAC
	podMAC
)

// moveRig is the Source of node n1. The test plays its watches and the other nodes.
type moveRig struct {
	*Source
	t        *testing.T
	revision int
	desired  map[model.Key]*model.Binding // the FDB of the agent's tables
}

func inMoveRig(t *testing.T, test func(*moveRig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &moveRig{t: t, desired: map[model.Key]*model.Binding{}}
		r.Source = New(Options{Node: "n1", Notices: true})
		r.gates.Hosted["red"] = true
		r.watch(network("red", 1, 1, "10.0.0.0/24"))
		r.watch(vmAt("a", 0))
		r.watch(learnedAt("a"))
		r.watch(fdb("red", podMAC, "a", true, "pod"))
		go r.followMoves(t.Context())
		test(r)
	})
}

func segmentOn(node string) uint32 { return uint32(node[0]) }

func entryAt(mac int, node string, static bool) *v1alpha1.FDBEntry {
	o := fdb("red", mac, node, static, "vm-on-"+node)
	o.Status.Segment = v1alpha1.Segment(segmentOn(node))
	o.Status.Labels = new("app=vm")
	return o
}

func learnedAt(node string) *v1alpha1.FDBEntry { return entryAt(nestedMAC, node, false) }

// vmAt returns the VM's FDBEntry after a number of moves.
func vmAt(node string, moves int32) *v1alpha1.FDBEntry {
	o := entryAt(vmMAC, node, true)
	o.Status.InstanceID = "run"
	o.Status.Moves = moves
	return o
}

// noticeOf returns the notice that a node sends before it writes the entry o.
func noticeOf(o *v1alpha1.FDBEntry) model.Move {
	r := fdbRecord(o)
	return model.Move{Key: r.key, Node: r.value.Node, Segment: r.value.Segment, Entry: r.value.Identity(), Count: r.value.Moves}
}

// watch passes a new version of an object to the Source.
func (r *moveRig) watch(o any) {
	if entry, ok := o.(*v1alpha1.FDBEntry); ok {
		r.revision++
		entry.ResourceVersion = fmt.Sprint(r.revision)
	}
	r.update(nil, func(p *projection) []Object {
		put(p, o, false)
		return nil
	})
}

func (r *moveRig) watchDeletion(o any) {
	r.update(nil, func(p *projection) []Object {
		put(p, o, true)
		return nil
	})
}

// repeat receives a notice again and again for a time, as from a node that still has the VM.
func (r *moveRig) repeat(v model.Move, d time.Duration) {
	for range d / time.Second {
		r.ReceiveMove(v)
		time.Sleep(time.Second)
	}
}

func (r *moveRig) entry(mac int) model.Binding {
	d, _ := r.Take()
	maps.Copy(r.desired, d.FDB)
	if b := r.desired[model.MACKey("red", macOf(mac))]; b != nil {
		return *b
	}
	return model.Binding{}
}

// want checks the nodes to which the tables send the frames of the VM and of its nested host. The pod never moves.
func (r *moveRig) want(when, vm, nested string) {
	r.t.Helper()
	got := []string{r.entry(vmMAC).Node, r.entry(nestedMAC).Node, r.entry(podMAC).Node}
	if want := []string{vm, nested, "a"}; !slices.Equal(got, want) {
		r.t.Errorf("%s, the VM, its nested host and the pod are on %q, want %q", when, got, want)
	}
}

func (r *moveRig) wantNoOverride(when string) {
	r.t.Helper()
	for _, mac := range []int{vmMAC, nestedMAC, podMAC} {
		if b := r.entry(mac); b.Notice {
			r.t.Errorf("%s, MAC %d still rests on a notice: %+v", when, mac, b)
		}
	}
}

// arrive creates the VM's endpoint on n1, and reports that the guest has arrived there.
func (r *moveRig) arrive() *v1alpha1.NetworkEndpoint {
	o := endpoint("vm-on-n1", "red", vmMAC)
	o.Spec.InstanceID = "run"
	o.Status.Segment = v1alpha1.Segment(segmentOn("n1"))
	r.watch(o)
	e, _ := r.Endpoint(model.EndpointKey{Namespace: o.Namespace, Name: o.Name})
	r.StartMove(&e, 1)
	return o
}

// orders returns all orders of the events in which the watch events keep their own order.
func orders(notices []model.Move, stored []*v1alpha1.FDBEntry) (all [][]any) {
	if len(notices)+len(stored) == 0 {
		return [][]any{nil}
	}
	for i, first := range notices {
		for _, rest := range orders(slices.Delete(slices.Clone(notices), i, i+1), stored) {
			all = append(all, append([]any{first}, rest...))
		}
	}
	if len(stored) > 0 {
		for _, rest := range orders(notices, stored[1:]) {
			all = append(all, append([]any{stored[0]}, rest...))
		}
	}
	return all
}

func TestLatestMoveWinsInAnyOrderOfNoticesAndWatchEvents(t *testing.T) {
	for _, last := range []string{"c", "a"} {
		first, second := vmAt("b", 1), vmAt(last, 2)
		notices := []model.Move{noticeOf(first), noticeOf(first), noticeOf(second)}
		for _, stored := range [][]*v1alpha1.FDBEntry{{}, {first}, {second}, {first, second}} {
			for _, events := range orders(notices, stored) {
				inMoveRig(t, func(r *moveRig) {
					var latest int32
					for i, event := range events {
						switch event := event.(type) {
						case model.Move:
							r.ReceiveMove(event)
							latest = max(latest, event.Count)
						case *v1alpha1.FDBEntry:
							r.watch(event)
							latest = max(latest, event.Status.Moves)
						}
						if got, want := r.entry(vmMAC).Node, []string{"a", "b", last}[latest]; got != want {
							r.t.Fatalf("after %+v the VM is on %s, want %s", events[:i+1], got, want)
						}
					}
					r.watch(second)
					r.watch(learnedAt(last))
					r.ReceiveMove(noticeOf(first))
					r.ReceiveMove(noticeOf(second))
					r.want("at the end", last, last)
					r.wantNoOverride("at the end")
				})
			}
		}
	}
}

// The VM has moved on to c, which is cut off. The node b stores its own move late, and takes over the learned MAC.
func TestLearnedMACFollowsTheLatestMoveAlthoughAnEarlierOneIsStored(t *testing.T) {
	for _, stored := range [][]*v1alpha1.FDBEntry{{vmAt("b", 1), learnedAt("b")}, {learnedAt("b"), vmAt("b", 1)}} {
		inMoveRig(t, func(r *moveRig) {
			r.ReceiveMove(noticeOf(vmAt("b", 1)))
			r.ReceiveMove(noticeOf(vmAt("c", 2)))
			r.watch(stored[0])
			r.watch(stored[1])
			r.want("after the writes of b", "c", "c")
		})
	}
}

func TestNoticeMovesAVMAndItsLearnedMACsButNotItsLabels(t *testing.T) {
	inMoveRig(t, func(r *moveRig) {
		before := r.entry(vmMAC)
		r.ReceiveMove(noticeOf(vmAt("b", 1)))
		r.want("after the notice", "b", "b")
		for _, mac := range []int{vmMAC, nestedMAC} {
			got := r.entry(mac)
			if !got.Notice || got.Segment != segmentOn("b") || got.Profile != before.Profile || got.Endpoint.Namespace != "default" {
				r.t.Errorf("MAC %d has the entry %+v, want a notice of the segment on b with the namespace and the labels of %+v", mac, got, before)
			}
		}
		if stored, _, _ := r.Stored(model.MACKey("red", macOf(vmMAC))); stored.Node != "a" {
			r.t.Errorf("the notice has changed the cache: %+v", stored)
		}

		relabelled := vmAt("a", 0)
		relabelled.Status.Labels = new("app=other")
		r.watch(relabelled)
		if got := r.entry(vmMAC); got.Node != "b" || got.Profile == before.Profile {
			r.t.Errorf("after a change of its labels, the VM has the entry %+v, want the new labels on b", got)
		}

		r.watch(vmAt("b", 1))
		r.want("before the learned MAC is stored", "b", "b")
		r.watch(learnedAt("d"))
		r.want("after the nested host has left the VM", "b", "d")
		r.wantNoOverride("at the end")
	})
}

// A next hop reads and forges the traffic of its routes, so a VM must not become one by migrating.
func TestNoticeDoesNotChangeWhetherAVMMayBeANextHop(t *testing.T) {
	for name, x := range map[string]struct {
		roles []v1alpha1.Role
		want  bool
	}{
		"a VM without a role": {want: false},
		"a router":            {roles: []v1alpha1.Role{v1alpha1.RoleRouter}, want: true},
	} {
		t.Run(name, func(t *testing.T) {
			inMoveRig(t, func(r *moveRig) {
				stored := vmAt("a", 0)
				stored.Status.Roles = x.roles
				r.watch(stored)
				r.ReceiveMove(noticeOf(vmAt("b", 1)))
				r.want("after the notice", "b", "b")
				var red model.Network
				entry := r.entry(vmMAC)
				if got := red.AcceptsNextHop(&model.Binding{Static: true}, &entry); got != x.want {
					r.t.Errorf("the VM may be a next hop: %t, want %t", got, x.want)
				}
			})
		})
	}
}

func TestDoubtfulNoticeIsIgnored(t *testing.T) {
	for name, change := range map[string]func(*moveRig, *model.Move){
		"the MAC of a pod":          func(_ *moveRig, v *model.Move) { forgeFor(v, fdb("red", podMAC, "a", true, "pod")) },
		"a learned MAC":             func(_ *moveRig, v *model.Move) { forgeFor(v, learnedAt("a")) },
		"an unknown MAC":            func(_ *moveRig, v *model.Move) { v.Key.MAC = macOf(9) },
		"another run of the VM":     func(_ *moveRig, v *model.Move) { v.Entry++ },
		"the stored count":          func(_ *moveRig, v *model.Move) { v.Count = 0 },
		"a negative count":          func(_ *moveRig, v *model.Move) { v.Count = -1 },
		"a count far ahead":         func(_ *moveRig, v *model.Move) { v.Count = maxMovesAhead + 1 },
		"this node as the sender":   func(_ *moveRig, v *model.Move) { v.Node = "n1" },
		"a network that isn't here": func(r *moveRig, _ *model.Move) { delete(r.gates.Hosted, "red") },
		"an open transport":         func(r *moveRig, _ *model.Move) { r.opts.Notices = false },
		"an entry without an endpoint": func(r *moveRig, _ *model.Move) {
			byHand := vmAt("a", 0)
			byHand.Status.Endpoint = nil
			r.watch(byHand)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inMoveRig(t, func(r *moveRig) {
				v := noticeOf(vmAt("b", 1))
				change(r, &v)
				r.ReceiveMove(v)
				r.want("after the notice", "a", "a")
				r.wantNoOverride("after the notice")
			})
		})
	}
}

func TestOnlyAnEndpointOfTheSameVMCausesANotice(t *testing.T) {
	for name, x := range map[string]struct {
		namespace, instanceID string
		mac, want             int
	}{
		"the VM's endpoint":         {"default", "run", vmMAC, 1},
		"a pod with the VM's MAC":   {"default", "", vmMAC, 0},
		"another VM with that MAC":  {"default", "other", vmMAC, 0},
		"a VM of another namespace": {"other", "run", vmMAC, 0},
		"a VM with a pod's MAC":     {"default", "run", podMAC, 0},
	} {
		t.Run(name, func(t *testing.T) {
			inMoveRig(t, func(r *moveRig) {
				o := endpoint("vm-on-n1", "red", x.mac)
				o.Namespace = x.namespace
				o.Spec.InstanceID = x.instanceID
				r.watch(o)
				e, _ := r.Endpoint(endpointKey(o))
				_, started := r.StartMove(&e, 1)
				if n := len(r.OwnMoves()); n != x.want || started != (x.want > 0) {
					r.t.Errorf("the node has %d moves to announce, want %d; started: %t", n, x.want, started)
				}
			})
		})
	}
}

func forgeFor(v *model.Move, o *v1alpha1.FDBEntry) {
	r := fdbRecord(o)
	v.Key = r.key
	v.Entry = r.value.Identity()
}

func TestStoredEntryWinsIfItIsLaterOrItsOrderIsUnknown(t *testing.T) {
	recreated := vmAt("c", 0)
	recreated.UID = types.UID("recreated")
	restarted := vmAt("c", 0)
	restarted.Status.InstanceID = "next run"
	for name, stored := range map[string]*v1alpha1.FDBEntry{
		"a later move":                  vmAt("c", 2),
		"another move of the same rank": vmAt("c", 1),
		"a move that was not counted":   vmAt("c", 0),
		"a recreated entry":             recreated,
		"a restarted VM":                restarted,
	} {
		t.Run(name, func(t *testing.T) {
			inMoveRig(t, func(r *moveRig) {
				v := noticeOf(vmAt("b", 1))
				r.ReceiveMove(v)
				r.watch(stored)
				r.want("at once", "c", "a")
				r.repeat(v, time.Minute)
				r.want("after more notices", "c", "a")
			})
		})
	}
}

// The source's node deletes its bindings when the VM's old pod ends, which the target cannot prevent while it is cut off.
func TestMoveOutlivesTheSourcesBindingsButNotItsNotices(t *testing.T) {
	inMoveRig(t, func(r *moveRig) {
		v := noticeOf(vmAt("b", 1))
		r.ReceiveMove(v)
		r.watchDeletion(vmAt("a", 0))
		r.watchDeletion(learnedAt("a"))
		r.repeat(v, time.Minute)
		r.watch(network("red", 1, 1, "10.0.0.0/23"))
		r.want("while the notices last", "b", "b")
		time.Sleep(NoticeLifetime)
		r.want("after the last notice", "", "")
	})
}

func TestUnconfirmedMoveIsReportedAndExpires(t *testing.T) {
	inMoveRig(t, func(r *moveRig) {
		wantFindings := func(when string, want int) {
			if got := r.WatchFindings(true).WithCode(finding.APIUnreachable); len(got) != want {
				r.t.Errorf("%s, the findings are %q, want %d", when, got.Strings(), want)
			}
		}
		v := noticeOf(vmAt("b", 1))
		r.repeat(v, reportMoveAfter-time.Second)
		wantFindings("at first", 0)
		r.repeat(v, 2*time.Second)
		wantFindings("later", 1)
		time.Sleep(NoticeLifetime)
		r.want("after the last notice", "a", "a")
		wantFindings("after the last notice", 0)

		r.repeat(v, reportMoveAfter-time.Second)
		v = noticeOf(vmAt("b", 2))
		r.repeat(v, 2*time.Second)
		wantFindings("after a further move", 1)
		r.watch(vmAt("b", 2))
		wantFindings("while the learned MAC is not stored", 1)
		r.watch(learnedAt("b"))
		r.repeat(v, time.Minute)
		wantFindings("after the watch has shown all", 0)
	})
}

func TestTargetAnnouncesAMoveUntilItIsOver(t *testing.T) {
	for name, end := range map[string]func(*moveRig, *v1alpha1.NetworkEndpoint){
		"five minutes pass":       func(*moveRig, *v1alpha1.NetworkEndpoint) { time.Sleep(ownMoveLifetime - time.Minute) },
		"the port closes":         func(r *moveRig, e *v1alpha1.NetworkEndpoint) { r.EndMove(endpointKey(e)) },
		"the endpoint is deleted": func(r *moveRig, e *v1alpha1.NetworkEndpoint) { r.watchDeletion(e) },
		"a later move is stored":  func(r *moveRig, _ *v1alpha1.NetworkEndpoint) { r.watch(vmAt("c", 2)) },
		"a later notice arrives":  func(r *moveRig, _ *v1alpha1.NetworkEndpoint) { r.ReceiveMove(noticeOf(vmAt("c", 2))) },
		"the attachment is deleted": func(r *moveRig, e *v1alpha1.NetworkEndpoint) {
			r.Keep(e, "uid-red")
			r.Release(endpointKey(e))
		},
	} {
		for _, stored := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, stored=%t", name, stored), func(t *testing.T) {
				inMoveRig(t, func(r *moveRig) {
					e := r.arrive()
					r.want("after the arrival", "n1", "n1")
					if !r.entry(vmMAC).Notice {
						r.t.Error("after the arrival, the VM's entry does not rest on a notice")
					}
					if stored {
						r.watch(vmAt("n1", 1))
					}
					time.Sleep(time.Minute + time.Millisecond)
					if own := r.OwnMoves(); len(own) != 1 || own[0].Stored != stored {
						r.t.Errorf("after a minute, the node announces %+v", own)
					}
					if got := r.entry(vmMAC).Notice; got == stored {
						r.t.Errorf("after a minute, the VM's entry rests on a notice: %t", got)
					}
					end(r, e)
					if own := r.OwnMoves(); len(own) > 0 {
						r.t.Errorf("after the end, the node announces %+v", own)
					}
					time.Sleep(time.Minute)
					r.wantNoOverride("after the end")
				})
			})
		}
	}
}

func endpointKey(e *v1alpha1.NetworkEndpoint) model.EndpointKey {
	return model.EndpointKey{Namespace: e.Namespace, Name: e.Name}
}
