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

// Two guests have a router's address on another interface, as firewall images with their factory settings do. The
// router has sent no broadcast, so node2 does not know of it, and binds the address.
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

// A guest has a router's address on another interface, and answers requests for it. The case uses four addresses, from
// the number "first" on.
func (l *lanLab) answerHidesNoRouter(first int) {
	strictName, isolatedName := fmt.Sprint("strict", first), fmt.Sprint("isolated", first)
	l.grant(strictName, `"portSecurity": "MACAndIP"`)
	peer := fmt.Sprintf(`{"sameNamespace": true, "podSelector": {"matchLabels": {"app": %q}}}`, isolatedName)
	l.Server.Patch(l.T, lanPath, `{"spec": {"isolation": {"deny": [{"from": [`+peer+`], "to": [{"sameNamespace": true}]}]}}}`)
	defer l.Server.Patch(l.T, lanPath, `{"spec": {"isolation": null}}`)
	router := l.host(fmt.Sprint("router", first), first)
	isolated, _ := l.pod(l.N1, isolatedName, lanAddress(first+1))
	strict, err := l.AddPod(lab.PodOptions{Name: strictName, Node: l.N1, Network: "lan", MAC: fmt.Sprintf("02:00:00:00:05:%02x", first),
		Addresses: []string{lanAddress(first + 2).String()}, Labels: map[string]string{"app": strictName}})
	testkit.Must(l.T, err)
	defer func() { testkit.Must(l.T, l.DeletePod(testkit.Context(l.T), strict)) }()
	l.finds(router, l.far.IP4())

	later := lanAddress(first + 3)
	for _, a := range []netip.Addr{router.IP4(), later} {
		l.Sh(l.far, fmt.Sprintf("ip address add %s/32 dev lo", a))
		defer l.Sh(l.far, fmt.Sprintf("ip address delete %s/32 dev lo", a))
		l.finds(l.laptop, a)
		l.finds(l.near, a)
	}
	// Once the node has stored the later address, it has also seen the answers for that of the router.
	l.waitBound(later)
	for _, member := range []testnet.Commander{strict, isolated} {
		l.succeeds(member, fmt.Sprintf("ip neigh flush to %[1]s; ping -c1 -W1 %[1]s; ip neigh show %[1]s | grep %[2]s", router.IP4(), router.MAC))
	}
	if l.isBound(router.IP4()) {
		l.T.Errorf("the guest has got a Neighbor for the router's address %s", router.IP4())
	}
}

func (l *lanLab) guestsGetBroadcasts() {
	frame := framesOf(l.laptop).UDP(l.T, "ff:ff:ff:ff:ff:ff", lanAddress(255))
	for _, g := range []*lanGuest{l.near, l.far} {
		l.wantArrival(lanFrame{"a broadcast", l.laptop, g.Pod, frame, true})
	}
}
