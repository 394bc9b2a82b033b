// SPDX-License-Identifier: Apache-2.0

package source

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/watch"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/client"
)

// The API server searches all bindings of the cluster for each list. So while maxLists lists run, a network that joins
// waits for one of them to end. After shareAfter, all networks that still wait share one list.
const maxLists, shareAfter = 8, 500 * time.Millisecond

// networkWatch follows the FDBEntries or the Neighbors of all hosted networks with one watch.
//
// A network that joins is listed alone, while the watch keeps serving the others. Then the watch is reopened with a
// wider selector, from the oldest revision that one of its networks needs. The API server repeats some events of the
// other networks, which are skipped. A network that leaves needs no list. Test: TestJoinReadsOnlyItsNetwork.
//
// After a start or a "410 Gone", all networks share one list, because each list makes the API server search all
// bindings.
//
// Only the goroutine of run uses a networkWatch, except for the method want.
type networkWatch struct {
	source     *Source
	table      *table
	nextWanted chan map[string]bool // holds the newest set of hosted networks until run takes it

	wanted   map[string]bool // nil until the first set has arrived
	networks map[string]*hostedNetwork
	lists    chan listResult
	opened   chan *stream
	group    sync.WaitGroup
	health   client.WatchHealth

	// The following fields begin again in each epoch.
	sink        *sink[*record]
	running     int              // the number of running lists
	share       <-chan time.Time // fires when the networks that wait for a list must share one; nil if none has waited
	current     *stream          // the open watch, or nil
	opening     bool             // true while a request for the next watch is on its way
	due         <-chan time.Time // fires when the next watch may be opened; nil if none is planned
	newest      uint64           // the highest revision that the API server has shown
	interrupted bool             // true if the API server may have restarted since it showed that revision
	failures    int              // the attempts to watch that have failed in a row
}

// hostedNetwork is the state of one network in a networkWatch.
type hostedNetwork struct {
	state listState
	// at is a revision up to which the cache has all changes of the network. The open watch may have passed it.
	at uint64
}

type listState uint8

const (
	needsOwnList listState = iota
	needsSharedList
	listing
	listed
)

// listResult reports that the cache has the bindings of some networks as of a revision.
type listResult struct {
	networks []string
	revision uint64
}

func newNetworkWatch(s *Source, t *table) *networkWatch {
	return &networkWatch{source: s, table: t, nextWanted: make(chan map[string]bool, 1), networks: map[string]*hostedNetwork{},
		lists: make(chan listResult), opened: make(chan *stream)}
}

// want sets the hosted networks. Only one goroutine may call it.
func (w *networkWatch) want(networks map[string]bool) {
	select {
	case <-w.nextWanted:
	default:
	}
	w.nextWanted <- networks
}

// run follows the wanted networks until ctx ends. After each restore of etcd it lists all of them again.
func (w *networkWatch) run(ctx context.Context) {
	defer w.source.forget(w.view())
	for {
		e := w.source.currentEpoch()
		in, end := e.within(ctx)
		w.reset(e)
		w.follow(in)
		end()
		w.group.Wait()
		w.closeStream()
		if !sleepJitter(ctx) {
			return
		}
	}
}

func (w *networkWatch) reset(e *epoch) {
	for _, n := range w.networks {
		*n = hostedNetwork{state: needsSharedList}
	}
	w.sink = &sink[*record]{connection: w.connection(e, w.view().selector), set: w.set}
	w.running = 0
	w.share = nil
	w.opening = false
	w.due = nil
	w.newest = 0
	w.interrupted = false
}

// follow handles new sets of networks, lists and events until ctx ends.
func (w *networkWatch) follow(ctx context.Context) {
	for changed := true; ; {
		if changed {
			w.dropUnwanted()
			w.startLists(ctx)
			w.planStream()
		}
		changed = true
		var events <-chan watch.Event
		if w.current != nil {
			events = w.current.watch.ResultChan()
		}
		select {
		case <-ctx.Done():
			return
		case wanted := <-w.nextWanted:
			w.add(wanted)
		case list := <-w.lists:
			w.noteList(list)
		case <-w.share:
			w.shareList()
		case <-w.due:
			w.open(ctx)
		case next := <-w.opened:
			w.switchTo(next)
		case event := <-events:
			changed = w.handle(event)
		}
	}
}

