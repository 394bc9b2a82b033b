// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// groupHost is a pod that joins multicast groups. It counts the multicast frames that its interface receives.
type groupHost struct {
	*plugged
	wire *wire
	// The wire's mutex guards these fields.
	datagrams map[netip.Addr]int // the number of received datagrams for each group
	reports   int                // the number of IGMP and MLD reports received from other hosts
}

const groupPort = 5001

func addGroupHost(c *kubelab.Cluster, n *lab.Node, name, annotations string) *groupHost {
	h := &groupHost{plugged: plug(c, n, name, annotations, `"network": "red"`), datagrams: map[netip.Addr]int{}}
	h.wire = newWireAt(c, h.Do, "net1")
	h.wire.onFrame(func(b []byte) {
		p := gopacket.NewPacket(b, layers.LayerTypeEthernet, gopacket.Default)
		igmp := p.Layer(layers.LayerTypeIGMP)
		icmp := p.Layer(layers.LayerTypeICMPv6)
		switch {
		case p.Layer(layers.LayerTypeUDP) != nil:
			group, _ := netip.AddrFromSlice(p.NetworkLayer().NetworkFlow().Dst().Raw())
			h.datagrams[group]++
		case igmp != nil && p.NetworkLayer().LayerPayload()[0] != byte(layers.IGMPMembershipQuery),
			icmp != nil && slices.Contains([]byte{131, 132, 143}, icmp.LayerContents()[0]):
			h.reports++
		}
	})
	return h
}

// wantOnly fails the test if the host has received another host's IGMP or MLD report, or a datagram for a group that is
// not listed.
func (h *groupHost) wantOnly(groups ...netip.Addr) {
	h.Cluster.T.Helper()
	h.wire.mu.Lock()
	defer h.wire.mu.Unlock()
	for group, count := range h.datagrams {
		if !slices.Contains(groups, group) {
			h.Cluster.T.Errorf("%s got %d datagrams for %s", h.PodName, count, group)
		}
	}
	if h.reports > 0 {
		h.Cluster.T.Errorf("%s got %d reports of other hosts", h.PodName, h.reports)
	}
}

// groupSocket is a socket that has joined a multicast group. It reads numbered datagrams, and fails the test if a
// datagram is duplicated or out of order.
type groupSocket struct {
	*net.UDPConn
	host    *groupHost
	group   netip.Addr
	ifindex int
	count   atomic.Int64
	lost    atomic.Int64 // the number of datagrams missing between the first and the last received one
}

func (h *groupHost) join(group netip.Addr) *groupSocket {
	t, s := h.Cluster.T, &groupSocket{host: h, group: group}
	testkit.Must(t, h.Do(func() error {
		device, err := net.InterfaceByName("net1")
		if err == nil {
			s.ifindex = device.Index
			s.UDPConn, err = net.ListenMulticastUDP("udp", device, &net.UDPAddr{IP: group.AsSlice(), Port: groupPort})
		}
		return err
	}))
	ended := make(chan struct{})
	t.Cleanup(func() {
		s.Close()
		<-ended
	})
	go func() {
		defer close(ended)
		var last int64
		for b := make([]byte, 100); ; {
			n, err := s.Read(b)
			if err != nil {
				return
			}
			// Skip datagrams for other groups, which arrive too because Go binds the socket to the wildcard address.
			if string(b[8:n]) != group.String() {
				continue
			}
			number := int64(binary.BigEndian.Uint64(b))
			if number <= last {
				t.Errorf("%s got datagram %d for %s after %d", h.PodName, number, group, last)
			} else if last > 0 {
				s.lost.Add(number - last - 1)
			}
			last = number
			s.count.Add(1)
		}
	}()
	return s
}

// leave leaves the socket's IPv4 group. Closing the socket may do so only later: if another test is starting a program
// at that moment, the new process has a copy of the socket until it calls exec.
func (s *groupSocket) leave() {
	t := s.host.Cluster.T
	t.Helper()
	raw, err := s.SyscallConn()
	testkit.Must(t, err)
	request := &unix.IPMreqn{Multiaddr: s.group.As4(), Ifindex: int32(s.ifindex)}
	testkit.Must(t, raw.Control(func(fd uintptr) {
		err = unix.SetsockoptIPMreqn(int(fd), unix.IPPROTO_IP, unix.IP_DROP_MEMBERSHIP, request)
	}))
	testkit.Must(t, err, s.Close())
}

