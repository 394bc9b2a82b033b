// SPDX-License-Identifier: Apache-2.0

package e2ecampaign

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/netns"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// Each host exists twice: once on picot and once on a reference Linux bridge. These constants index the two copies.
const (
	onPicot  = iota // the copy in the picot Network, or behind its external port
	onBridge        // the copy on the Linux bridge that connects all hosts
)

// number identifies a pair of an IPv4 and an IPv6 address. For example, 101 means 10.0.0.101 and fd00:10::101.
type number int

const (
	gatewayNumber number = 1
	serverNumber  number = -1 // the server behind the NAT routers
)

func (n number) addresses() []netip.Addr {
	if n == serverNumber {
		return []netip.Addr{netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("2001:db8::1")}
	}
	return []netip.Addr{netip.MustParseAddr(fmt.Sprint("10.0.0.", int(n))), netip.MustParseAddr(fmt.Sprint("fd00:10::", int(n)))}
}

func (n number) strings() []string {
	return []string{n.addresses()[0].String(), n.addresses()[1].String()}
}

// twin is a host that exists twice: on picot and on the reference Linux bridge.
type twin struct {
	name   string
	node   *lab.Node // nil for a host behind the external port
	pod    *lab.Pod  // nil for a host behind the external port, and for a pod of the CNI plugin
	copies [2]*hostCopy
	mac    net.HardwareAddr
	number number // 0 while the host has no address
	manner manner // the frames that the host sent when it got its addresses
	mute   bool   // true if the host has sent only replies so far
	dead   bool   // true if the host's node has lost power
}

type hostCopy struct {
	*netns.Namespace
	link   netlink.Link
	socket *net.UDPConn
}

func (o *oracle) newMAC() net.HardwareAddr {
	o.macs++
	return net.HardwareAddr{2, 0, 0, 2, 0, o.macs}
}

// addTwin adds a host to a node or, if node is nil, to the physical switch. If listed is true, the host's endpoint
// lists the host's MAC and addresses. Otherwise picot has to learn the addresses, and the MAC unless it is fixed.
func (o *oracle) addTwin(name string, node *lab.Node, n number, listed bool) *twin {
	return o.addTwinIn(o.kind.network(), name, node, n, listed)
}

// addTwinIn is like addTwin, for any Network.
func (o *oracle) addTwinIn(network, name string, node *lab.Node, n number, listed bool) *twin {
	h := &twin{name: name, node: node, mac: o.newMAC(), number: n}
	var p *lab.Pod
	var err error
	if node == nil {
		p, err = o.lan.AddHost(name, h.mac.String(), n.strings()...)
	} else {
		options := lab.PodOptions{Name: name, Node: node, Network: network, Addresses: n.strings(), Labels: map[string]string{"kind": "guest"}}
		options.NoEndpoint = true
		if listed || o.hasFixedMAC(h) {
			options.MAC = h.mac.String()
		}
		p, err = o.AddPod(options)
		testkit.Must(o.T, err)
		if !listed {
			p.Addresses = nil
		}
		err = p.WriteEndpoint()
		h.pod = p
	}
	testkit.Must(o.T, err)
	h.mac = o.DeviceMAC(p)
	return o.addCopies(h, p.Netns(), lab.PodDevice)
}

// addCopies opens the network namespace of the host's copy on picot, and creates the host's copy on the bridge.
func (o *oracle) addCopies(h *twin, path, device string) *twin {
	p, err := o.bridge.AddHost(h.name, h.mac.String(), h.number.strings()...)
	testkit.Must(o.T, err)
	h.copies = [2]*hostCopy{o.openCopy(path, device), o.openCopy(p.Netns(), lab.PodDevice)}
	o.hosts = append(o.hosts, h)
	o.probes.listen(o.T, h)
	return h
}

func (o *oracle) openCopy(path, device string) *hostCopy {
	ns, err := netns.Open(path)
	testkit.Must(o.T, err)
	o.T.Cleanup(func() { ns.Close() })
	link, err := ns.Netlink().LinkByName(device)
	// Linux keeps a neighbour entry reachable for a random time of 15 to 45 s, which would differ between the two
	// copies of the host. So set a very long time here, and let expireWrongEntries expire the entries.
	testkit.Must(o.T, err, ns.Sysctl("net.ipv4.neigh."+device+".base_reachable_time_ms=3600000",
		"net.ipv6.neigh."+device+".base_reachable_time_ms=3600000", "net.ipv6.conf."+device+".keep_addr_on_down=1"))
	return &hostCopy{Namespace: ns, link: link}
}

// both applies a change to the host's copy on picot and to its copy on the reference bridge.
func (o *oracle) both(h *twin, change func(c *hostCopy) error) {
	o.T.Helper()
	testkit.Must(o.T, change(h.copies[onPicot]), change(h.copies[onBridge]))
}

func (c *hostCopy) up() error { return c.Netlink().LinkSetUp(c.link) }

func (c *hostCopy) down() error { return c.Netlink().LinkSetDown(c.link) }

func onLink(a netip.Addr, flags int) *netlink.Addr {
	return &netlink.Addr{IPNet: &net.IPNet{IP: a.AsSlice(), Mask: net.CIDRMask(min(a.BitLen()-8, 64), a.BitLen())}, Flags: flags}
}

// release removes the addresses of a host, and returns the number that identifies this address pair.
func (o *oracle) release(h *twin) (n number) {
	n, h.number = h.number, 0
	if n != 0 {
		o.deleteAddresses(h, n)
	}
	return n
}

