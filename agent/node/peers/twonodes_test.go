// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// onlyFirst gives each node its own address, and lets only the datagrams of n1 arrive.
type onlyFirst struct{ *rig }

func (onlyFirst) TakeArrivals(node string) int { return map[string]int{"n1": 1}[node] }

func (onlyFirst) Path(node string) tables.Path {
	return tables.Path{UDP: netip.MustParseAddrPort("192.0.2." + node[1:] + ":5000")}
}

type tooBigFor struct {
	routes.Kernel
	address netip.AddrPort
}

func (k tooBigFor) TooBig() map[netip.AddrPort]bool { return map[netip.AddrPort]bool{k.address: true} }

func TestTooBigErrorConcernsOnlyItsNode(t *testing.T) {
	for transport, report := range map[string]func(*rig){
		"UDP": func(r *rig) {
			r.underlay = onlyFirst{r}
			r.config.Routes = tooBigFor{address: r.underlay.Path("n1").UDP}
			r.readUDPErrors()
		},
		"native": func(r *rig) {
			a := srv6.EchoAnswer{Type: packet.ICMPv6PacketTooBig, From: packet.IP{Hi: locator(2).Hi}, To: packet.IP{Hi: locator(1).Hi}}
			r.box.Put(walk.EchoAnswer{EchoAnswer: a})
			r.receive(r.now)
		},
	} {
		r := newRig(t, 2, 0, model.Node{})
		later := r.now.Add(time.Hour)
		for _, s := range r.sessions {
			s.due = later
		}
		report(r)
		for name, want := range map[string]bool{"n1": true, "n2": false} {
			if early := r.sessions[name].due.Before(later); early != want {
				t.Errorf("%s: %s is probed early: %t", transport, name, early)
			}
		}
	}
}

func TestNodeIsExcusedOnlyByItsOwnDatagramsAndReplies(t *testing.T) {
	for _, repliers := range [][]int{{1, 2}, {2}} {
		r := newRig(t, 2, 1, model.Node{})
		r.prober = onlyFirst{r}
		for _, i := range repliers {
			r.box.Put(walk.EchoAnswer{Type: packet.ICMPv6EchoReply, From: packet.IP{Hi: locator(i).Hi}})
		}
		r.run(2, false)
		r.receive(r.now)
		for _, a := range r.asked {
			want := a.Node == "n1" && slices.Contains(repliers, 1)
			if excused := r.Answer(a).Unheard() == 0; excused != want {
				t.Errorf("after replies of the nodes %v, %s is excused: %t", repliers, a.Node, excused)
			}
		}
	}
}
