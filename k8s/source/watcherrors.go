// SPDX-License-Identifier: Apache-2.0

package source

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/client"
)

// WatchFailureTimeout is how long a list or watch may fail before the agent treats its cache as out of date.
// A restart of the API server takes less time.
const WatchFailureTimeout = 2 * time.Minute

// startingRefusal is how long an API server that has just started may refuse valid credentials. Its /readyz then
// refuses them too, so package client cannot recognise this case.
const startingRefusal = 10 * time.Second

// errStarting replaces a refusal that has not lasted for startingRefusal.
var errStarting = errors.New("the API server has just refused a request, as it does while it starts")

// view identifies a watch by its resource and selectors.
type view struct {
	resource string
	selector selector
}

// request identifies either the list request or the watch request for one resource and its selectors.
type request struct {
	view
	watch bool
}

// failing holds the latest error of a list or watch request, and the time at which the request began to fail.
type failing struct {
	err   error
	since time.Time
	// refusedAt is the time of the first of the latest refusals in a row, or zero. lastingRefusal is true if another
	// came at least startingRefusal later.
	refusedAt      time.Time
	lastingRefusal bool
}

// next returns the state after another error of the request.
func (f failing) next(err error) failing {
	next := failing{err: err, since: f.since}
	if apierrors.IsUnauthorized(err) {
		next.refusedAt = cmp.Or(f.refusedAt, time.Now())
		next.lastingRefusal = time.Since(next.refusedAt) >= startingRefusal
	}
	return next
}

// WatchFindings returns one finding for each kind of failure of the lists and watches. The cached objects stay
// in effect meanwhile. If the caller has all objects that it needs, it sets listed, and a failure then has the
// severity Unready only after WatchFailureTimeout. A missing CRD does not return by itself, so it has that severity
// at once. It also reports live migrations that the watch does not confirm. [Source.Changes] is signalled whenever the
// result changes.
func (s *Source) WatchFindings(listed bool) (all finding.List) {
	s.mu.Lock()
	defer s.mu.Unlock()
	oldest := map[finding.Code]failing{}
	resources := map[finding.Code][]string{}
	failures := maps.Clone(s.watchErrors)
	for resource, deleted := range s.deletedCRDs {
		if deleted {
			failures[request{resource: resource}] = failing{err: errCRDDeleted}
		}
	}
	for r, f := range failures {
		// A caller that has all objects had valid credentials a moment ago.
		if listed && !f.refusedAt.IsZero() && !f.lastingRefusal {
			f.err = errStarting
		}
		code := watchFinding(f.err).Code
		resources[code] = append(resources[code], client.FullName(r.resource))
		if other, ok := oldest[code]; !ok || f.since.Before(other.since) {
			oldest[code] = f
		}
	}
	for code, names := range resources {
		slices.Sort(names)
		f := readFailed(s.opts.Client, oldest[code].err)
		f.Cause = strings.Join(slices.Compact(names), ", ") + ": " + f.Cause
		if !listed || code == finding.CRDMissing || time.Since(oldest[code].since) >= WatchFailureTimeout {
			f.Severity = finding.Unready
		}
		all = append(all, f)
	}
	return append(all, s.p.overdueMoves()...).Sorted()
}

// readFailed returns the finding for a failed attempt to read objects from an API server.
func readFailed(api *client.Client, err error) finding.Finding {
	f := watchFinding(err)
	f.Object = model.Ref{Kind: "APIServer", Name: api.Server()}
	f.Severity = finding.Problem
	return f
}

// watchFinding returns the code, cause and remedy for the error of a list or watch request.
func watchFinding(err error) finding.Finding {
	switch {
	case errors.Is(err, errCRDDeleted):
		return finding.Finding{Code: finding.CRDMissing, Cause: err.Error(), Remedy: "remove the finalizers of its last objects, and install picot's CRDs again"}
	case errors.Is(err, errNotServed):
		return finding.Finding{Code: finding.CRDMissing, Cause: err.Error(), Remedy: "let the CRD serve v1beta1 of MultiNetworkPolicy, or v1 of the other kinds"}
	case apierrors.IsNotFound(err):
		return finding.Finding{Code: finding.CRDMissing, Cause: "the API server does not know this kind", Remedy: "install picot's CRDs with its chart or with data.yaml"}
	case apierrors.IsForbidden(err):
		return finding.Finding{Code: finding.APIForbidden, Cause: err.Error(), Remedy: "install picot's chart or manifests again"}
	case apierrors.IsUnauthorized(err):
		return finding.Finding{Code: finding.APIForbidden, Cause: err.Error(), Remedy: "recreate the agent's pod, or renew the credentials in --kubeconfig"}
	}
	return finding.Finding{Code: finding.APIUnreachable, Cause: err.Error(), Remedy: "check that the API server runs and that this node reaches it"}
}

// recordResult records the result of a list or watch request. A successful watch request also clears an
// earlier error of the matching list request, because a watch only starts once the objects have been read.
func (s *Source) recordResult(ctx context.Context, r request, err error) {
	if err != nil && ctx.Err() != nil {
		return // ignore the error of a list or watch request that the Source itself has cancelled
	}
	if asked, ok := errors.AsType[*url.Error](err); ok {
		// Remove the request's URL from the error. The URL's timeout parameter differs in each attempt, so
		// with the URL a repeated failure would look like a new error each time.
		err = asked.Err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if apierrors.IsNotFound(err) {
		delete(s.deletedCRDs, r.resource)
	}
	old, failed := s.watchErrors[r]
	switch {
	case err != nil:
		if !failed {
			old.since = time.Now()
			time.AfterFunc(WatchFailureTimeout, func() { signal(s.changed) })
		}
		s.watchErrors[r] = old.next(err)
	case r.watch:
		failed = s.drop(r.view)
	default:
		delete(s.watchErrors, r)
	}
	if failed || err != nil {
		signal(s.changed)
	}
}

// drop forgets the list and watch errors of the watch v, and reports whether there were any. The caller must
// hold the lock.
func (s *Source) drop(v view) bool {
	before := len(s.watchErrors)
	delete(s.watchErrors, request{v, false})
	delete(s.watchErrors, request{v, true})
	return len(s.watchErrors) < before
}

// forget removes the errors of a watch that has been stopped.
func (s *Source) forget(v view) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.drop(v)
}
