// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
	"picot.dev/picot/test/lab/testnet"
)

// The cases share one lab. Each also runs alone.
func TestExampleWorksOnAUsualLAN(t *testing.T) {
	t.Parallel()
	requireEverydayPrograms(t)
	cases := []struct {
		name      string
		run       func(*lanLab)
		onlyPicot bool
	}{
		{"all reach the guests", (*lanLab).allReachTheGuests, false},
		{"mDNS finds a guest", (*lanLab).mDNSFindsAGuest, false},
		{"a new prefix works", (*lanLab).newPrefixWorks, false},
		{"silent guests find each other in any subnet", (*lanLab).silentGuestsFindEachOther, false},
		{"a pod has a fixed address", (*lanLab).podHasAFixedAddress, false},
		{"a pod follows the new owner of an address", (*lanLab).podFollowsANewOwner, false},
		{"a reverse path filter loses no binding", (*lanLab).filteringGuestKeepsItsBinding, true},
		{"an answer misleads only the asker", (*lanLab).answerMisleadsOnlyTheAsker, false},
		{"an answer hides no router", func(l *lanLab) { l.answerHidesNoRouter(70) }, true},
		{"guests get broadcasts", (*lanLab).guestsGetBroadcasts, false},
		{"a guest migrates", (*lanLab).guestMigrates, false},
		{"a guest binds nothing that it forwards", (*lanLab).guestBindsNothingThatItForwards, false},
		{"an imported VM is the DHCP server", (*lanLab).importedVMServesDHCP, false},
		{"a strict member keeps its guarantees", (*lanLab).strictMemberKeepsItsGuarantees, true},
		{"members follow VRRP", (*lanLab).membersFollowVRRP, false},
		{"a lease needs no API server", (*lanLab).leaseNeedsNoAPIServer, false},
		// The last cases leave prefixes in the Network.
		{"a range hides no host", (*lanLab).rangeHidesNoHost, true},
		{"with prefixes too, an answer hides no router", func(l *lanLab) {
			l.listPrefixes()
			l.answerHidesNoRouter(80)
		}, true},
		{"listed prefixes are an allow-list", (*lanLab).prefixesAreAnAllowList, true},
	}
	for name, control := range map[string]bool{"bridge": true, "picot": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLANLab(t, control)
			l.near = l.leasedGuest(l.N1, "near")
			l.far = l.leasedGuest(l.N2, "far")
			for _, c := range cases {
				if !control || !c.onlyPicot {
					t.Run(c.name, func(t *testing.T) { c.run(l.in(t)) })
				}
			}
		})
	}
}

func (l *lanLab) allReachTheGuests() {
	for _, g := range []*lanGuest{l.near, l.far} {
		l.finds(l.laptop, g.Addresses...)
		l.finds(l.N1, g.IP4())
		l.finds(g, l.router.Addresses...)
	}
	l.finds(l.near, l.far.Addresses...)
	for i, a := range l.far.Addresses {
		testkit.Must(l.T, lab.Upload(l.laptop, l.far.Pod, a, 1<<20))
		testkit.Must(l.T, lab.Upload(l.far.Pod, l.near.Pod, l.near.Addresses[i], 1<<20))
	}
	if !l.control {
		wantNoAlarm(l.Cluster)
		wantNoForgeryCounted(l.Cluster)
	}
}

func (l *lanLab) mDNSFindsAGuest() {
	serve(l.Cluster, l.far.Pod, "env", "testdata/program", "avahi", "a")
	for _, from := range []*lab.Pod{l.laptop, l.near.Pod} {
		l.Sh(from, fmt.Sprintf("IPV4_OF_A=%s IPV6_OF_A=%s exec testdata/program avahi b", l.far.IP4(), l.far.IP6()))
	}
}

func (l *lanLab) newPrefixWorks() {
	const prefix = "2001:db8:2::"
	l.Sh(l.router, "ip address add "+prefix+"254/64 dev eth0") // dnsmasq advertises the prefixes of its device
	l.finds(l.router, slaacAddress(prefix, l.near.MAC))
	l.finds(l.near, slaacAddress(prefix, l.far.MAC))
	l.finds(l.laptop, slaacAddress(prefix, l.far.MAC))
}

func (l *lanLab) silentGuestsFindEachOther() {
	l.addAddresses(l.near, "eth0", 1, 1)
	l.finds(l.near, l.addAddresses(l.far, "eth0", 1, 2)...)
	l.finds(l.near, l.addAddresses(l.guest(l.N1, "beside", ""), "eth0", 1, 3)...)
}

func (l *lanLab) leaseNeedsNoAPIServer() {
	l.Proxies.Cut()
	defer l.Proxies.Restore()
	before := l.far.IP4()
	l.lease(l.far.Pod, "reinstalled")
	if l.far.IP4() == before {
		l.T.Fatalf("the guest got %s again", before)
	}
	l.finds(l.laptop, l.far.IP4())
	l.finds(l.far, l.router.IP4())
}

