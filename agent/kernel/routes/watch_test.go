// SPDX-License-Identifier: Apache-2.0

package routes

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

func TestRepeatedNeighborMessageIsNoChange(t *testing.T) {
	message := func(state uint16, mac byte) []byte {
		return slices.Concat(ndmsg{index: 2, state: state}.Serialize(),
			nl.NewRtAttr(netlink.NDA_DST, netip.MustParseAddr("fe80::2").AsSlice()).Serialize(),
			nl.NewRtAttr(netlink.NDA_LLADDR, []byte{2, 0, 0, 0, 0, mac}).Serialize())
	}
	f := filter{Neighbor: func(NeighborKey) bool { return true }, last: map[NeighborKey]Neighbor{}}
	for _, step := range []struct {
		what string
		kind uint16
		body []byte
		want bool
	}{
		{"no answer", unix.RTM_NEWNEIGH, message(netlink.NUD_FAILED, 0), true},
		{"no answer again", unix.RTM_NEWNEIGH, message(netlink.NUD_FAILED, 0), false},
		{"an answer", unix.RTM_NEWNEIGH, message(netlink.NUD_REACHABLE, 1), true},
		{"the same MAC", unix.RTM_NEWNEIGH, message(netlink.NUD_STALE, 1), false},
		{"another MAC", unix.RTM_NEWNEIGH, message(netlink.NUD_STALE, 2), true},
		{"deleted", unix.RTM_DELNEIGH, message(netlink.NUD_STALE, 2), true},
		{"created again", unix.RTM_NEWNEIGH, message(netlink.NUD_STALE, 2), true},
		{"messages lost", unix.NLMSG_OVERRUN, nil, true},
		{"the first message after the loss", unix.RTM_NEWNEIGH, message(netlink.NUD_STALE, 2), true},
	} {
		if got := f.concerns(step.kind, step.body); got != step.want {
			t.Errorf("%s: signalled %t, want %t", step.what, got, step.want)
		}
	}
}