// add records a new set of wanted networks. The first set shares one list, because a starting agent waits for all of
// them.
func (w *networkWatch) add(wanted map[string]bool) {
	state := needsOwnList
	if w.wanted == nil {
		state = needsSharedList
	}
	w.wanted = wanted
	for name := range wanted {
		if w.networks[name] == nil {
			w.networks[name] = &hostedNetwork{state: state}
		}
	}
}

// dropUnwanted removes the networks that have left, with their bindings. It waits for a running list, which would
// add them again.
func (w *networkWatch) dropUnwanted() {
	for name, n := range w.networks {
		if !w.wanted[name] && n.state != listing {
			delete(w.networks, name)
			w.source.leave(w.table, name)
		}
	}
	if len(w.networks) == 0 {
		w.source.forget(w.view())
	}
}

func (w *networkWatch) startLists(ctx context.Context) {
	var together []string
	for name, n := range w.networks {
		switch {
		case n.state == needsSharedList:
			together = append(together, name)
		case n.state == needsOwnList && w.running < maxLists:
			w.list(ctx, []string{name})
		case n.state == needsOwnList && w.share == nil:
			w.share = time.After(shareAfter)
		}
	}
	if len(together) > 0 {
		w.list(ctx, together)
	}
}

// shareList makes the networks that wait for a list of their own share one.
func (w *networkWatch) shareList() {
	w.share = nil
	for _, n := range w.networks {
		if n.state == needsOwnList {
			n.state = needsSharedList
		}
	}
}

// list reads the bindings of some networks into the cache, in the background. It retries until ctx ends.
func (w *networkWatch) list(ctx context.Context, networks []string) {
	s, t := w.source, w.table
	scope := map[string]bool{}
	for _, name := range networks {
		w.networks[name].state = listing
		scope[name] = true
	}
	w.running++
	result := listResult{networks: networks}
	reading, done := context.WithCancel(ctx)
	to := &sink[*record]{
		connection: w.connection(w.sink.e, selectorOf(networks)), decode: t.decode, convert: t.convert, synced: done,
		first: !s.hasListed(t, networks),
		set:   func(*projection, *record, bool) []Object { return nil },
		replace: func(p *projection, list []*record, rv string) ([]Object, bool) {
			if t.regressed(list, p.version(rv)) {
				return nil, false
			}
			result.revision = model.Revision(rv)
			list = slices.DeleteFunc(list, func(r *record) bool { return !scope[r.network()] })
			return t.replaceIn(scope, list, byNetwork, p.version(rv)), true
		},
	}
	w.group.Go(func() {
		defer done()
		reflectOnce(reading, s, &record{}, to)
		s.forget(to.view)
		if ctx.Err() != nil {
			return
		}
		select {
		case w.lists <- result:
		case <-ctx.Done():
		}
	})
}

func (w *networkWatch) noteList(list listResult) {
	w.running--
	for _, name := range list.networks {
		// The open watch may have missed changes since the list. A new hostedNetwork makes it skip this network.
		w.networks[name] = &hostedNetwork{state: listed, at: list.revision}
	}
	w.newest = max(w.newest, list.revision)
	if w.current == nil && len(list.networks) == len(w.networks) {
		w.interrupted = false
	}
	w.sink.noteList()
	w.source.setListed(w.table, list.networks)
}

// set applies an event of the watch to the cache.
func (w *networkWatch) set(_ *projection, r *record, gone bool) []Object {
	if w.networks[r.network()] == nil {
		return nil
	}
	keys, _ := w.table.apply(r, byNetwork, gone)
	return keys
}

// connection returns the state of new requests, which notices if the API server has returned to an older revision.
func (w *networkWatch) connection(e *epoch, sel selector) *connection {
	return &connection{source: w.source, e: e, view: view{w.table.resource, sel}, list: w.table.newList, seen: w.newest}
}

// view returns the key of the watch's errors, which stays the same when the set of networks changes.
func (w *networkWatch) view() view {
	return view{w.table.resource, selector{label: wellknown.NetworkLabel}}
}

// selectorOf returns the selector of the bindings of some networks.
func selectorOf(networks []string) selector {
	return selector{label: wellknown.NetworkLabel + " in (" + strings.Join(slices.Sorted(slices.Values(networks)), ",") + ")"}
}

func resourceVersion(revision uint64) string { return strconv.FormatUint(revision, 10) }