// replace simulates a new machine: it removes the host's addresses, sets its link down and changes its MAC, unless that
// is fixed. It returns the number that identifies the removed address pair.
func (o *oracle) replace(h *twin, mac net.HardwareAddr) number {
	n := o.release(h)
	if o.hasFixedMAC(h) {
		mac = h.mac
	}
	h.mac, h.mute = mac, true
	o.both(h, func(c *hostCopy) error { return errors.Join(c.down(), c.Netlink().LinkSetHardwareAddr(c.link, mac)) })
	return n
}

// manner describes which frames a host sends when it gets new addresses.
type manner string

const (
	announces manner = "announces it"             // the host sends gratuitous ARP and an unsolicited Neighbor Advertisement
	checks    manner = "checks it for duplicates" // the host does duplicate address detection for IPv6, and sends gratuitous ARP for IPv4
	talks     manner = "sends from it"            // the host starts to send datagrams to the clients and the hosts of keepalived
	silent    manner = "sends nothing but its answers"
)

// take replaces the host's addresses with the address pair n, and sets the host's link up.
func (o *oracle) take(h *twin, n number, m manner) {
	o.release(h)
	h.number = n
	h.manner = m
	o.movedIn[n] = o.probes.currentRound()
	h.mute = h.mute && m == silent
	o.logf("    %s (%s) has %v, and %s", h.name, h.mac, n.addresses(), m)
	flags := unix.IFA_F_NODAD
	if m == checks {
		flags = 0
	}
	o.both(h, func(c *hostCopy) error {
		return errors.Join(c.up(), c.Sysctl("net.ipv6.conf.eth0.accept_dad=1"),
			c.Netlink().AddrAdd(c.link, onLink(n.addresses()[0], 0)), c.Netlink().AddrAdd(c.link, onLink(n.addresses()[1], flags)))
	})
	o.unannounced[n] = o.unannounced[n] || m != announces
	if m == announces || m == checks {
		mac := h.mac
		announce := func() {
			if h.number == n && h.mac.String() == mac.String() {
				o.announce(h, n, m == announces)
			}
		}
		announce()
		o.after(300, announce) // repeat, because the link may have had no carrier yet
	}
}

func (o *oracle) announce(h *twin, n number, withIPv6 bool) {
	sender := kubelab.Host{MAC: h.mac, V4: n.addresses()[0], V6: n.addresses()[1]}
	frames := [][]byte{sender.GARP(o.T)}
	if withIPv6 {
		frames = append(frames, sender.NA(o.T, 0x20))
	}
	o.both(h, func(c *hostCopy) error {
		return c.Do(func() error {
			fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
			if err != nil {
				return err
			}
			for _, frame := range frames {
				_ = unix.Sendto(fd, frame, 0, &unix.SockaddrLinklayer{Ifindex: c.link.Attrs().Index}) // fails without a carrier
			}
			return unix.Close(fd)
		})
	})
}

// vrrpPair is two hosts that share virtual addresses with keepalived. The master has the higher priority, and preempts.
type vrrpPair struct {
	master, backup *twin
	number         number
	listed         bool // the endpoints list the shared addresses in virtualAddresses
	busy           bool // the schedule has already run an event on this pair
	stopMaster     func()
	// backupDiedCutOff is true if the backup's node lost power after a partition had begun.
	backupDiedCutOff bool
}

// masterStaysSilent reports whether the backup may have died with the addresses, unnoticed by the master. That master has
// never given them up, and so does not announce them again.
func (p *vrrpPair) masterStaysSilent() bool { return p.backupDiedCutOff && !p.busy }

// vrrpUnicast is the keepalived configuration for one address. keepalived repeats its gratuitous ARP once, after a
// second, and then sends no more.
const vrrpUnicast = `vrrp_instance i%[1]d {
  interface %[2]s
  virtual_router_id %[1]d
  version 3
  advert_int 0.5
  garp_master_delay 1
  priority %[3]d
  unicast_src_ip %[4]s
  unicast_peer {
    %[5]s
  }
  virtual_ipaddress {
    %[6]s
  }
}
`

// startKeepalived starts keepalived in both copies of the host h, which is the master or the backup of the pair.
func (o *oracle) startKeepalived(p *vrrpPair, h *twin) (stop func()) {
	priority, peer := 200, p.backup
	if h == p.backup {
		priority, peer = 100, p.master
	}
	var running []*exec.Cmd
	o.both(h, func(c *hostCopy) error {
		var text string
		for i, a := range p.number.addresses() {
			text += fmt.Sprintf(vrrpUnicast, i+1, c.link.Attrs().Name, priority, h.number.addresses()[i], peer.number.addresses()[i], a)
		}
		file := filepath.Join(o.T.TempDir(), "keepalived")
		cmd := c.Command(context.Background(), "keepalived", "--dont-fork", "--no-syslog", "--vrrp", "-f", file, "-p", file+".pid", "-r", file+"-vrrp.pid")
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // lets the cleanup kill keepalived's child too
		if err := errors.Join(os.WriteFile(file, []byte(text), 0o600), cmd.Start()); err != nil {
			return err
		}
		o.T.Cleanup(func() {
			_ = unix.Kill(-cmd.Process.Pid, unix.SIGKILL) // fails if keepalived has already exited
			_ = cmd.Wait()
		})
		running = append(running, cmd)
		return nil
	})
	return func() {
		for _, cmd := range running {
			testkit.Must(o.T, cmd.Process.Signal(unix.SIGTERM))
		}
	}
}

// dropVRRP makes the host drop all incoming VRRP advertisements, until undo is called.
func (o *oracle) dropVRRP(h *twin) (undo func()) {
	nft := func(command string) {
		o.both(h, func(c *hostCopy) error {
			_, err := netns.Output(c.Command(o.T.Context(), "nft", command))
			return err
		})
	}
	nft("table inet split { chain input { type filter hook input priority 0; meta l4proto 112 drop; }; }")
	return func() { nft("delete table inet split") }
}
