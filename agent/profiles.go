// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"cmp"
	"net/http"
	"runtime/pprof"
	"strconv"
	"time"

	"picot.dev/picot/internal/retry"
)

// serveProfile serves a profile of the Go runtime, at the same path as net/http/pprof.
func serveProfile(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	if profile := pprof.Lookup(name); profile != nil {
		debug, _ := strconv.Atoi(r.FormValue("debug"))
		_ = profile.WriteTo(w, debug) // it fails only if the client has disconnected
		return
	}
	seconds, err := strconv.ParseUint(cmp.Or(r.FormValue("seconds"), "30"), 10, 16)
	if name != "profile" || err != nil {
		http.Error(w, "unknown profile: ask for profile?seconds=N, heap, allocs or goroutine", http.StatusNotFound)
		return
	}
	if err := pprof.StartCPUProfile(w); err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	defer pprof.StopCPUProfile()
	retry.Sleep(r.Context(), time.Duration(seconds)*time.Second)
}
