// SPDX-License-Identifier: Apache-2.0

package gateway

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/ovn"
)

// deliveries lists the devices to which a traced packet is sent, each with the number of VLAN tags that it gained.
func deliveries(trace string) (out []string) {
	_, actions, _ := strings.Cut(trace, "Datapath actions: ")
	for arguments := regexp.MustCompile(`\([^()]*\)`); arguments.MatchString(actions); {
		actions = arguments.ReplaceAllString(actions, "")
	}
	actions, _, _ = strings.Cut(actions, "\n")
	tags := 0
	for action := range strings.SplitSeq(actions, ",") {
		switch action {
		case "push_vlan":
			tags++
		case "pop_vlan":
			tags--
		case "ct", "ct_clear", "set", "userspace", "drop":
		default:
			out = append(out, fmt.Sprintf("%s%+d", action, tags))
		}
	}
	slices.Sort(out)
	return out
}

// picot's flows send multicast ARP and NDP to the same devices as the switch's own flooding, with the same tags, and
// the switch still learns the sender. Only the followers are left out.
func TestLabMulticastMissesOnlyTheFollowers(t *testing.T) {
	t.Parallel()
	for vlan, tag := range map[int]string{0: "", 100: ",dl_vlan=100"} {
		t.Run(fmt.Sprint("VLAN ", vlan), func(t *testing.T) {
			r := newLab(t, ovn.Options{UDNs: 3, VLAN: vlan, NoPods: true}, "gate-off")
			for port, setting := range map[string]string{"trunk": "tag=[]", "in100": "tag=100", "in200": "tag=200"} {
				r.VSCtl("add-port", "breth0", port, setting, "--", "set", "interface", port, "type=internal")
			}
			follower := fmt.Sprint(r.Patches("breth0")[ovn.PatchName("breth0", "1")])
			senders := []struct {
				port, mac string
				steered   bool
			}{
				{"phys0" + tag, macA, true},
				{"trunk" + tag, macB, true},
				{follower + tag, ovn.NodeMAC, true},
				{"LOCAL", ovn.NodeMAC, true},
				{"phys0,dl_vlan=200", macA, false},
				{"in200", ovn.NodeMAC, false},
			}
			send := func(wantSteered bool) (all string) {
				for _, s := range senders {
					for _, kind := range []string{"ff:ff:ff:ff:ff:ff,arp,arp_op=1", "33:33:ff:00:00:09,icmp6,icmpv6_type=135"} {
						packet := fmt.Sprintf("in_port=%s,dl_src=%s,dl_dst=%s", s.port, s.mac, kind)
						trace := r.TraceAndLearn("breth0", packet)
						if n := strings.Count(trace, `bridge("br-int")`); (n == 1) != (wantSteered && s.steered) {
							t.Errorf("%s enters %d routers", packet, n)
						}
						all += fmt.Sprintln(packet, deliveries(trace))
					}
				}
				return all
			}
			control := filepath.Join(r.cfg.OVSRunDir, "ovs-vswitchd.ctl")
			want := send(false)
			r.start(Inputs{})
			r.Run("ovs-appctl", "-t", control, "fdb/flush", "breth0")
			if got := send(true); got != want {
				t.Errorf("with picot:\n%swithout:\n%s", got, want)
			}
			if table := r.Run("ovs-appctl", "-t", control, "fdb/show", "breth0"); !strings.Contains(table, fmt.Sprintf(" %d  %s", vlan, macB)) {
				t.Errorf("the switch has not learned %s:\n%s", macB, table)
			}

			// Flows cannot name a port with a list of VLANs, so the switch floods again.
			named := r.ownFlows("breth0")
			r.VSCtl("set", "port", "trunk", "trunks=0,100,200")
			testkit.Until(t, "the flows change", func() bool { return r.ownFlows("breth0") != named })
			if got := send(false); got != want {
				t.Errorf("with a list of VLANs:\n%swithout picot:\n%s", got, want)
			}

			// The same holds for an access port of VLAN 0, which must get no tagged frame.
			flooding := r.ownFlows("breth0")
			r.VSCtl("clear", "port", "trunk", "trunks")
			testkit.Until(t, "the flows name the ports", func() bool { return r.ownFlows("breth0") == named })
			r.VSCtl("set", "port", "trunk", "tag=0")
			testkit.Until(t, "the flows flood", func() bool { return r.ownFlows("breth0") == flooding })
		})
	}
}

