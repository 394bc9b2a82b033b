// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// plainSwitch is the spec of a Network without prefixes. The label "kind" selects the members with other rights.
const plainSwitch = `portSecurity: MAC
dhcp: {server: Network, routerAdvertisements: Network}
grants:
- {namespaces: [default], podLabels: {kind: router}, roles: [DHCPServer, Router]}
- {namespaces: [default], podLabels: {kind: strict}, portSecurity: MACAndIP}`

// switchLab has guests on a plain switch with two nodes, or on a Linux bridge as the control.
type switchLab struct {
	*kubelab.Cluster
	bridge  *lab.Switch
	guests  int
	network string // "red" if it is empty
}

// guest adds a guest without addresses. It has a strict reverse path filter and no default route.
func (l *switchLab) guest(n *lab.Node, kind string) *lab.Pod {
	l.guests++
	name := fmt.Sprint(kind, l.guests)
	mac := fmt.Sprintf("02:00:00:00:01:%02x", l.guests)
	var p *lab.Pod
	var err error
	if l.bridge != nil {
		p, err = l.bridge.AddHost(name, mac)
	} else {
		p, err = l.AddPod(lab.PodOptions{
			Name: name, Node: n, Network: cmp.Or(l.network, "red"), MAC: mac, Labels: map[string]string{"kind": kind}, Spec: "autoconfigureIPv6: true",
		})
	}
	testkit.Must(l.T, err)
	if l.bridge == nil {
		l.WantReady(p)
	}
	l.Sh(p.Host, "sysctl -w net.ipv4.conf.all.rp_filter=1")
	return p
}

// configure adds addresses to a guest, which does not announce them. It returns them without their prefix lengths.
func (l *switchLab) configure(p *lab.Pod, prefixes ...string) (addresses []netip.Addr) {
	for _, text := range prefixes {
		a := netip.MustParsePrefix(text).Addr()
		if a.Is6() {
			text += " nodad"
		}
		l.Sh(p.Host, "ip address add dev eth0 "+text)
		addresses = append(addresses, a)
	}
	return addresses
}

func TestNetworkWithoutPrefixesIsAPlainSwitch(t *testing.T) {
	t.Parallel()
	testkit.RequireRoot(t)
	testkit.RequireTool(t, "dnsmasq", "dhclient", "arping")
	for _, name := range []string{"bridge", "picot"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := &switchLab{Cluster: kubelab.New(t)}
			if name == "bridge" {
				plain, err := lab.New(context.Background(), lab.Options{})
				testkit.Must(t, err)
				t.Cleanup(func() { testkit.Must(t, plain.Close()) })
				l.bridge, err = plain.AddSwitch()
				testkit.Must(t, err)
			} else {
				testkit.Must(t, l.AddNetwork("red", 100, nil, plainSwitch))
				l.StartAgents(0)
			}
			l.silentGuestsAreFound()
			l.idleGuestDefendsItsAddress()
			l.guestRoutesBetweenSubnets()
			l.guestServesDHCP()
			if l.bridge == nil {
				wantNoAlarm(l.Cluster)
			}
		})
	}
}

func (l *switchLab) silentGuestsAreFound() {
	client := l.guest(l.N1, "guest")
	silent := l.guest(l.N2, "guest")
	bystander := l.guest(l.N2, "guest")
	// The first subnet is a usual range for a cluster's pods. The others are a /23, an upper /25 and a /29.
	l.configure(client, "10.244.0.5/24", "10.9.0.5/23", "192.168.50.130/25", "172.16.0.9/29", "fd00:244::5/64")
	// In the /23, the first address of the silent guest's /24 belongs to a host, and so does the nearest address.
	others := l.configure(bystander, "10.9.1.0/23", "10.9.1.6/23")
	addresses := l.configure(silent, "10.244.0.7/24", "10.9.1.7/23", "192.168.50.200/25", "172.16.0.14/29", "fd00:244::7/64")
	waitAnswers(l.Cluster, "a silent guest", client, addresses...)

	// Only picot's link-local addresses may be at its MAC.
	for _, p := range []*lab.Pod{client, silent, bystander} {
		for entry := range strings.Lines(l.Sh(p.Host, "ip -4 neighbour show")) {
			if strings.Contains(entry, model.ReservedMAC().String()) && !strings.HasPrefix(entry, "169.254.") {
				l.T.Errorf("%s has the ARP entry %s", p.Name, entry)
			}
		}
	}
	waitAnswers(l.Cluster, "its silent neighbours", silent, others...)

	// The guest ignores a sender that is one of its own addresses.
	aliases := l.configure(silent, "10.244.0.101/24", "10.244.0.102/24")
	waitAnswers(l.Cluster, "adjacent addresses", client, aliases[0])
}

