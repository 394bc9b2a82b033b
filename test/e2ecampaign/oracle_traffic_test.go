// SPDX-License-Identifier: Apache-2.0

package e2ecampaign

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
	"picot.dev/picot/test/lab/testnet"
)

const (
	probeEvery = 500 * time.Millisecond
	probeGap   = 3 // a flow counts as interrupted after more than this many probe rounds without an answer
	echoPort   = 7
)

// probeFlow identifies a flow: the UDP probes from one address of a host to another address, and the echoes of these
// probes.
type probeFlow struct {
	sender   string
	from, to netip.Addr
}

func (f probeFlow) String() string { return fmt.Sprintf("%s: %s to %s", f.sender, f.from, f.to) }

// delivery records which host answers a flow, and since when that host has answered without interruption.
type delivery struct {
	by         string
	since      time.Time
	firstRound int // the probe round of the first echo
	round      int // the probe round of the last echo
}

// probes sends the same datagrams on picot and on the bridge, through the hosts' own network stacks.
type probes struct {
	sync.Mutex
	flows map[probeFlow]*twin // the sending host of each flow
	round int
	seen  map[probeFlow][2]delivery
}

// listen makes both copies of a host echo the datagrams of other hosts, and record the echoes of their own datagrams.
func (p *probes) listen(t *testing.T, h *twin) {
	for side, c := range h.copies {
		testkit.Must(t, c.Do(func() (err error) {
			c.socket, err = net.ListenUDP("udp", &net.UDPAddr{Port: echoPort})
			return err
		}))
		t.Cleanup(func() { c.socket.Close() })
		go func() {
			for b := make([]byte, 256); ; {
				n, peer, err := c.socket.ReadFromUDPAddrPort(b)
				if err != nil {
					return
				}
				words := strings.Fields(string(b[:n]))
				f := probeFlow{words[0], netip.MustParseAddr(words[1]), netip.MustParseAddr(words[2])}
				if len(words) == 3 {
					c.send(string(b[:n])+" "+h.name, f.to, peer)
				} else {
					p.record(f, side, words[3])
				}
			}
		}()
	}
}

// send sends a datagram if the host has the source address and a link.
func (c *hostCopy) send(text string, from netip.Addr, to netip.AddrPort) {
	_, _, _ = c.socket.WriteMsgUDPAddrPort([]byte(text), unix.PktInfo6(&unix.Inet6Pktinfo{Addr: from.As16()}), to)
}

func (p *probes) record(f probeFlow, side int, by string) {
	p.Lock()
	defer p.Unlock()
	both := p.seen[f]
	if d := both[side]; d.by != by || d.round < p.round-probeGap {
		both[side] = delivery{by: by, since: time.Now(), firstRound: p.round}
	}
	both[side].round = p.round
	p.seen[f] = both
}

func (p *probes) currentRound() int {
	p.Lock()
	defer p.Unlock()
	return p.round
}

func (p *probes) sendRound() {
	p.Lock()
	p.round++
	flows := p.flows
	p.Unlock()
	for side := range 2 {
		for f, h := range flows {
			h.copies[side].send(fmt.Sprint(f.sender, " ", f.from, " ", f.to), f.from, netip.AddrPortFrom(f.to, echoPort))
		}
	}
}

// current returns which host answers each flow, on picot and on the bridge. For an interrupted flow, the delivery is
// the zero value.
func (p *probes) current() map[probeFlow][2]delivery {
	p.Lock()
	defer p.Unlock()
	all := map[probeFlow][2]delivery{}
	for f := range p.flows {
		var both [2]delivery
		for side, d := range p.seen[f] {
			if d.round >= p.round-probeGap {
				both[side] = d
			}
		}
		all[f] = both
	}
	return all
}

