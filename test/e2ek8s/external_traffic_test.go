// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// outsideLab is a cluster whose two nodes have the external port of red on one switch.
// Pod near is on node1, and pod far on node2.
type outsideLab struct {
	*kubelab.Cluster
	sw        *lab.Switch
	near, far *lab.Pod
}

// newOutsideLab adds a switch, two pods and the Network red, whose spec gets the given extra lines. The caller must
// call begin.
func newOutsideLab(c *kubelab.Cluster, spec string) *outsideLab {
	c.T.Helper()
	sw, err := c.AddSwitch()
	testkit.Must(c.T, err)
	testkit.Must(c.T, c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"},
		"allocation: {ranges: [10.0.0.0/26, 'fd00:10::/122']}\nexternal: {device: "+lab.ExternalDevice+"}\n"+spec))
	return &outsideLab{Cluster: c, sw: sw, near: c.NewPod(c.N1, "a"), far: c.NewPod(c.N2, "b")}
}

// begin starts the agents. It waits until the external ports are open, and the pods reach each other.
func (l *outsideLab) begin() {
	l.T.Helper()
	l.StartAgents(1)
	waitExternalPort(l.Cluster, l.N1, true)
	waitExternalPort(l.Cluster, l.N2, true)
	l.Reaches(l.near, l.far)
}

// port returns the status of node1's external port, which is empty while the port is closed.
func (l *outsideLab) port() status.Port {
	l.T.Helper()
	s, err := l.N1.Status(testkit.Context(l.T))
	testkit.Must(l.T, err)
	if i := slices.IndexFunc(s.Ports, func(p status.Port) bool { return p.Device == lab.ExternalDevice }); i >= 0 {
		return s.Ports[i]
	}
	return status.Port{}
}

// host adds a silent physical host with the addresses 10.0.0.N and fd00:10::N, an MTU of 1500 and offloads.
func (l *outsideLab) host(n int) *lab.Pod {
	l.T.Helper()
	h, err := l.sw.AddHost(fmt.Sprint("host", n), fmt.Sprintf("02:00:00:00:09:%02x", n), fmt.Sprint("10.0.0.", n), fmt.Sprint("fd00:10::", n))
	testkit.Must(l.T, err)
	l.Sh(l.sw.Host, "ip link set "+h.Name+" mtu 1500")
	l.Sh(h.Host, "ip link set eth0 mtu 1500; ethtool -K eth0 tx on sg on tso on gro on")
	return h
}

// succeeds repeats a shell command until it succeeds.
func succeeds(c *kubelab.Cluster, p *lab.Pod, script string) {
	c.T.Helper()
	c.Eventually(p.Name+": "+script, func() error {
		_, err := p.Run(testkit.Context(c.T), "sh", "-ec", script)
		return err
	})
}

// bindingWrites returns how many times the agents have written an FDBEntry or a Neighbor so far.
func (l *outsideLab) bindingWrites() int {
	return len(slices.DeleteFunc(apiWrites(l.Cluster), func(w write) bool { return w.Resource != "fdbentries" && w.Resource != "neighbors" }))
}