// wantDatagramsAt waits until each socket has got five more datagrams.
func wantDatagramsAt(t *testing.T, sockets ...*groupSocket) {
	t.Helper()
	var before []int64
	for _, s := range sockets {
		before = append(before, s.count.Load())
	}
	for i, s := range sockets {
		testkit.Until(t, fmt.Sprintf("%s to get datagrams for %s", s.host.PodName, s.group), func() bool { return s.count.Load() >= before[i]+5 })
	}
}

// sendTo sends numbered datagrams to the groups until the test ends. It does not specify a device, so the pod's routes
// choose the device.
func (h *groupHost) sendTo(groups ...netip.Addr) {
	t := h.Cluster.T
	var socket *net.UDPConn
	testkit.Must(t, h.Do(func() (err error) {
		socket, err = net.ListenUDP("udp", nil)
		return err
	}))
	ended := make(chan struct{})
	t.Cleanup(func() {
		<-ended
		socket.Close()
	})
	go func() {
		defer close(ended)
		for number := uint64(1); t.Context().Err() == nil; number++ {
			for _, group := range groups {
				_, err := socket.WriteToUDPAddrPort(append(binary.BigEndian.AppendUint64(nil, number), group.String()...), netip.AddrPortFrom(group, groupPort))
				if err != nil {
					t.Errorf("send to %s: %v", group, err)
					return
				}
			}
			time.Sleep(50 * time.Millisecond)
		}
	}()
}

// wantNoCopies waits until the agent has discarded five multicast frames in a row from the host, because the frames'
// group has no member.
func (h *groupHost) wantNoCopies() {
	h.Cluster.T.Helper()
	var since status.Port
	h.wantPort("its multicast frames are discarded as group_no_member", func(p status.Port) bool {
		if since.Endpoint == "" || p.Local != since.Local || p.Remote != since.Remote {
			since = p
		}
		return p.Ended("group_no_member") >= since.Ended("group_no_member")+5
	})
}

// wantGroup waits until the host's FDBEntry lists the group. If listed is false, it waits until the FDBEntry no longer
// lists the group.
func (h *groupHost) wantGroup(group netip.Addr, listed bool) {
	h.Cluster.T.Helper()
	h.Cluster.Eventually(fmt.Sprintf("%s to be a member of %s: %t", h.PodName, group, listed), func() error {
		_, fdb, _ := h.Cluster.Lists()
		for _, e := range fdb {
			if string(e.Spec.MAC) == h.mac && slices.Contains(strings.Split(e.Status.Groups, ","), group.String()) == listed {
				return nil
			}
		}
		return errors.New("the host's FDBEntry does not have the expected groups")
	})
}

func newGroupCluster(t *testing.T, args ...string) *kubelab.Cluster {
	c := kubelab.NewWith(t, apitest.Options{}, args...)
	testkit.Must(t, c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, "multicast: Groups"))
	c.StartAgents(0)
	return c
}