// updateFlows recomputes which hosts send probes to which addresses. Most hosts only answer. If they sent probes too,
// picot would learn their location from these probes, and the test would miss a stale entry.
func (o *oracle) updateFlows() {
	flows := map[probeFlow]*twin{}
	add := func(h *twin, from number, targets []number) {
		for _, to := range targets {
			for i, a := range to.addresses() {
				if from != 0 && from != to && !h.dead {
					flows[probeFlow{h.name, from.addresses()[i], a}] = h
				}
			}
		}
	}
	var clients []number
	for _, h := range o.clients {
		clients = append(clients, h.number)
	}
	for _, h := range o.clients {
		add(h, h.number, slices.Concat(clients, leases(), disputed(), []number{o.pairs[0].number, o.pairs[1].number}))
	}
	for _, h := range o.natClients {
		add(h, h.number, []number{serverNumber})
	}
	for _, h := range o.mobile {
		for _, p := range o.pairs {
			if h.manner == talks {
				add(h, h.number, []number{p.master.number, p.backup.number})
			}
		}
	}
	// A fault can drop the only frame from which picot could learn a host. So after such a fault the host keeps
	// sending.
	for _, h := range o.mobile {
		if h.manner == talks || (!h.mute && o.deaf[h.node]) {
			add(h, h.number, clients)
		}
	}
	for _, p := range o.pairs {
		for _, h := range []*twin{p.master, p.backup} {
			if !p.listed && o.deaf[h.node] {
				add(h, p.number, clients)
			}
		}
	}
	o.probes.Lock()
	defer o.probes.Unlock()
	o.probes.flows = flows
}

// cached is an entry in the neighbour cache of a host.
type cached struct {
	host *hostCopy
	ip   netip.Addr
	mac  string
}

// expireWrongEntries expires the entries with a wrong MAC in the hosts' neighbour caches. Each entry expires only once:
// if picot gives the same wrong answer again, a real host would keep that answer for at least another 15 s. An entry
// does not expire if every move of its address was announced and no fault can have dropped the announcement. On
// picot, it also stays if the bridge needed no such help (see needsNoRepair).
func (o *oracle) expireWrongEntries() {
	for side := range 2 {
		right := map[cached]bool{}
		for _, h := range o.hosts {
			all, err := h.copies[side].Netlink().AddrList(h.copies[side].link, netlink.FAMILY_ALL)
			if !errors.Is(err, netlink.ErrDumpInterrupted) {
				testkit.Must(o.T, err)
			}
			for _, a := range all {
				ip, _ := netip.AddrFromSlice(a.IP)
				right[cached{nil, ip.Unmap(), h.mac.String()}] = !h.dead
			}
		}
		for _, h := range o.hosts {
			c := h.copies[side]
			// If the kernel interrupts the neighbour dump, the next call of expireWrongEntries reads the entries again.
			entries, _ := c.Netlink().NeighList(c.link.Attrs().Index, netlink.FAMILY_ALL)
			for _, e := range entries {
				ip, _ := netip.AddrFromSlice(e.IP)
				entry := cached{c, ip.Unmap(), e.HardwareAddr.String()}
				n, moves := o.movable[entry.ip]
				wrong := moves && entry.mac != "" && !right[cached{nil, entry.ip, entry.mac}]
				announced := !o.lossy && !o.unannounced[n]
				if !wrong || announced || o.expired[entry] || o.hasJustMoved(n) {
					continue
				}
				if side == onPicot && o.needsNoRepair(h, entry.ip) {
					continue
				}
				o.expired[entry] = true
				// Ignore the errors of the netlink calls below. They fail if the kernel has changed the entry
				// meanwhile.
				e.State = netlink.NUD_PROBE
				if o.probesFirst {
					_ = c.Netlink().NeighSet(&e)
				} else {
					_ = c.Netlink().NeighDel(&e)
				}
			}
		}
	}
}

// natRouter is a pod that runs picot router.
type natRouter struct {
	*kubelab.Member
	process *exec.Cmd
	sources []string // the router's NAT addresses, which the server sees as source addresses
	ended   bool
}

// addRouter starts a router pod on a node. Each router gets new addresses in the cluster's own network.
func (o *oracle) addRouter(n *lab.Node) *natRouter {
	i, runtime := len(o.routers)+1, o.Runtime(n)
	r := &natRouter{sources: []string{fmt.Sprintf("10.88.%d.2", i), fmt.Sprintf("fd88:%d::2", i)}, Member: &kubelab.Member{
		Runtime: runtime, List: runtime.Config("1.1.0", `"network": "routed"`),
		Sandbox: runtime.NewSandbox(fmt.Sprint("router", i), `picot.dev/router: "true", picot.dev/next-hop-for: "0.0.0.0/0,::/0"`),
	}}
	kubelab.ConnectCluster(o.T, r.Sandbox, o.internet, i)
	o.AttachAll([]*kubelab.Member{r.Member})
	r.process = kubelab.StartRouter(o.T, r.Sandbox)
	o.routers = append(o.routers, r)
	return r
}

