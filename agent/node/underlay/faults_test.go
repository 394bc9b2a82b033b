// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"fmt"
	"log/slog"
	"reflect"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/agent/kernel/routes/routestest"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/internal/model"
)

// If reading from the kernel fails temporarily, the paths to a node must not change.
func TestPathsToANodeOutlastAFailedRead(t *testing.T) {
	for op, errno := range map[routestest.Op]unix.Errno{
		routestest.Paths: unix.EMFILE, routestest.Neighbors: unix.EINTR, routestest.Lookup: unix.ENOBUFS,
		routestest.Link: unix.ENOMEM, routestest.Routes: unix.EINTR, routestest.Rules: unix.ENOBUFS,
	} {
		for _, transport := range []model.Transport{model.UDP, model.Native} {
			t.Run(fmt.Sprintf("%s, %v: %v", transport, op, errno), func(t *testing.T) {
				p := newPair(t, transport)
				want := p.lookUp()
				if len(want.NextHops) != 1 || !p.uplinks.AnyPathUp() {
					t.Fatalf("got %+v, want a next hop on the uplink", want)
				}
				p.kernel.Mutations()
				p.kernel.FailWith(op, -1, errno)
				for _, event := range []func(){func() { p.stale[p.peer.Name] = true }, p.onRoutes, p.onRoutes} {
					event()
					got := p.after(0)
					changes := p.kernel.Mutations()
					if !reflect.DeepEqual(got, want) || len(changes) > 0 || !p.uplinks.AnyPathUp() {
						t.Fatalf("got %+v after the changes %q, want %+v", got, changes, want)
					}
				}
				if transport == model.UDP && op != routestest.Paths {
					return // the UDP transport does not use this kernel operation
				}
				// When reads work again, the agent must repeat its route lookup even if no event arrives. The agent may
				// have missed changes.
				p.kernel.FailWith(op, 0, nil)
				p.kernel.SetPath(peer4, routes.Path{})
				p.kernel.SetHops(sidOf(t, p.peer))
				if got := p.after(manager.EarlyRetry); len(got.NextHops) > 0 {
					t.Errorf("got %+v, although the routes are gone", got)
				}
			})
		}
	}
}

func TestNeighborThatCannotBeManagedIsLogged(t *testing.T) {
	var log strings.Builder
	p := newPair(t, model.Native, func(c *manager.Config) { c.Log = slog.New(slog.NewTextHandler(&log, nil)) })
	p.kernel.FailWith(routestest.Manage, -1, unix.EPERM)
	p.kernel.FailWith(routestest.Unmanage, -1, unix.EPERM)
	p.lookUp()
	if !strings.Contains(log.String(), unix.EPERM.Error()) {
		t.Errorf("the log lacks the error:\n%s", &log)
	}
}
