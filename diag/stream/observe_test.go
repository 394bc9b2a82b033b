// SPDX-License-Identifier: Apache-2.0

package stream

import (
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"picot.dev/picot/diag/observe"
	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/filter"
	"picot.dev/picot/internal/testkit"
)

// An agent of another release ignores the filters that it does not know.
func TestObserveFailsIfTheAgentIgnoresAFilter(t *testing.T) {
	for _, x := range []struct {
		asked   filter.Set
		applied string
		say     string
	}{
		{filter.Set{Verdicts: []string{"dropped"}}, "verdict=dropped", ""},
		{filter.Set{IP: "10.0.0.1"}, "ip=10.0.0.1", ""},
		{filter.Set{IP: "10.0.0.1"}, "", "--ip: the agent at"},
		{filter.Set{IP: "10.0.0.1", L4Port: "80"}, "ip=10.0.0.1", "--l4-port: the agent at"},
	} {
		dir := t.TempDir()
		l, err := net.Listen("unix", control.Socket(dir))
		testkit.Must(t, err)
		agent := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(status.AppliedFilter, x.applied)
		})}
		go func() { _ = agent.Serve(l) }()
		err = Observe(t.Context(), io.Discard, dir, &observe.Options{Shared: x.asked}, false)
		if (err == nil) != (x.say == "") || (err != nil && !strings.HasPrefix(err.Error(), x.say)) {
			t.Errorf("%+v, of which the agent applies %q: got %v, want %q", x.asked, x.applied, err, x.say)
		}
		testkit.Must(t, agent.Close())
	}
}
