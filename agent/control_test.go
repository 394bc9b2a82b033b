// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"bufio"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"picot.dev/picot/internal/control/status"
)

// Writing a table row by row gives the same response as encoding the whole table at once.
func TestRowsAreTheTable(t *testing.T) {
	for _, rows := range [][]status.FDBEntry{
		{}, {{Network: "red", MAC: "02:00:00:00:00:01", Where: "<v1>"}}, make([]status.FDBEntry, 3), make([]status.FDBEntry, 2000),
	} {
		want, got := httptest.NewRecorder(), httptest.NewRecorder()
		reply(want, http.StatusOK, rows)
		replyRows(got, rows)
		if got.Body.String() != want.Body.String() || got.Header().Get("Content-Type") != want.Header().Get("Content-Type") {
			t.Errorf("%d rows: %.300s\nwant %.300s", len(rows), got.Body, want.Body)
		}
	}
}

// No request at the control socket crashes the agent, or changes anything in the kernel.
func FuzzControlSocket(f *testing.F) {
	for _, line := range []string{"GET /status", "GET /fdb", "GET /neighbors", "GET /routes", "GET /healthz", "POST /capture/stop?id=1",
		"POST /fdb/clear?network=red&key=10.0.0.11", "GET /trace?in=v1&dst=default/p4", "GET /trace?in=v1&dst=10.0.0.12&proto=tcp"} {
		f.Add(line + " HTTP/1.0\r\n\r\n")
	}
	f.Fuzz(func(t *testing.T, text string) {
		r, err := http.ReadRequest(bufio.NewReader(strings.NewReader(text)))
		if err != nil || strings.Contains(r.URL.Path, "pprof") || r.URL.Path == "/capture" {
			return // these requests run for a long time; FuzzParseQuery covers the parameters of a capture
		}
		inWorld(t, func(w *world) {
			w.started()
			answer := httptest.NewRecorder()
			w.agent.handler(w.t.Context()).ServeHTTP(answer, r)
			if answer.Code == http.StatusInternalServerError {
				w.t.Error(answer.Body)
			}
			w.want("after the request")
		})
	})
}
