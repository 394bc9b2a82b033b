// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/pprof"
	"time"

	captureserver "picot.dev/picot/agent/capture/server"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/finding/publish"
	"picot.dev/picot/learning"
	"picot.dev/picot/learning/learner"
)

// serve starts the HTTP server on the control socket. It serves these paths:
//
//	/status /fdb /neighbors          picot show
//	/routes /moves /policies /groups picot show
//	/settings /native                picot doctor
//	/trace                           picot trace
//	/flows                           picot observe
//	/capture, POST /capture/stop     picot pcap
//	POST /cni/...                    the CNI plugin; see package k8s/cni/api
//	/successor                       the preStop hook
//	/debug/pprof/                    Go runtime profiles
//	/livez /readyz /healthz          health probes: 200, or 503 with the reasons
func (a *Agent) serve(ctx context.Context) (stop func(), err error) {
	l, release, err := a.owner.Listen(a.config.ControlPath())
	if err != nil {
		return nil, fmt.Errorf("control socket %w", err)
	}
	server := &http.Server{Handler: a.handler(ctx), ReadHeaderTimeout: 5 * time.Second}
	go func() { _ = server.Serve(l) }()
	return func() {
		release()
		_ = server.Close()
	}, nil
}

func (a *Agent) handler(ctx context.Context) http.Handler {
	mux := http.NewServeMux()
	a.handleState(mux)
	a.handleLearning(mux)
	a.handleTrace(mux)
	a.handleSettings(mux)
	mux.HandleFunc("GET /native", a.serveNativePreview)
	captures := &captureserver.Server{
		NodeName: a.config.NodeName, Node: a.node, Engine: a.engine, Log: a.log, ForRequest: a.runForRequest, Guard: a.config.guard,
		Transport: a.config.Transport,
		InLoop:    func(ctx context.Context, f func()) error { return a.askAside(ctx, "GET /capture", f) },
	}
	captures.Handle(ctx, mux)
	mux.HandleFunc("GET /flows", func(w http.ResponseWriter, r *http.Request) { a.serveFlows(ctx, w, r) })
	a.handleCNI(mux)
	mux.HandleFunc("GET /successor", a.serveSuccessor)
	mux.HandleFunc("GET /debug/pprof/", pprof.Index)
	mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	a.health(mux, publish.Readiness)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, pattern := mux.Handler(r)
		if !a.config.guard.Run(pattern, func() { mux.ServeHTTP(w, r) }) {
			http.Error(w, errTaskFailed.Error(), http.StatusInternalServerError)
		}
	})
}

// handleState registers the handlers for the agent's status, FDB, neighbour table, routes, policies and groups.
func (a *Agent) handleState(mux *http.ServeMux) {
	mux.HandleFunc("GET /status", func(w http.ResponseWriter, r *http.Request) {
		var s status.Status
		if a.runForRequest(w, r, func() { s = a.status() }) {
			a.completeStatus(r.Context(), &s)
			reply(w, http.StatusOK, s)
		}
	})
	mux.HandleFunc("GET /fdb", a.serveFDB)
	mux.HandleFunc("GET /neighbors", a.serveNeighbors)
	mux.HandleFunc("GET /routes", tableHandler(a, routeStatus))
	mux.HandleFunc("GET /policies", a.servePolicies)
	mux.HandleFunc("GET /groups", func(w http.ResponseWriter, r *http.Request) {
		var rows []status.GroupMember
		if a.runForRequest(w, r, func() { rows = a.node.GroupMembers() }) {
			replyRows(w, rows)
		}
	})
}

// serveNativePreview answers with the findings that native SRv6 would cause on the devices in the parameters "uplink".
func (a *Agent) serveNativePreview(w http.ResponseWriter, r *http.Request) {
	var list finding.List
	if a.runForRequest(w, r, func() { list = a.node.PreviewNative(r.URL.Query()["uplink"]) }) {
		replyRows(w, list)
	}
}

// tableHandler returns a handler that answers with rows of the current tables. It computes them outside the
// event loop, because the tables can be large.
func tableHandler[T any](a *Agent, rows func(*table.Snapshot) []T) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var s *table.Snapshot
		if a.runForRequest(w, r, func() { s = a.node.Snapshot() }) {
			replyRows(w, rows(s))
		}
	}
}

// runForRequest runs f in the event loop and returns true. If the loop does not respond in time, or f
// has a panic, runForRequest answers the HTTP request with an error and returns false.
func (a *Agent) runForRequest(w http.ResponseWriter, r *http.Request, f func()) bool {
	ctx, cancel := context.WithTimeout(r.Context(), 5*time.Second)
	defer cancel()
	err := a.askAside(ctx, r.Pattern, f)
	if errors.Is(err, errTaskFailed) {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	} else if err != nil {
		http.Error(w, "the agent does not respond: "+err.Error(), http.StatusServiceUnavailable)
	}
	return err == nil
}

func reply(w http.ResponseWriter, code int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	_ = e.Encode(v)
}

// replyRows writes a JSON array one row at a time, so that the text of a large table is never held in memory.
func replyRows[T any](w http.ResponseWriter, rows []T) {
	w.Header().Set("Content-Type", "application/json")
	b := bufio.NewWriterSize(w, 64<<10)
	separator := "[\n  "
	for i := range rows {
		row, err := json.MarshalIndent(&rows[i], "  ", "  ")
		if err != nil {
			return
		}
		_, _ = b.WriteString(separator)
		_, _ = b.Write(row)
		separator = ",\n  "
	}
	end := "\n]\n"
	if len(rows) == 0 {
		end = "[]\n"
	}
	_, _ = b.WriteString(end)
	_ = b.Flush()
}

// handleLearning registers the handler for "picot show moves".
func (a *Agent) handleLearning(mux *http.ServeMux) {
	mux.HandleFunc("GET /moves", func(w http.ResponseWriter, r *http.Request) {
		if a.learner == nil {
			var moves []learning.Move
			if a.runForRequest(w, r, func() { moves = a.manifestMoves.Moves() }) {
				reply(w, http.StatusOK, learner.MoveRows(moves))
			}
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), 5*time.Second)
		defer cancel()
		moves, err := a.learner.Moves(ctx)
		if err != nil {
			http.Error(w, "learning does not respond: "+err.Error(), http.StatusServiceUnavailable)
			return
		}
		reply(w, http.StatusOK, moves)
	})
}