// addServer adds the server behind the routers. The reference bridge has no routers, so there the server itself has the
// gateway's addresses. On each TCP connection, the server first sends the source address that it sees, and then echoes
// the client's data.
func (o *oracle) addServer() {
	o.internet = testnet.New(o.T, "internet")
	p, err := o.bridge.AddHost("server", o.newMAC().String(), gatewayNumber.strings()...)
	testkit.Must(o.T, err)
	h := &twin{name: "server", copies: [2]*hostCopy{o.openCopy(o.internet.Path(), "lo"), o.openCopy(p.Netns(), "lo")}}
	for _, a := range serverNumber.addresses() {
		o.both(h, func(c *hostCopy) error {
			return c.Netlink().AddrAdd(c.link, &netlink.Addr{IPNet: netlink.NewIPNet(a.AsSlice())})
		})
	}
	o.probes.listen(o.T, h)
	var l net.Listener
	testkit.Must(o.T, o.internet.Do(func() (err error) {
		l, err = net.Listen("tcp", fmt.Sprint(":", echoPort))
		return err
	}))
	o.T.Cleanup(func() { l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			context.AfterFunc(o.T.Context(), func() { conn.Close() })
			go func() {
				fmt.Fprintln(conn, kubelab.Stream{Server: conn}.Source())
				// Ignore the error here, because the client records a broken connection.
				_, _ = io.Copy(struct{ io.Writer }{conn}, struct{ io.Reader }{conn})
			}()
		}
	}()
}

// natConnection is an open TCP connection through a router.
type natConnection struct {
	client       *twin
	name, source string
	opened       time.Time
}

// connectionState is the time of a connection's last echo, or of its error.
type connectionState struct {
	at  time.Time
	err error
}

type connections struct {
	sync.Mutex
	state map[natConnection]connectionState
}

func (all *connections) current() map[natConnection]connectionState {
	all.Lock()
	defer all.Unlock()
	return maps.Clone(all.state)
}

// keep opens a TCP connection, and exchanges a byte in each probe round until the connection breaks. keep records the
// state of the connection, unless the connection could not be opened.
func (all *connections) keep(ctx context.Context, client *twin, server netip.Addr) {
	var conn net.Conn
	if client.copies[onPicot].Do(func() (err error) {
		conn, err = (&net.Dialer{Timeout: 2 * time.Second}).DialContext(ctx, "tcp", netip.AddrPortFrom(server, echoPort).String())
		return err
	}) != nil {
		return
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	source, err := bufio.NewReader(conn).ReadString('\n')
	c := natConnection{client, conn.LocalAddr().String(), strings.TrimSpace(source), time.Now()}
	for err == nil {
		_, err = kubelab.HopOf(conn, time.Minute)
		all.Lock()
		all.state[c] = connectionState{time.Now(), err}
		all.Unlock()
		select {
		case <-ctx.Done():
		case <-time.After(probeEvery):
		}
	}
}

// startTraffic sends the probes until the test ends. In each round it also opens a connection, until stopOpening is
// called.
func (o *oracle) startTraffic() (stopOpening func()) {
	ctx := o.T.Context()
	opening, stopOpening := context.WithCancel(ctx)
	var group sync.WaitGroup
	o.T.Cleanup(group.Wait)
	o.updateFlows()
	group.Go(func() {
		for i, tick := 0, time.Tick(probeEvery); ctx.Err() == nil; i++ {
			o.probes.sendRound()
			for _, server := range serverNumber.addresses() {
				if opening.Err() == nil {
					group.Go(func() { o.connections.keep(ctx, o.natClients[i%len(o.Nodes())], server) })
				}
			}
			<-tick
		}
	})
	return stopOpening
}