func (l *lanLab) podHasAFixedAddress() {
	address := lanAddress(53)
	pod, mac := l.pod(l.N1, "dns", address)
	for _, from := range []testnet.Commander{l.laptop, l.near, l.far} {
		l.finds(from, address, slaacAddress(lanPrefix6, mac))
	}
	l.finds(pod, l.router.Addresses...)
	if !l.control {
		l.AttachAll([]*kubelab.Member{l.member(l.N2, "bare")})
		wantPodEvent(l.Cluster, "bare", string(finding.NoAddress), "")
	}
}

func (l *lanLab) guestMigrates() {
	g := l.leasedGuest(l.N1, "mover")
	clients := []*lab.Pod{l.laptop, l.near.Pod, l.far.Pod}
	for _, from := range clients {
		l.finds(from, g.Addresses...)
	}
	source := g.launcher
	l.runAt(g, l.N2, "mover-target")
	stop := newWire(l.Cluster, g.Pod).repeat(100*time.Millisecond, kubelab.Host{MAC: kubelab.ParsedMAC(g.MAC)}.RARP(l.T))
	for _, from := range clients {
		l.Reaches(from, g.Pod)
	}
	stop()
	if !l.control {
		l.StopPod(source.Member)
	}
	for _, from := range clients {
		l.finds(from, g.Addresses...)
	}
}

func (l *lanLab) guestBindsNothingThatItForwards() {
	g := l.leasedGuest(l.N2, "vpn")
	l.finds(l.laptop, g.Addresses...)
	l.Sh(g, "sysctl -w net.ipv4.ip_forward=1 net.ipv6.conf.eth0.accept_ra=2 net.ipv6.conf.all.forwarding=1", "ip link add br0 up type bridge")
	inner, err := (&lab.Switch{Host: g.Host}).AddHost("inner", "02:00:00:00:06:01")
	testkit.Must(l.T, err)
	gateways := l.addAddresses(g, "br0", 2, 1)
	forwarded := l.addAddresses(inner, "eth0", 2, 2)
	for i, a := range forwarded {
		l.Sh(inner, "ip route add default via "+gateways[i].String())
		for _, peer := range []*lab.Pod{l.laptop, l.near.Pod} {
			l.succeeds(peer, fmt.Sprintf("ip route add %s via %s", a, g.Addresses[i]))
			l.finds(inner, peer.Addresses[i])
		}
	}
	if l.control {
		return
	}
	// Once the node has stored these later addresses, it has also seen the forwarded packets.
	own := l.addAddresses(g, "eth0", 3, 1)
	l.finds(g, l.addAddresses(l.near, "eth0", 3, 2)...)
	l.waitBound(own...)
	if slices.ContainsFunc(forwarded, l.isBound) {
		l.T.Errorf("one of %v is bound: %+v", forwarded, l.Stored())
	}
}

func (l *lanLab) importedVMServesDHCP() {
	l.grant("imported", `"roles": ["DHCPServer"]`)
	g := l.guest(l.N2, "imported", "00:50:56:00:00:10")
	l.Sh(g, "ip address add 198.18.0.10/24 dev eth0")
	serve(l.Cluster, g.Pod, "dnsmasq", strings.Fields(dnsmasqArgs+" --dhcp-range=198.18.0.150,198.18.0.150")...)
	client, err := l.sw.AddHost("phone", unservedMAC)
	testkit.Must(l.T, err)
	l.lease(client, "phone")
	l.finds(client, lanAddress(10))
	l.finds(l.near, lanAddress(150))
}

// listPrefixes gives the Network prefixes, and a range that contains the router. It returns once both nodes use them.
func (l *lanLab) listPrefixes() {
	l.Server.Patch(l.T, lanPath, `{"spec": {"prefixes": ["198.18.0.0/24", "fd00:1::/64"], "allocation": {"ranges": ["198.18.0.192/26"]}}}`)
	for _, n := range l.Nodes() {
		testkit.Until(l.T, n.Name+" has the prefixes", func() bool {
			s, err := n.Status(testkit.Context(l.T))
			return err == nil && len(s.Networks) == 1 && len(s.Networks[0].Prefixes) == 2
		})
	}
}

func (l *lanLab) rangeHidesNoHost() {
	printer := l.host("printer", 200)
	l.listPrefixes()
	pod, _ := l.pod(l.N1, "ranged", lanAddress(201))
	for _, from := range []testnet.Commander{l.near, l.leasedGuest(l.N2, "late"), pod} {
		l.finds(from, printer.IP4(), l.router.IP4())
	}

	l.T.Log("a pod gets the printer's address")
	l.pod(l.N2, "clash", printer.IP4())
	l.Eventually("an Event with the printer's address and MAC", func() error {
		l.Sh(printer, "ip neigh flush dev eth0; ping -c1 -W0.2 "+l.router.IP4().String()+" || true")
		var events corev1.EventList
		l.Read("/api/v1/events?fieldSelector=type=Warning", &events)
		var got []string
		for _, e := range events.Items {
			if strings.Contains(e.Message, printer.IP4().String()) && strings.Contains(e.Message, printer.MAC) {
				return nil
			}
			got = append(got, e.Message)
		}
		return fmt.Errorf("got %q", got)
	})
}