// picot answers duplicate address detection only after the owner has reacted to a probe.
func (l *switchLab) idleGuestDefendsItsAddress() {
	owner := l.guest(l.N2, "guest")
	rival := l.guest(l.N1, "guest")
	addresses := l.configure(owner, "192.168.60.200/25")
	l.Sh(owner.Host, "arping -U -c1 -I eth0 192.168.60.200")
	if l.bridge == nil {
		waitBound(l.Cluster, owner.MAC, addresses...)
	}
	// For a short time, picot takes the owner's last frame as the answer.
	for range 3 {
		succeeds(l.Cluster, rival, "sleep 1; ! arping -D -c1 -w1 -I eth0 192.168.60.200")
	}
}

func (l *switchLab) guestRoutesBetweenSubnets() {
	router := l.guest(l.N1, "router")
	left := l.guest(l.N1, "guest")
	right := l.guest(l.N2, "guest")
	l.Sh(router.Host, "sysctl -w net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1")
	l.configure(router, "10.1.0.1/24", "10.2.0.1/24", "fd00:1::1/64", "fd00:2::1/64")
	l.configure(left, "10.1.0.9/24", "fd00:1::9/64")
	addresses := l.configure(right, "10.2.0.9/24", "fd00:2::9/64")
	l.Sh(left.Host, "ip route add default via 10.1.0.1", "ip route add default via fd00:1::1")
	l.Sh(right.Host, "ip route add default via 10.2.0.1", "ip route add default via fd00:2::1")
	waitAnswers(l.Cluster, "through a router", left, addresses...)
	for _, a := range addresses {
		testkit.Must(l.T, lab.Upload(left, right, a, 1<<20))
	}
}

func (l *switchLab) guestServesDHCP() {
	server := l.guest(l.N1, "router")
	peer := l.guest(l.N1, "guest")
	client := l.guest(l.N2, "guest")
	l.configure(server, "10.3.0.1/24", "fd00:3::1/64")
	l.configure(peer, "10.3.0.2/24", "fd00:3::2/64")
	serve(l.Cluster, server, "dnsmasq", strings.Fields("--no-daemon --conf-file=/dev/null --port=0 --leasefile-ro --log-dhcp --interface=eth0"+
		" --no-ping --dhcp-range=10.3.0.200,10.3.0.200 --dhcp-range=fd00:3::200,fd00:3::200 --enable-ra --ra-param=*,4,1800")...)
	dir := l.T.TempDir()
	script := filepath.Join(dir, "script")
	config := filepath.Join(dir, "config")
	testkit.WriteProgram(l.T, script, []byte(leaseScript))
	testkit.Must(l.T, os.WriteFile(config, []byte("initial-interval 1; backoff-cutoff 2; retry 1;\n"), 0o600))
	for _, family := range []string{"-4", "-6"} {
		serve(l.Cluster, client, "dhclient", family, "-d", "--no-pid", "-sf", script, "-cf", config, "-lf", filepath.Join(dir, "leases"+family), "eth0")
	}
	waitAnswers(l.Cluster, "a guest with leases", peer, netip.MustParseAddr("10.3.0.200"), netip.MustParseAddr("fd00:3::200"))
}

