// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"fmt"
	"log/slog"
	"reflect"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/manager"
	"picot.dev/picot/agent/routes"
	"picot.dev/picot/agent/routes/routestest"
	"picot.dev/picot/internal/model"
)

// A transient error in a read of the kernel must not change the paths to a node.
func TestPathsToANodeOutlastAFailedRead(t *testing.T) {
	for op, errno := range map[routestest.Op]unix.Errno{
		routestest.Paths: unix.EMFILE, routestest.Neighbors: unix.EINTR, routestest.Lookup: unix.ENOBUFS,
		routestest.Link: unix.ENOMEM, routestest.Routes: unix.EINTR, routestest.Rules: unix.ENOBUFS,
	} {
		t.Run(fmt.Sprint(op, ": ", errno), func(t *testing.T) {
			p := newPair(t, model.Native)
			want := p.lookUp()
			p.ups.find(p.now, p.self)
			if len(want.NextHops) != 1 || !want.UDP.IsValid() || p.UnderlayMTU() != 1600 || len(p.ups.survey.paths) != 1 {
				t.Fatalf("got %+v and %+v, want both transports", want, p.ups.survey.paths)
			}
			p.kernel.Mutations()
			p.kernel.FailWith(op, -1, errno)
			for _, event := range []func(){func() { p.nodes.changed[p.peer.Name] = true }, p.onRoutes, p.onRoutes} {
				event()
				p.ups.find(p.now, p.self)
				if got, changes := p.after(0), p.kernel.Mutations(); !reflect.DeepEqual(got, want) || len(changes) > 0 || len(p.ups.survey.paths) != 1 {
					t.Fatalf("got %+v and %+v after the changes %q, want %+v", got, p.ups.survey.paths, changes, want)
				}
			}
			// The agent must ask again by itself, because it has missed the changes of that time.
			p.kernel.FailWith(op, 0, nil)
			p.kernel.SetPath(peer4, routes.Path{})
			if got := p.after(manager.EarlyRetry); got.UDP.IsValid() {
				t.Errorf("got %+v, although the route is gone", got)
			}
		})
	}
}

func TestNeighborThatCannotBeManagedIsLogged(t *testing.T) {
	p := newPair(t, model.Native)
	var log strings.Builder
	p.nodes.log = slog.New(slog.NewTextHandler(&log, nil))
	p.kernel.FailWith(routestest.Manage, -1, unix.EPERM)
	p.kernel.FailWith(routestest.Unmanage, -1, unix.EPERM)
	if p.lookUp(); !strings.Contains(log.String(), unix.EPERM.Error()) {
		t.Errorf("the log lacks the error:\n%s", &log)
	}
}
