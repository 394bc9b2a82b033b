// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"net/netip"
	"strings"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
	"picot.dev/picot/test/lab/testnet"
)

// These cases of TestExampleWorksOnAUsualLAN check that hosts speak for themselves.

// trustCache keeps a host from checking the MACs in its neighbour cache.
func (l *lanLab) trustCache(h testnet.Commander) {
	l.Sh(h, "for f in /proc/sys/net/ipv[46]/neigh/*/delay_first_probe_time; do echo 3600 >$f; done")
}

// Each new owner of the addresses announces nothing, and pings the pod.
func (l *lanLab) podFollowsANewOwner() {
	pod, _ := l.pod(l.N1, "fixed", lanAddress(54))
	l.trustCache(pod)
	for _, owner := range []*lab.Pod{l.host("old", 41), l.host("new", 42), l.far.Pod} {
		used := lanAddress(40).String()
		l.Sh(owner, "ip address add "+used+"/32 dev eth0")
		l.succeeds(owner, fmt.Sprintf("ping -c1 -W1 -I %s %s", used, lanAddress(54)))
		l.Sh(owner, "ip address delete "+used+"/32 dev eth0")
	}
}

// The guest has a strict reverse path filter, and no default route on the LAN.
func (l *lanLab) filteringGuestKeepsItsBinding() {
	kept, left := lanAddress(43), lanAddress(44)
	g := l.guest(l.N1, "filter", "")
	testkit.Must(l.T, g.Sysctl("net.ipv4.conf.all.rp_filter=1", "net.ipv4.conf.eth0.rp_filter=1"))
	l.trustCache(g)
	l.Sh(g, fmt.Sprintf("ip address add %s/24 dev eth0; ip address add %s/24 dev eth0", kept, left))
	l.finds(l.laptop, kept, left)
	l.waitBound(kept, left)
	before := l.neighborUID(kept)
	l.Sh(g, fmt.Sprintf("ip address delete %s/24 dev eth0", left))

	// A host claims both addresses. When picot has given one up, it has also decided about the other.
	thief := l.host("thief", 45)
	w := newWire(l.Cluster, thief)
	testkit.Until(l.T, "the address that the guest has left is free", func() bool {
		for _, a := range []netip.Addr{kept, left} {
			w.send(kubelab.Host{MAC: kubelab.ParsedMAC(thief.MAC), V4: a}.GARP(l.T))
		}
		return !l.isBound(left)
	})
	l.finds(l.laptop, kept)
	if l.neighborUID(kept) != before {
		l.T.Errorf("the guest has lost its Neighbor for %s", kept)
	}
}

// Two guests have a router's address on another interface, as firewall images with their factory settings do.
func (l *lanLab) answerMisleadsOnlyTheAsker() {
	router := l.host("uplink", 46)
	client := l.leasedGuest(l.N1, "surfer")
	l.trustCache(client)
	l.finds(client, router.IP4())
	for _, g := range []*lanGuest{l.near, l.far} {
		l.Sh(g, fmt.Sprintf("ip address add %s/32 dev lo", router.IP4()))
		defer l.Sh(g, fmt.Sprintf("ip address delete %s/32 dev lo", router.IP4()))
	}
	l.finds(l.laptop, router.IP4())
	l.waitBound(router.IP4())

	// Once the client reaches a later pod, its node has also handled the router's address.
	l.pod(l.N2, "later", lanAddress(47))
	l.finds(client, lanAddress(47))
	if entry := l.Sh(client, "ip neigh show "+router.IP4().String()); !strings.Contains(entry, router.MAC) {
		l.T.Errorf("the client has %q, want the MAC %s", entry, router.MAC)
	}
}

func (l *lanLab) guestsGetBroadcasts() {
	frame := framesOf(l.laptop).UDP(l.T, "ff:ff:ff:ff:ff:ff", lanAddress(255))
	for _, g := range []*lanGuest{l.near, l.far} {
		l.wantArrival(lanFrame{"a broadcast", l.laptop, g.Pod, frame, true})
	}
}