func TestPodsAndSilentPhysicalHostsShareASubnet(t *testing.T) {
	t.Parallel()
	for _, underlay := range []lab.Options{{Transport: model.Native}, {Transport: model.UDP}} {
		t.Run(string(underlay.Transport), func(t *testing.T) {
			t.Parallel()
			l := newOutsideLab(kubelab.NewOn(t, underlay, apitest.Options{}), "")
			server := l.host(201)
			client := l.host(202)
			l.begin()

			for i := range 2 {
				began := time.Now()
				testkit.Must(t, lab.Upload(l.far, server, server.Addresses[i], 1))
				t.Logf("the first connection to the silent host %s took %v", server.Addresses[i], time.Since(began).Round(time.Millisecond))
				for _, pod := range []*lab.Pod{l.far, l.near} {
					testkit.Must(t, lab.Upload(client, pod, pod.Addresses[i], 4<<20), lab.Upload(pod, server, server.Addresses[i], 4<<20))
					// The first packet is too long for the pod. The ICMP error makes the host fragment the next packet.
					succeeds(l.Cluster, client, "ping -c1 -W1 -s1452 "+pod.Addresses[i].String())
				}
			}

			// A physical host's duplicate address detection finds that a pod's addresses are in use.
			succeeds(l.Cluster, client, "! arping -D -c1 -w1 -I eth0 "+l.far.IP4().String())
			l.Sh(client.Host, "sysctl -w net.ipv6.conf.eth0.accept_dad=1; ip addr add "+l.far.IP6().String()+"/128 dev eth0")
			succeeds(l.Cluster, client, "ip addr show dev eth0 | grep dadfailed || { ip addr del "+l.far.IP6().String()+"/128 dev eth0; ip addr add "+
				l.far.IP6().String()+"/128 dev eth0; sleep 1; ip addr show dev eth0 | grep dadfailed; }")

			// picot announces a new pod, so a physical host replaces the MAC that it has cached for the pod's address.
			l.Sh(client.Host, "ip neigh replace 10.0.0.12 lladdr 02:00:00:00:09:99 dev eth0 nud stale")
			succeeds(l.Cluster, client, "ip neigh show 10.0.0.12 | grep "+l.NewPod(l.N2, "c").MAC)

			// A pod reaches a new physical host even while the API server is unreachable.
			late := l.host(204)
			l.Proxies.Cut()
			l.Reaches(l.far, late)
		})
	}
}

// storm returns broadcast and multicast frames from random MACs. The frames claim random addresses of the network red,
// including those of the pods. They spare the physical hosts, whose announcements reach the pods.
func storm(t *testing.T, asked *lab.Pod) (frames [][]byte) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		h := kubelab.Host{
			MAC: net.HardwareAddr{2, 0xba, 0xd0, byte(r.Uint32()), byte(r.Uint32()), byte(r.Uint32())},
			V4:  netip.AddrFrom4([4]byte{10, 0, 0, byte(1 + r.IntN(200))}), V6: netip.MustParseAddr(fmt.Sprint("fd00:10::", 1+r.IntN(200))),
		}
		if h.V4 == asked.IP4() {
			continue // this claim would poison the caches of the physical hosts, which picot cannot prevent
		}
		frames = append(append(frames, h.Chatter(t)...), h.GARP(t), h.RARP(t), h.NA(t, 0x20), h.ARP(t, h.V4, asked.IP4()), h.NS(t, asked.IP6()),
			h.UDP(t, kubelab.BroadcastMAC.String(), netip.MustParseAddr("10.0.0.255")))
	}
	return frames
}

// A pod gets only the announcements, and the requests for its own addresses.
func TestStormOutsideEndsAtTheExternalPort(t *testing.T) {
	t.Parallel()
	l := newOutsideLab(kubelab.New(t), "")
	known := l.host(201)
	silent := l.host(202)
	noisy := l.host(203)
	l.begin()
	succeeds(l.Cluster, l.far, "arping -c1 -w1 -I eth0 "+known.IP4().String())
	var heard atomic.Int64
	for _, p := range []*lab.Pod{l.near, l.far} {
		newWire(l.Cluster, p).onFrame(func(frame []byte) {
			m := parseMessage(frame)
			isForPod := m.Announcement || slices.Contains(p.Addresses, m.Target.Addr())
			if frame[7] == 0xba && !isForPod {
				heard.Add(1)
			}
		})
	}

	writes := l.bindingWrites()
	before := l.port()
	began := time.Now()
	w, frames := newWire(l.Cluster, noisy), storm(t, l.far)
	testkit.Until(t, "the port has received the storm", func() bool {
		for i, frame := range frames {
			w.send(frame)
			if i%100 == 0 {
				time.Sleep(time.Millisecond) // limits the rate, so that the port's socket loses few frames
			}
		}
		return l.port().RX-before.RX >= 50_000
	})
	after := l.port()
	t.Logf("%d frames in %v caused %d writes", after.RX-before.RX, time.Since(began).Round(time.Millisecond), l.bindingWrites()-writes)
	if after.Remote != before.Remote || heard.Load() != 0 {
		t.Errorf("the pods received %d storm frames that are not for them; port before: %+v, after: %+v", heard.Load(), before, after)
	}
	if got := l.bindingWrites() - writes; got > 0 {
		t.Errorf("the storm caused %d writes, want none", got)
	}
	if _, fdb, _ := l.Lists(); slices.ContainsFunc(fdb, func(e v1alpha1.FDBEntry) bool { return strings.HasPrefix(string(e.Spec.MAC), "02:ba") }) {
		t.Errorf("picot has learned a forged MAC: %+v", fdb)
	}
	l.Eventually("the port's counters to add up to the received frames", func() error {
		p := l.port()
		sum := p.Local + p.Remote + p.Answered + p.Consumed
		for _, n := range p.Drops {
			sum += n
		}
		if sum != p.RX {
			return fmt.Errorf("%+v", p)
		}
		return nil
	})

	defer w.repeat(time.Millisecond, frames...)()
	for _, h := range []*lab.Pod{known, silent} {
		l.Reaches(l.far, h)
	}
}