// Multicast reaches the members of a group, and no other host, with every IGMP and MLD version. With IGMPv1, IGMPv2 and
// MLDv1, a host suppresses its report if it receives another member's report. So the test puts two members of each
// version on one node, and a third member on the other node.
func TestGroupsReachTheirMembersInEveryVersion(t *testing.T) {
	t.Parallel()
	c := newGroupCluster(t)
	sender := addGroupHost(c, c.N1, "sender", "")
	others := []*groupHost{sender, addGroupHost(c, c.N1, "near", ""), addGroupHost(c, c.N2, "far", "")}
	joined := map[*groupHost][]netip.Addr{}
	var leaving, staying []*groupSocket
	for version := 1; version <= 3; version++ {
		// The three groups of each address family map to the same multicast MAC.
		groups := []netip.Addr{netip.MustParseAddr(fmt.Sprintf("23%d.1.1.1", 3+version)), netip.MustParseAddr(fmt.Sprintf("ff15::%d:0:101", version))}
		for i, n := range []*lab.Node{c.N2, c.N2, c.N1} {
			h := addGroupHost(c, n, fmt.Sprintf("v%d-%d", version, i), "")
			h.Sysctl(t, "net.ipv4.conf.net1.force_igmp_version", fmt.Sprint(version))
			h.Sysctl(t, "net.ipv6.conf.net1.force_mld_version", fmt.Sprint(max(version-1, 1)))
			joined[h] = groups
			for _, group := range groups {
				if s := h.join(group); i == 0 && version > 1 { // IGMPv1 has no Leave message
					leaving = append(leaving, s)
				} else {
					staying = append(staying, s)
				}
			}
		}
		sender.sendTo(groups...)
	}
	wantDatagramsAt(t, slices.Concat(leaving, staying)...)

	t.Log("one member leaves, and both agents are upgraded")
	for _, s := range leaving {
		testkit.Must(t, s.Close())
	}
	for _, s := range leaving {
		s.host.wantGroup(s.group, false)
	}
	for _, n := range c.Nodes() {
		testkit.Must(t, n.TakeOver(testkit.Context(t)))
	}
	wantDatagramsAt(t, staying...)
	for _, s := range staying {
		if lost := s.lost.Load(); lost > 0 {
			t.Errorf("%s has lost %d datagrams for %s", s.host.PodName, lost, s.group)
		}
	}

	t.Log("both agents restart while the API server is unreachable")
	c.Proxies.Cut()
	for _, n := range c.Nodes() {
		testkit.Must(t, n.Stop(testkit.Context(t)), n.Start(testkit.Context(t)))
	}
	wantDatagramsAt(t, staying...)
	c.Proxies.Restore()

	for h, groups := range joined {
		h.wantOnly(groups...)
	}
	for _, h := range others {
		h.wantOnly()
	}
}

// picot stops forwarding a group's traffic when the endpoint or the node of the group's last member is deleted,
// although no member sends a Leave message.
func TestCopiesEndWithTheLastMember(t *testing.T) {
	t.Parallel()
	testkit.RequireTool(t, "nft")
	c := newGroupCluster(t, mortal...)
	group := netip.MustParseAddr("224.0.1.200")
	sender := addGroupHost(c, c.N1, "sender", "")
	silent := addGroupHost(c, c.N2, "silent", "")
	sender.sendTo(group)

	t.Log("a host that sends no IGMP report is a member only if it has the annotation, until its endpoint is deleted")
	listed := addGroupHost(c, c.N2, "listed", "picot.dev/groups: red=224.0.1.200")
	for _, h := range []*groupHost{silent, listed} {
		h.Exec(t, "nft", "add table ip f; add chain ip f out { type filter hook output priority 0; }; add rule ip f out ip protocol igmp drop")
	}
	silent.join(group)
	wantDatagramsAt(t, listed.join(group))
	c.DetachAll([]*kubelab.Member{listed.Member})
	sender.wantNoCopies()
	silent.wantOnly()

	t.Log("a member's node is deleted")
	wantDatagramsAt(t, addGroupHost(c, c.N2, "member", "").join(group))
	testkit.Must(t, c.N2.Kill())
	c.Server.Delete(t, "/api/v1/nodes/node2")
	sender.wantNoCopies()
}

// A receiver that is in as many groups as it may be changes one of them. It gets the new group, although the node is
// still asking whether another host wants the old one.
func TestAJoinReplacesALeftGroup(t *testing.T) {
	t.Parallel()
	testkit.RequireTool(t, "nft")
	c := newGroupCluster(t)
	sender := addGroupHost(c, c.N1, "sender", "")
	receiver := addGroupHost(c, c.N2, "receiver", "")
	var others, rows []string
	for i := range model.MaxGroups - 1 {
		group := fmt.Sprint("239.2.2.", i)
		others = append(others, group)
		rows = append(rows, "receiver.net1 "+group+" - member")
	}
	joinGroups(c, receiver.Do, "net1", others...)
	wantGroupRows(c, c.N2, rows...)

	// From now on the receiver hears no query, so no later answer can make up for a refused join.
	receiver.Exec(t, "nft", "add table ip f; add chain ip f in { type filter hook input priority 0; }; add rule ip f in ip protocol igmp drop")
	var channels []netip.Addr
	for i := range 4 {
		channels = append(channels, netip.MustParseAddr(fmt.Sprint("239.1.1.", i)))
	}
	sender.sendTo(channels...)
	for _, channel := range channels {
		s := receiver.join(channel)
		wantDatagramsAt(t, s)
		s.leave()
	}
}
