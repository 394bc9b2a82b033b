// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// The programs of TestEverydayProgramsWorkOnALinuxBridge also work if either host is outside, behind a snooping switch.
func TestEverydayProgramsWorkWithAHostOutside(t *testing.T) {
	t.Parallel()
	requireEverydayPrograms(t)
	for i, inside := range everydayHosts {
		t.Run(inside.name+" is the member", func(t *testing.T) {
			t.Parallel()
			c := kubelab.New(t)
			sw, err := c.AddSwitch()
			testkit.Must(t, err)
			c.Sh(sw.Host, "ip link set br0 type bridge mcast_query_response_interval 10", "ip link set br0 type bridge mcast_querier 1")
			var hosts [2]*lab.Pod
			outside := everydayHosts[1-i]
			hosts[1-i], err = sw.AddHost("outside", outside.mac, outside.v4, outside.v6)
			testkit.Must(t, err, c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, fmt.Sprintf(
				"allocation: {ranges: [10.0.0.%d/32, 'fd00:10::%s/128']}\nexternal: {device: ext0}\nmulticast: GroupsAndBroadcasts", 10+i, inside.name)))
			hosts[i] = c.NewPod(c.N1, inside.name)
			for _, h := range hosts {
				c.Sh(h.Host, "sysctl -w net.ipv6.conf.eth0.keep_addr_on_down=1", "ip link set eth0 down", "ip link set eth0 name net1 up")
			}
			testkit.Must(t, c.N1.Start(testkit.Context(t)))
			c.Reaches(hosts[0], hosts[1])
			// OSPF comes last, because it leaves a firewall.
			for _, program := range []string{"avahi", "iperf", "wakeonlan", "etherwake", "ping", "ospf"} {
				t.Log("running", program)
				serve(c, hosts[0], "env", "testdata/program", program, "a")
				_, err := hosts[1].Run(testkit.Context(t), "testdata/program", program, "b")
				testkit.Must(t, err)
			}
		})
	}
}

// parseMessage returns the ARP or ND message in a frame, or the zero value.
func parseMessage(frame []byte) arpnd.Message {
	var l packet.Layout
	var m arpnd.Message
	if !packet.Parse(frame, &l) || arpnd.Parse(frame, &l, &m) != arpnd.OK {
		return arpnd.Message{}
	}
	return m
}

// countAnnouncements counts the gratuitous ARPs for ip that a host receives from the given sender.
func countAnnouncements(c *kubelab.Cluster, host, sender *lab.Pod, ip string) *atomic.Int64 {
	var count atomic.Int64
	newWire(c, host).onFrame(func(b []byte) {
		m := parseMessage(b)
		if m.Announcement && m.Target.String() == ip && net.HardwareAddr(b[6:12]).String() == sender.MAC {
			count.Add(1)
		}
	})
	return &count
}

func TestEachAnnouncementArrivesOnceWithoutTheAPIServer(t *testing.T) {
	t.Parallel()
	testkit.RequireTool(t, "arping")
	const address, times = "10.0.0.50", 6
	for name, spec := range map[string]string{"default": "", "multicast": "multicast: Groups"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newOutsideLab(kubelab.New(t), spec)
			virtual := func(o *lab.PodOptions) { o.Spec = "virtualAddresses: [" + address + "]" }
			old := l.NewPod(l.N1, "c", virtual)
			next := l.NewPod(l.N2, "d", virtual)
			router := l.host(254)
			l.StartAgents(2)
			l.Sh(old.Host, "ip addr add "+address+"/24 dev eth0", "arping -U -c1 -I eth0 "+address)
			counts := map[*lab.Pod]*atomic.Int64{}
			for _, host := range []*lab.Pod{router, l.near, l.far} {
				l.Reaches(next, host)
				succeeds(l.Cluster, host, "ping -c1 -W1 "+address)
				counts[host] = countAnnouncements(l.Cluster, host, next, address)
			}

			l.Proxies.Cut()
			t.Log("the address moves")
			l.Sh(old.Host, "ip addr del "+address+"/24 dev eth0")
			l.Sh(next.Host, "ip addr add "+address+"/24 dev eth0")
			// With a higher count, arping omits a frame for each second in which it does not get to run.
			for range times {
				l.Sh(next.Host, "arping -U -c1 -I eth0 "+address)
			}
			for host, count := range counts {
				testkit.Until(t, host.Name+" has all announcements", func() bool { return count.Load() >= times })
				succeeds(l.Cluster, host, "ping -c1 -W1 "+address)
				if got := count.Load(); got != times {
					t.Errorf("%s got %d announcements, want %d", host.Name, got, times)
				}
			}
		})
	}
}

// The clients send nothing after their first ping, so only an announcement can change their caches.
func TestMembersFollowTheAddressOfAHostOutside(t *testing.T) {
	t.Parallel()
	testkit.RequireTool(t, "arping")
	const address = "10.0.0.250"
	l := newOutsideLab(kubelab.New(t), "portSecurity: MAC")
	holders := []*lab.Pod{l.host(201), l.host(202), l.NewPod(l.N1, "c")}
	l.begin()
	for i, holder := range holders {
		l.Sh(holder.Host, "ip addr add "+address+"/24 dev eth0", "arping -U -c1 -I eth0 "+address)
		for _, client := range []*lab.Pod{l.near, l.far} {
			if i == 0 {
				succeeds(l.Cluster, client, "ping -c1 -W1 "+address)
			}
			succeeds(l.Cluster, client, "ip neigh show "+address+" | grep "+holder.MAC)
		}
		l.Sh(holder.Host, "ip addr del "+address+"/24 dev eth0")
	}
}

func TestAMemberServesAddressesToAHostOutside(t *testing.T) {
	t.Parallel()
	testkit.RequireTool(t, "dnsmasq", "dhclient", "rdisc6")
	l := newOutsideLab(kubelab.New(t), "portSecurity: MAC\ndhcp: {server: Network, routerAdvertisements: Network}\n"+
		"grants: [{namespaces: [default], roles: [DHCPServer, Router]}]")
	client := l.host(201)
	l.Sh(client.Host, "ip addr flush dev eth0 scope global")
	l.begin()
	serve(l.Cluster, l.far, "dnsmasq", strings.Fields("--no-daemon --conf-file=/dev/null --port=0 --leasefile-ro --interface=eth0 --no-ping"+
		" --dhcp-broadcast --dhcp-range=10.0.0.100,10.0.0.100 --dhcp-range=fd00:10::100,fd00:10::100 --enable-ra")...)
	succeeds(l.Cluster, client, "rdisc6 -1 eth0 | grep fd00:10::/64")
	dir := t.TempDir()
	script := filepath.Join(dir, "script")
	config := filepath.Join(dir, "config")
	testkit.WriteProgram(t, script, []byte(leaseScript))
	testkit.Must(t, os.WriteFile(config, []byte("initial-interval 1; backoff-cutoff 2; retry 1;\n"), 0o600))
	for _, family := range []string{"-4", "-6"} {
		serve(l.Cluster, client, "dhclient", family, "-d", "--no-pid", "-sf", script, "-cf", config, "-lf", filepath.Join(dir, "leases"+family), lab.PodDevice)
	}
	succeeds(l.Cluster, client, "ping -c1 -W1 -I 10.0.0.100 10.0.0.10; ping -c1 -W1 -I fd00:10::100 fd00:10::a")
}
