// SPDX-License-Identifier: Apache-2.0

// Package publish passes a program's findings to its log, to Kubernetes Events, to Prometheus and to its
// readiness probe. It only filters and prints, and knows no rule.
//
// One goroutine calls [Publisher.Run]. Any goroutine may collect the metrics.
package publish

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode"

	"golang.org/x/time/rate"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/retry"
)

const (
	pollEvery = 500 * time.Millisecond
	// Grace is how long a finding must last before it is logged or becomes an Event, and how long it must be
	// gone before it counts as cleared. Related changes, such as the removal of a pod's device and of its
	// endpoint, do not arrive at the same moment.
	Grace = 2 * time.Second
	// startGrace is how long a program's start may take without a warning.
	startGrace = 30 * time.Second
	// repeatEvery is the interval between Events about a lasting finding, because the API server deletes
	// Events after an hour.
	repeatEvery = 20 * time.Minute
)

// Options configures a Publisher.
type Options struct {
	Log *slog.Logger
	// Event, if set, records a warning Event. It gets no notes, and must not block.
	Event func(finding.Finding)
	// NoEvent, if set, reports whether a finding gets no Event from this program.
	NoEvent func(finding.Finding) bool
	// Starting lists the codes that the program reports during each start.
	Starting []finding.Code
}

// Publisher logs each finding once when it appears and once when it clears, and records its Events. It is also
// a prometheus.Collector.
type Publisher struct {
	o       Options
	metrics Metrics
	latest  finding.Latest

	// Only the goroutine of Run uses the remaining fields.
	known  map[identity]*history
	polled time.Time // the time of the latest update
	// Objects without a namespace have a limit of their own, which tenants cannot use up. An Event that exceeds
	// its limit is delayed.
	namespaced, shared *rate.Limiter
}

type identity struct {
	code   finding.Code
	object model.Ref
}

// history records when a finding was seen and published.
type history struct {
	first, last time.Time
	// published has an entry for each logged version of the finding, with the time of its last Event.
	published map[version]time.Time
}

// version holds the parts of a finding whose change is worth another message.
type version struct {
	severity finding.Severity
	model.Fault
}

// versionOf ignores the cause, whose details may change while the fault lasts. Only the cause of a rejected
// object counts, because it changes when someone makes another mistake. Even then its digits are ignored, so that
// an edit which moves the object to another line of its manifest is not logged.
func versionOf(f finding.Finding) version {
	v := version{severity: f.Severity, Remedy: f.Remedy}
	if f.Code.Rejected() {
		v.Cause = strings.Join(strings.FieldsFunc(f.Cause, unicode.IsDigit), "")
	}
	return v
}

// maxVersions limits the messages about one lasting finding.
const maxVersions = 16

// New returns a Publisher that knows no findings yet.
func New(o Options) *Publisher {
	return &Publisher{
		o: o, metrics: NewMetrics(describe), known: map[identity]*history{},
		namespaced: rate.NewLimiter(2, 50), shared: rate.NewLimiter(rate.Every(2*time.Second), 50),
	}
}

// Run calls read twice a second and publishes the changes, until ctx ends.
func (p *Publisher) Run(ctx context.Context, read func() finding.List) {
	for {
		p.update(ctx, time.Now(), read())
		if !retry.Sleep(ctx, pollEvery) {
			return
		}
	}
}

func (p *Publisher) update(ctx context.Context, now time.Time, list finding.List) {
	p.latest.Set(list...)
	p.skipStall(now)
	for _, f := range list {
		id := identity{f.Code, f.Object}
		h := p.known[id]
		if h == nil {
			h = &history{first: now, published: map[version]time.Time{}}
			p.known[id] = h
		}
		h.last = now
		if age := now.Sub(h.first); age >= startGrace || (age >= Grace && !slices.Contains(p.o.Starting, f.Code)) {
			p.publish(ctx, now, f, h)
		}
	}
	for id, h := range p.known {
		if now.Sub(h.last) < Grace {
			continue
		}
		delete(p.known, id)
		if len(h.published) > 0 {
			p.o.Log.Info("finding cleared", "code", id.code, "object", id.object.String(), "lasted", h.last.Sub(h.first).Round(time.Second).String())
		}
	}
}

// skipStall extends the grace of new findings if the program has stalled, because it could clear none meanwhile.
func (p *Publisher) skipStall(now time.Time) {
	gap := now.Sub(p.polled)
	p.polled = now
	if gap <= Grace {
		return
	}
	for _, h := range p.known {
		if len(h.published) == 0 {
			h.first = h.first.Add(gap - pollEvery)
		}
	}
}

// publish logs the finding if it is new, and records an Event if one is due.
func (p *Publisher) publish(ctx context.Context, now time.Time, f finding.Finding, h *history) {
	v := versionOf(f)
	if _, logged := h.published[v]; !logged {
		if len(h.published) == maxVersions {
			return
		}
		h.published[v] = time.Time{}
		p.o.Log.Log(ctx, levelOf(f.Severity), "finding", "code", f.Code, "object", f.Object.String(), "cause", f.Disclosed().Cause, "remedy", f.Remedy)
	}
	if p.o.Event == nil || f.Severity == finding.Note || now.Sub(h.published[v]) < repeatEvery {
		return
	}
	limit := p.shared
	if f.Object.Namespace != "" {
		limit = p.namespaced
	}
	if (p.o.NoEvent == nil || !p.o.NoEvent(f)) && limit.AllowN(now, 1) {
		h.published[v] = now
		p.o.Event(f.Public())
	}
}

func levelOf(s finding.Severity) slog.Level {
	switch s {
	case finding.Note:
		return slog.LevelInfo
	case finding.Unready:
		return slog.LevelError
	default:
		return slog.LevelWarn
	}
}

// Readiness returns the handler of a probe. It answers with a [finding.Report], and with the status 503 if a
// finding has the severity Unready.
func Readiness(read func() finding.List) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { answer(w, read().Report()) }
}

// Verdict is like [Readiness], for clients that are not trusted. It leaves out the findings, because they name
// workloads and their addresses.
func Verdict(read func() finding.List) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { answer(w, finding.Report{Ready: read().Ready()}) }
}

func answer(w http.ResponseWriter, report finding.Report) {
	w.Header().Set("Content-Type", "application/json")
	if !report.Ready {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	_ = e.Encode(report) // it fails only if the client has disconnected
}