func TestPlainSwitchKeepsItsGuarantees(t *testing.T) {
	t.Parallel()
	l := &switchLab{Cluster: kubelab.NewWith(t, apitest.Options{})}
	l.Server.InstallPolicies(t)
	testkit.Must(t, l.AddNetwork("red", 100, nil, plainSwitch+`
isolation:
  deny:
  - from: [{namespaceSelector: {}, podSelector: {matchLabels: {kind: isolated}}}]
    to: [{namespaceSelector: {}, podSelector: {matchLabels: {kind: db}}}]`))
	l.StartAgents(0)
	db := l.guest(l.N2, "db")
	web := l.guest(l.N1, "web")
	isolated := l.guest(l.N1, "isolated")
	other := l.guest(l.N1, "guest")
	addresses := l.configure(db, "10.7.0.1/16", "fd00:7::1/64")
	l.configure(web, "10.7.0.2/16", "fd00:7::2/64")
	l.configure(isolated, "10.7.0.3/16", "fd00:7::3/64")
	l.configure(other, "10.7.0.4/16", "fd00:7::4/64")
	waitAnswers(l.Cluster, "without a policy", web, addresses...)
	waitAnswers(l.Cluster, "without a policy", other, addresses...)

	t.Log("an isolation rule holds")
	for _, a := range addresses {
		l.Sh(isolated.Host, fmt.Sprint("ip neighbour replace ", a, " lladdr ", db.MAC, " dev eth0"))
	}
	counters := outsideLab{Cluster: l.Cluster}
	for _, a := range addresses {
		before := counters.dropped(l.N1, "segment_denied")
		testkit.Until(t, "the rule to drop a packet", func() bool {
			if kubelab.Answered(isolated, a, 80, 100*time.Millisecond) {
				t.Fatalf("the isolated guest reaches %s", a)
			}
			return counters.dropped(l.N1, "segment_denied") > before
		})
	}

	t.Log("a member with MACAndIP cannot take a guest's address, and an Event explains that")
	strict := l.guest(l.N1, "strict")
	probes := countProbes(l.Cluster, strict)
	l.configure(strict, "10.7.0.1/16", "fd00:7::1/64")
	l.Eventually("an Event that names the setting", func() error {
		l.Sh(strict.Host, "ping -c1 -W0.2 10.7.0.2 || true", "ping -c1 -W0.2 fd00:7::2 || true")
		var events corev1.EventList
		l.Read("/api/v1/namespaces/default/events?fieldSelector=involvedObject.name="+strict.Name, &events)
		for _, e := range events.Items {
			if strings.Contains(e.Message, "portSecurity: MAC") {
				t.Log(e.Reason, e.Message)
				return nil
			}
		}
		return fmt.Errorf("the Events are %v", l.EventReasons(strict.Name))
	})
	for _, a := range addresses {
		if n := l.Neighbor(a); n == nil || string(n.Status.MAC) != db.MAC {
			t.Errorf("the Neighbor of %s is %+v", a, n)
		}
	}
	if n := probes.Load(); n > 0 {
		t.Errorf("the member with MACAndIP has got %d probes", n)
	}

	t.Log("a selector matches members, whichever addresses they use")
	l.AddPolicy("db", `podSelector: {matchLabels: {kind: db}}, ingress: [{from: [{podSelector: {matchLabels: {kind: web}}}], ports: [{port: 80}]},`+
		` {from: [{ipBlock: {cidr: 10.7.9.0/24}}, {ipBlock: {cidr: "fd00:7::9:0/112"}}], ports: [{port: 81}]}]`)
	waitDenied(l.Cluster, other, addresses, 80)
	wantDenied(l.Cluster, web, addresses, 81)
	l.WaitAllowed(web, addresses, 80)

	t.Log("a guest passes an ipBlock by choosing a free address in it, even before picot has learned that")
	for i, from := range l.configure(other, "10.7.9.4/16", "fd00:7::9:4/64") {
		l.Sh(other.Host, fmt.Sprint("ip neighbour replace ", addresses[i], " lladdr ", db.MAC, " dev eth0"),
			fmt.Sprint("ip route add ", addresses[i], " dev eth0 src ", from))
	}
	l.WaitAllowed(other, addresses, 81)
	wantDenied(l.Cluster, other, addresses, 80)
}
