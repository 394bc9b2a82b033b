// SPDX-License-Identifier: Apache-2.0

package apisim

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/url"
	"slices"
	"strconv"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// watch is the response body of a watch request. The Server's lock guards its fields.
type watch struct {
	of       *collection
	link     *Link
	cause    Cause
	selected func(*stored) bool
	events   []event
	more     chan struct{} // more wakes a blocked Read when a watch event was queued.
	ended    <-chan struct{}
	end      context.CancelFunc
}

type event struct {
	due  time.Time
	line []byte
}

func (c *collection) watch(ctx context.Context, l *Link, cause Cause, selected func(*stored) bool, query url.Values) *watch {
	seconds, _ := strconv.Atoi(query.Get("timeoutSeconds"))
	ctx, end := context.WithTimeout(ctx, time.Duration(cmp.Or(seconds, 3600))*time.Second)
	w := &watch{of: c, link: l, cause: cause, selected: selected, more: make(chan struct{}, 1), ended: ctx.Done(), end: end}
	from, _ := strconv.ParseUint(query.Get("resourceVersion"), 10, 64)
	needsNewEtcd := query.Has("sendInitialEvents") || query.Get("resourceVersion") == ""
	switch {
	case l.faults.BrokenWatches == cause.Resource, l.faults.OldEtcd && needsNewEtcd:
		w.add("ERROR", encode(statusOf(errors.New("simulated"))))
		return w
	case query.Has("sendInitialEvents") || from == 0:
		for _, o := range c.list(selected) {
			w.add("ADDED", o.json)
		}
		if !query.Has("sendInitialEvents") {
			break
		}
		w.add("BOOKMARK", encode(metav1.PartialObjectMetadata{TypeMeta: c.kind,
			ResourceVersion: c.server.version(), Annotations: map[string]string{metav1.InitialEventsAnnotationKey: "true"}}))
	case from < c.server.started:
		w.add("ERROR", encode(statusOf(apierrors.NewResourceExpired("too old resource version"))))
		return w
	default:
		for _, x := range c.history {
			if x.revision > from {
				w.send(x)
			}
		}
	}
	c.watches[w] = true
	return w
}

func (w *watch) send(x change) {
	switch was, is := w.selected(x.before), w.selected(x.after); {
	case was && is:
		w.add("MODIFIED", x.after.json)
	case is:
		w.add("ADDED", x.after.json)
	// The object was deleted or no longer matches the selector of the watch. Like the real API server, report
	// it as deleted, with the last state that matched and the new revision.
	case was:
		o := x.before.DeepCopyObject().(Object)
		o.SetResourceVersion(strconv.FormatUint(x.revision, 10))
		w.add("DELETED", encode(o))
	}
}

func (w *watch) add(kind string, object []byte) {
	line := slices.Concat([]byte(`{"type":"`+kind+`","object":`), object, []byte("}\n"))
	w.events = append(w.events, event{time.Now().Add(w.link.faults.WatchLag), line})
	w.link.count(w.cause, Cost{Events: 1})
	select {
	case w.more <- struct{}{}:
	default:
	}
}

// Read implements io.Reader.
func (w *watch) Read(b []byte) (int, error) {
	for {
		n, due := w.next(b)
		if n > 0 {
			return n, nil
		}
		select {
		case <-w.more:
		case <-due:
		case <-w.ended:
			return 0, io.EOF
		}
	}
}

// next copies bytes of the oldest event into b. If the event is still delayed, next returns a channel that
// fires when the delay ends.
func (w *watch) next(b []byte) (n int, due <-chan time.Time) {
	w.of.server.mu.Lock()
	defer w.of.server.mu.Unlock()
	if len(w.events) == 0 {
		return 0, nil
	}
	e := &w.events[0]
	if wait := time.Until(e.due); wait > 0 {
		return 0, time.After(wait)
	}
	n = copy(b, e.line)
	e.line = e.line[n:]
	if len(e.line) == 0 {
		w.events = w.events[1:]
	}
	return n, nil
}

// Close implements io.Closer.
func (w *watch) Close() error {
	w.of.server.mu.Lock()
	defer w.of.server.mu.Unlock()
	w.close()
	return nil
}

func (w *watch) close() {
	delete(w.of.watches, w)
	w.end()
}

// watchesOf returns the open watches of the client connection l, or of all connections if l is nil.
func (s *Server) watchesOf(l *Link) (all []*watch) {
	for _, c := range s.collections {
		for w := range c.watches {
			if l == nil || w.link == l {
				all = append(all, w)
			}
		}
	}
	return all
}

func (s *Server) endWatches(l *Link) {
	for _, w := range s.watchesOf(l) {
		w.close()
	}
}