// Other broadcasts and multicast also miss only the followers. picot overrides neither the flows of other programs, nor
// the switch's rules for link protocols and its multicast snooping.
func TestLabOtherGroupsMissOnlyTheFollowers(t *testing.T) {
	t.Parallel()
	const all = "ff:ff:ff:ff:ff:ff"
	cases := []struct {
		name, from, to   string
		steered, snooped bool
	}{
		{name: "DHCP answer", from: "phys0", to: all + ",udp,udp_dst=68", steered: true},
		{name: "DHCP request", from: "trunk", to: all + ",udp,udp_dst=67", steered: true},
		{name: "RARP from an access port", from: "LOCAL", to: all + ",rarp", steered: true},
		{name: "IPv4 group", from: "phys0", to: "01:00:5e:01:01:01,udp,nw_dst=239.1.1.1", steered: true, snooped: true},
		{name: "IPv6 group", from: "phys0", to: "33:33:00:00:00:07,udp6,ipv6_dst=ff05::7", steered: true, snooped: true},
		{name: "spanning tree", from: "trunk", to: "01:80:c2:00:00:00"},
		{name: "LLDP", from: "phys0", to: "01:80:c2:00:00:0e,dl_type=0x88cc"},
		{name: "PVST+", from: "trunk", to: "01:00:0c:cc:cc:cd"},
		{name: "flow of ovn-kubernetes", from: "LOCAL", to: all + ",udp,udp_dst=67"},
		{name: "flow of an administrator", from: "phys0", to: all + ",udp,udp_dst=9"},
	}
	for vlan, tag := range map[int]string{0: "", 100: ",dl_vlan=100"} {
		t.Run(fmt.Sprint("VLAN ", vlan), func(t *testing.T) {
			r := newLab(t, ovn.Options{UDNs: 2, VLAN: vlan, NoPods: true}, "gate-off")
			for port, setting := range map[string]string{"trunk": "tag=[]", "in100": "tag=100", "in200": "tag=200"} {
				r.VSCtl("add-port", "breth0", port, setting, "--", "set", "interface", port, "type=internal")
			}
			r.VSCtl("set", "bridge", "breth0", "other_config:mcast-snooping-disable-flood-unregistered=true")
			r.Run("ovs-ofctl", "add-flow", "unix:"+r.Mgmt("breth0"), "priority=5,udp,udp_dst=9,actions=drop")
			senders := map[string]string{"phys0": macA + tag, "trunk": macB + tag, "LOCAL": ovn.NodeMAC}
			send := func(from, to string) (devices []string, routers int) {
				trace := r.TraceAndLearn("breth0", fmt.Sprintf("in_port=%s,dl_src=%s,dl_dst=%s", from, senders[from], to))
				return deliveries(trace), strings.Count(trace, `bridge("br-int")`)
			}
			without := map[string][]string{}
			for _, c := range cases {
				without[c.name], _ = send(c.from, c.to)
			}
			check := func(snooping bool) {
				for _, c := range cases {
					want, wantRouters := without[c.name], 0
					switch {
					case snooping && c.snooped:
						want = nil // the group has no member
					case c.steered:
						wantRouters = 1
					}
					if got, routers := send(c.from, c.to); !slices.Equal(got, want) || routers != wantRouters {
						t.Errorf("%s, snooping %t: reaches %v and %d routers, want %v and %d", c.name, snooping, got, routers, want, wantRouters)
					}
				}
			}
			r.start(Inputs{})
			check(false)
			before := r.ownFlows("breth0")
			r.VSCtl("set", "bridge", "breth0", "mcast_snooping_enable=true")
			testkit.Until(t, "the flows change", func() bool { return r.ownFlows("breth0") != before })
			check(true)
		})
	}
}