// A guest gets usable leases and a default route from a dnsmasq behind the external port.
func TestServersBehindTheExternalPort(t *testing.T) {
	t.Parallel()
	testkit.RequireRoot(t)
	testkit.RequireTool(t, "dnsmasq", "dhclient")
	l := newOutsideLab(kubelab.New(t), "portSecurity: MAC\ndhcp: {server: Network, routerAdvertisements: Network}")
	server, other := l.host(201), l.host(202)
	guest := l.NewPod(l.N2, "c", func(o *lab.PodOptions) {
		o.Addresses = nil
		o.Spec = "autoconfigureIPv6: true"
	})
	l.begin()
	heard := overhear(newWire(l.Cluster, l.near))
	serve(l.Cluster, server, "dnsmasq", strings.Fields("--no-daemon --conf-file=/dev/null --port=0 --leasefile-ro --log-dhcp --interface=eth0 --no-ping"+
		" --dhcp-broadcast --dhcp-range=10.0.0.100,10.0.0.100 --dhcp-range=fd00:10::100,fd00:10::100 --enable-ra --ra-param=*,4,1800")...)
	dir := t.TempDir()
	script := filepath.Join(dir, "script")
	config := filepath.Join(dir, "config")
	testkit.WriteProgram(t, script, []byte(leaseScript))
	testkit.Must(t, os.WriteFile(config, []byte("initial-interval 1; backoff-cutoff 2; retry 1;\n"), 0o600))
	// Wait for a link-local address, because dhclient -6 exits if the interface has none.
	succeeds(l.Cluster, guest, "ip -6 addr show dev eth0 -tentative | grep fe80::")
	for _, family := range []string{"-4", "-6"} {
		serve(l.Cluster, guest, "dhclient", family, "-d", "--no-pid", "-sf", script, "-cf", config, "-lf", filepath.Join(dir, "leases"+family), lab.PodDevice)
	}
	succeeds(l.Cluster, guest, "ping -c1 -W1 -I 10.0.0.100 10.0.0.201; ping -c1 -W1 -I fd00:10::100 fd00:10::201")
	succeeds(l.Cluster, guest, "ip -6 route show default | grep 'via fe80::ff:fe00:9c9'")
	guest.Addresses = []netip.Addr{netip.MustParseAddr("10.0.0.100"), netip.MustParseAddr("fd00:10::100")}
	l.Reaches(other, guest)
	if all := heard(); all != "" {
		t.Errorf("another pod received DHCP messages or Router Advertisements, want none:\n%s", all)
	}
}

// vrrpInstance is a format string for the keepalived configuration of one address. The format's arguments are an ID,
// the address and an option.
const vrrpInstance = `vrrp_instance i%[1]d {
  interface eth0
  virtual_router_id %[1]d
  version 3
  advert_int 0.1
  nopreempt
  %[3]s
  virtual_ipaddress {
    %[2]s
  }
}
`

