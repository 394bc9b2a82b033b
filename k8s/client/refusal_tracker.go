// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// refusedAfter is how long a write must be refused before that is reported.
	refusedAfter = 5 * time.Second
	// refusedUntil is how long a refusal is reported if the write is not tried again. It exceeds every writer's
	// pause between two attempts.
	refusedUntil = time.Minute
	// maxRefusals limits the remembered refusals of one resource, and maxMessage their messages in bytes.
	maxRefusals, maxMessage = 64, 600
	// dryRunEvery is the shortest time between two dry runs, and dryRunTimeout exceeds the longest timeout of a webhook.
	dryRunEvery, dryRunTimeout = 30 * time.Second, 33 * time.Second
)

// refusals remembers the requests that the API server has refused since they last succeeded.
type refusals struct {
	mu         sync.Mutex
	byRequest  map[string]*refusal // the key is the request's method and path
	lastDryRun time.Time
}

type refusal struct {
	Refusal
	remedy      string
	kind        refusalKind
	first, last time.Time
}

// Refusals returns the writes that the API server keeps refusing, those of Leases first. Any goroutine may call it.
func (c *Client) Refusals() (all []Refusal) {
	r := c.refusals
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expire()
	var leases []Refusal
	for _, key := range slices.Sorted(maps.Keys(r.byRequest)) {
		switch x := r.byRequest[key]; {
		case x.last.Sub(x.first) < refusedAfter:
		case x.Resource == "leases":
			leases = append(leases, x.Refusal)
		default:
			all = append(all, x.Refusal)
		}
	}
	return append(leases, all...)
}

// expire forgets the refusals of requests that are no longer sent. Hold the lock.
func (r *refusals) expire() {
	maps.DeleteFunc(r.byRequest, func(_ string, x *refusal) bool { return time.Since(x.last) > refusedUntil })
}

func keyOf(request *http.Request) string { return request.Method + " " + request.URL.Path }

// refused records an error message of the API server, if it is a refusal.
func (r *refusals) refused(request *http.Request, message string, sent time.Time) {
	remedy, kind := refuserOf(message)
	if remedy == "" {
		return
	}
	target := targetOf(request.URL.Path)
	target.Message = strings.ToValidUTF8(strings.Clone(message[:min(len(message), maxMessage)]), "")
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expire()
	if before := r.byRequest[keyOf(request)]; before != nil {
		sent = before.first
	} else if r.count(target.Resource) >= maxRefusals {
		return
	}
	r.byRequest[keyOf(request)] = &refusal{Refusal: target, remedy: remedy, kind: kind, first: sent, last: time.Now()}
}

func (r *refusals) count(resource string) (n int) {
	for _, x := range r.byRequest {
		if x.Resource == resource {
			n++
		}
	}
	return n
}

// passed forgets the refusal of a request. If a webhook was down, it forgets that webhook's other refusals too,
// because some writes, such as Events, are never repeated.
func (r *refusals) passed(request *http.Request) {
	r.mu.Lock()
	defer r.mu.Unlock()
	x := r.byRequest[keyOf(request)]
	delete(r.byRequest, keyOf(request))
	if x != nil && x.kind == deadWebhook {
		maps.DeleteFunc(r.byRequest, func(_ string, other *refusal) bool { return other.remedy == x.remedy })
	}
}

// dryRunDue reports whether the caller may send a dry run now.
func (r *refusals) dryRunDue() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.lastDryRun) < dryRunEvery {
		return false
	}
	r.lastDryRun = time.Now()
	return true
}

// observing records the API server's answer to each write, so that no writer needs code for that.
type observing struct {
	next     http.RoundTripper
	refusals *refusals
	repeats  bool // whether a write that times out is repeated as a dry run
}

// RoundTrip implements http.RoundTripper.
func (o *observing) RoundTrip(request *http.Request) (*http.Response, error) {
	// A Lease is read before it is written, so a refused read keeps it from being written too.
	if request.Method == http.MethodGet && !strings.Contains(request.URL.Path, "/leases/") {
		return o.next.RoundTrip(request)
	}
	sent := time.Now()
	response, err := o.next.RoundTrip(request)
	switch {
	case err == nil:
		o.record(request, response, sent)
	case o.repeats && errors.Is(request.Context().Err(), context.DeadlineExceeded) && canDryRun(request) && o.refusals.dryRunDue():
		ctx, cancel := context.WithTimeout(context.Background(), dryRunTimeout)
		again := request.Clone(ctx)
		go func() {
			defer cancel()
			o.dryRun(again)
		}()
	}
	return response, err
}

func (o *observing) record(request *http.Request, response *http.Response, sent time.Time) {
	if response.StatusCode < http.StatusBadRequest || response.StatusCode == http.StatusNotFound {
		o.refusals.passed(request)
		return
	}
	o.refusals.refused(request, messageOf(response), sent)
}

// canDryRun reports whether the parameter dryRun is certain to keep a request from changing anything. A deletion
// takes its options from its body instead.
func canDryRun(request *http.Request) bool {
	createsLease := request.Method == http.MethodPost && strings.HasSuffix(request.URL.Path, "/leases")
	return request.GetBody != nil && (request.Method == http.MethodPut || request.Method == http.MethodPatch || createsLease)
}

// dryRun finds out why a write has timed out. The API server names a webhook that does not answer only after that
// webhook's timeout, and the renewal of a Lease cannot wait so long.
func (o *observing) dryRun(request *http.Request) {
	body, err := request.GetBody()
	if err != nil {
		return
	}
	request.Body = body
	request.URL.RawQuery = "dryRun=All"
	sent := time.Now()
	response, err := o.next.RoundTrip(request)
	if err == nil {
		o.record(request, response, sent)
		_ = response.Body.Close()
	}
}