// A pod reaches the virtual addresses after each of eight keepalived failovers behind the external
// port.
func TestVRRPFailoverOutsideIsFollowed(t *testing.T) {
	t.Parallel()
	testkit.RequireRoot(t)
	testkit.RequireTool(t, "keepalived")
	l := newOutsideLab(kubelab.New(t), "")
	routers := []*lab.Pod{l.host(201), l.host(202)}
	l.begin()
	virtual := []netip.Addr{netip.MustParseAddr("10.0.0.250"), netip.MustParseAddr("fd00:10::250"), netip.MustParseAddr("10.0.0.251")}
	dir, instances := t.TempDir(), ""
	for i, option := range []string{"", "", "use_vmac"} {
		instances += fmt.Sprintf(vrrpInstance, i+1, virtual[i], option)
	}
	config := filepath.Join(dir, "config")
	testkit.Must(t, os.WriteFile(config, []byte(instances), 0o600))
	for _, r := range routers {
		testkit.Must(t, l.sw.Unplug(r.Name))
		pid := filepath.Join(dir, r.Name)
		serve(l.Cluster, r, "keepalived", "--dont-fork", "--log-console", "--no-syslog", "--vrrp", "-f", config, "-p", pid, "-r", pid+"-vrrp")
	}
	f := &failover{addresses: virtual}
	newWireAt(l.Cluster, l.sw.Do, "br0").onFrame(f.onLink)
	newWire(l.Cluster, l.far).onFrame(f.inPod)
	for _, a := range virtual {
		serve(l.Cluster, l.far, "ping", "-q", "-n", "-i", "0.01", a.String())
	}
	for round := range 8 {
		failed, active := routers[round%2], routers[1-round%2]
		testkit.Must(t, l.sw.Unplug(failed.Name))
		f.reset()
		testkit.Must(t, l.sw.Plug(active.Name))
		l.Eventually("the pod gets answers from "+active.Name, f.followed)
		t.Logf("failover %d: the pod got answers from %v %v after their announcements", round, virtual, f.delays())
	}
}

// failover records two times for each of three addresses: when the address is announced on the link, and when the
// address next answers a pod's ping.
type failover struct {
	addresses           []netip.Addr
	announced, answered [3]atomic.Int64 // Unix nanoseconds, or 0
}

func (f *failover) reset() {
	for i := range f.addresses {
		f.announced[i].Store(0)
		f.answered[i].Store(0)
	}
}

// message returns the index of the virtual address in a frame, which is either an announcement or a ping reply.
// announces is true for an announcement.
func (f *failover) message(frame []byte) (i int, announces bool) {
	var l packet.Layout
	var m arpnd.Message
	switch {
	case !packet.Parse(frame, &l) || arpnd.Parse(frame, &l, &m) != arpnd.OK:
	case m.Announcement:
		return slices.Index(f.addresses, m.Target.Addr()), true
	case m.Op == arpnd.OpNone && (l.Proto == packet.ProtoICMP || l.Proto == packet.ProtoICMPv6):
		return slices.Index(f.addresses, l.Source.Addr()), false
	}
	return -1, false
}

func (f *failover) onLink(frame []byte) {
	if i, announces := f.message(frame); i >= 0 && announces {
		f.announced[i].CompareAndSwap(0, time.Now().UnixNano())
	}
}

func (f *failover) inPod(frame []byte) {
	if i, announces := f.message(frame); i >= 0 && !announces && f.announced[i].Load() != 0 {
		f.answered[i].CompareAndSwap(0, time.Now().UnixNano())
	}
}

func (f *failover) followed() (err error) {
	for i, a := range f.addresses {
		if f.answered[i].Load() == 0 {
			err = errors.Join(err, fmt.Errorf("no answer from %s (announced: %v)", a, f.announced[i].Load() != 0))
		}
	}
	return err
}

func (f *failover) delays() (all []time.Duration) {
	for i := range f.addresses {
		all = append(all, time.Duration(f.answered[i].Load()-f.announced[i].Load()).Round(time.Millisecond))
	}
	return all
}
