// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"bufio"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// TestScripts runs each scenario in testdata. [script.run] describes the commands.
func TestScripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) < 10 {
		t.Fatalf("%d scripts, %v", len(files), err)
	}
	for _, name := range files {
		t.Run(strings.TrimSuffix(filepath.Base(name), ".txt"), func(t *testing.T) {
			f, err := os.Open(name)
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			r := &script{t: t}
			checks := 0
			for lines := bufio.NewScanner(f); lines.Scan(); {
				r.line++
				words := strings.Fields(strings.SplitN(lines.Text(), "#", 2)[0])
				if len(words) == 0 {
					continue
				}
				if slices.Contains([]string{"fdb", "neigh", "event", "writes", "probes"}, words[0]) {
					checks++
				}
				r.run(words)
			}
			if checks == 0 {
				t.Fatal("the script checks nothing")
			}
		})
	}
}

type script struct {
	t    *testing.T
	line int
	sim  *sim
	net  string
}

func (r *script) fatalf(format string, args ...any) {
	r.t.Helper()
	r.t.Fatalf("line %d: "+format, append([]any{r.line}, args...)...)
}

// run executes one line of a script. These commands set up the cluster:
//
//	nodes A B ...                    create the nodes, with default options
//	network NAME PREFIX...           create a network on every node; later commands refer to it
//	external                         give the network an external port and the range 10.0.0.0/26
//	endpoint NODE NAME [MAC [IP...]] create an endpoint whose port is up; MAC and IP are static
//	endpoint-gone NODE NAME          delete the endpoint
//	port NODE NAME up|down|gone      change the state of a port, or remove it
//	group NODE NAME N                set the endpoint's label "group"
//	secure NODE NAME                 set the endpoint's port security to MACAndIP
//	isolation FROM>TO...             allow traffic only between these groups
//	learning on|off                  switch learning on or off
//	vm NODE NAME MAC                 create an endpoint of the VM with this MAC; it is dormant until "runs"
//	runs NODE NAME                   store the static FDB entry of that endpoint
//	vlan IP ID                       let the host of this address send and answer only in a VLAN
//	static MAC NODE/NAME             store a static FDB entry as an operator would; "no-static MAC" deletes it
//
// These commands cause events:
//
//	strong|packet|weak|garp|rarp|na|reply|probe|dad NODE NAME MAC [IP]
//	                                 send a frame of that kind; for probe and dad, IP is the checked address
//	+DURATION                        advance the time
//	every DURATION for DURATION COMMAND...
//	                                 repeat a command
//	host NODE NAME MAC IP            let a host answer probes; "no-host" with the same arguments stops that
//	cut|heal NODE                    disconnect the node from the API server, or reconnect it
//	dead|alive NODE                  set whether the nodes consider this node alive
//	watch NODE DURATION              delay the node's watch events
//	api NODE DURATION                delay the answers to the node's writes
//	clock NODE DURATION              step the node's wall clock
//	restart NODE                     restart the agent, which loses its pending claims
//	upgrade NODE                     restart the agent, and pass its pending claims on
//
// These commands check the result:
//
//	fdb MAC none|NODE/NAME[/static]       the stored FDB entry
//	neigh IP none|NODE/NAME/MAC[/static]  the stored Neighbor
//	findings NODE [CODE...]               the node's findings
//	event KIND N                          the number of such events so far
//	writes OP N                           the number of such writes since the last check of that OP
//	probes N                              the number of probes that all nodes have sent so far
//
// [script.inquiry] has further commands.
func (r *script) run(w []string) {
	r.t.Helper()
	s := r.sim
	if d, ok := strings.CutPrefix(w[0], "+"); ok {
		s.advance(r.duration(d))
		return
	}
	if s == nil && w[0] != "nodes" {
		r.fatalf("begin with nodes")
	}
	switch w[0] {
	case "nodes":
		r.sim = newSim(r.t, Options{}, w[1:]...)
		r.sim.verbose = testing.Verbose()
	case "network":
		r.net = w[1]
		n := model.Network{Name: w[1], PortSecurity: model.SecurityNone, Learning: model.Learning{Enabled: true}}
		for _, p := range w[2:] {
			n.Prefixes = append(n.Prefixes, netip.MustParsePrefix(p))
		}
		s.setNetwork(n)
	case "endpoint":
		ep := model.Endpoint{Namespace: "default", Name: w[2], Network: r.net}
		if len(w) > 3 {
			ep.MAC = mustMAC(r.t, w[3])
			for _, a := range w[4:] {
				ep.Addresses = append(ep.Addresses, mustIP(r.t, a).Addr())
			}
		}
		s.setEndpoint(s.node(w[1]), ep)
		s.setPort(s.node(w[1]), w[2], true)
	case "external":
		n := s.nodes[0].nets[0]
		n.External.Device = "eth1"
		n.Allocation.Ranges = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/26")}
		s.setNetwork(n)
	case "endpoint-gone":
		s.endpointGone(s.node(w[1]), w[2])
	case "group":
		n := s.node(w[1])
		ep := n.eps[w[2]]
		ep.Profile = model.NewProfile(map[string]string{"group": w[3]}, nil)
		s.setEndpoint(n, ep)
	case "secure":
		n := s.node(w[1])
		ep := n.eps[w[2]]
		ep.PortSecurity = model.SecurityMACAndIP
		s.setEndpoint(n, ep)
	case "isolation":
		n := s.nodes[0].nets[0]
		n.Isolation = model.Isolation{DefaultDeny: true}
		for _, pair := range w[1:] {
			from, to, _ := strings.Cut(pair, ">")
			n.Isolation.Rules = append(n.Isolation.Rules, model.IsolationRule{From: group(from), To: group(to)})
		}
		s.setNetwork(n)
	case "port":
		if w[3] == "gone" {
			s.portGone(s.node(w[1]), w[2])
		} else {
			s.setPort(s.node(w[1]), w[2], w[3] == "up")
		}
	case "strong", "packet", "weak", "garp", "rarp", "na", "reply", "probe", "dad":
		r.frame(w)
	case "every":
		every, total := r.duration(w[1]), r.duration(w[3])
		for ; total > 0; total -= every {
			r.run(w[4:])
			s.advance(every)
		}
	case "host":
		s.hosts[host{w[1], w[2], mustMAC(r.t, w[3]), mustIP(r.t, w[4])}] = true
	case "no-host":
		delete(s.hosts, host{w[1], w[2], mustMAC(r.t, w[3]), mustIP(r.t, w[4])})
	case "cut", "heal":
		s.node(w[1]).cut = w[0] == "cut"
		s.unclaimed = true
		s.pump()
	case "dead", "alive":
		s.setAlive(w[1], w[0] == "alive")
	case "watch":
		s.node(w[1]).delay = r.duration(w[2]).Nanoseconds()
	case "api":
		s.node(w[1]).lag = r.duration(w[2]).Nanoseconds()
	case "clock":
		s.skewed = true
		s.node(w[1]).skew += r.duration(w[2]).Microseconds()
	case "restart":
		s.start(s.node(w[1]))
	case "upgrade":
		n := s.node(w[1])
		claims, old := n.core.Unstored(), n.core.ports
		s.start(n)
		for _, x := range claims {
			x.Port = n.ports[old[x.Port].Endpoint.Name]
			n.core.Restore(x, s.now(n))
		}
		s.pump()
	case "learning":
		for _, n := range s.nodes {
			net := n.nets[len(n.nets)-1]
			net.Learning.Enabled = w[1] == "on"
			n.core.SetNetwork(net, s.now(n))
		}
		s.pump()
	case "static":
		node, name, _ := strings.Cut(w[2], "/")
		s.put(model.MACKey(r.net, mustMAC(r.t, w[1])), model.Binding{Static: true, Node: node, Endpoint: model.EndpointRef{EndpointKey: model.EndpointKey{Namespace: "default", Name: name}, UID: "other"}})
	case "vm":
		ep := model.Endpoint{Network: r.net, MAC: mustMAC(r.t, w[3]), InstanceID: "vm", Standby: true,
			EndpointKey: model.EndpointKey{Namespace: "default", Name: w[2]}}
		s.setEndpoint(s.node(w[1]), ep)
		s.setPort(s.node(w[1]), w[2], true)
	case "vlan":
		if s.vlans == nil {
			s.vlans = map[packet.IP]packet.Tags{}
		}
		s.vlans[mustIP(r.t, w[1])], _ = packet.ParseTags(w[2])
	case "runs":
		s.runGuest(s.node(w[1]), w[2])
	case "no-static":
		s.remove(model.MACKey(r.net, mustMAC(r.t, w[1])))
	default:
		if !r.inquiry(w) {
			r.check(w)
		}
	}
}

func (r *script) frame(w []string) {
	class, flags := arpnd.Strong, snoop.Flags(0)
	switch w[0] {
	case "weak":
		class = arpnd.Weak
	case "garp", "rarp":
		flags = snoop.Announce
	case "reply":
		flags = snoop.Solicited
	case "na":
		flags = snoop.Announce | snoop.Advert
	case "probe":
		class, flags = arpnd.Weak, snoop.ARPProbe
	case "packet":
		class = arpnd.Packet
	case "dad":
		class, flags = arpnd.Weak, snoop.DAD
	}
	var ip packet.IP
	if len(w) > 4 {
		ip = mustIP(r.t, w[4])
	}
	r.sim.frame(r.sim.node(w[1]), w[2], mustMAC(r.t, w[3]), ip, class, flags)
}

func (r *script) check(w []string) {
	r.t.Helper()
	s := r.sim
	switch w[0] {
	case "fdb", "neigh":
		var k model.Key
		if w[0] == "fdb" {
			k = model.MACKey(r.net, mustMAC(r.t, w[1]))
		} else {
			k = model.IPKey(r.net, mustIP(r.t, w[1]))
		}
		got := "none"
		if b, ok := s.store[k]; ok {
			got = b.Node + "/" + b.Endpoint.Name
			if k.IsNeighbor() {
				got += "/" + b.MAC.String()
			}
			if b.Static {
				got += "/static"
			}
		}
		if got != w[2] {
			r.fatalf("%s %s is %s, want %s", w[0], w[1], got, w[2])
		}
	case "findings":
		s.wantFindings(s.node(w[1]), w[2:]...)
	case "event":
		kind := strings.Join(w[1:len(w)-1], " ")
		got := 0
		for k, n := range s.events {
			if k.String() == kind {
				got += n
			}
		}
		if want := r.number(w[len(w)-1]); got != want {
			r.fatalf("%d events %q, want %d", got, kind, want)
		}
	case "writes":
		for op := range model.NumOps {
			if op.String() == w[1] {
				if want := r.number(w[2]); s.ops[op] != want {
					r.fatalf("%d writes %s, want %d", s.ops[op], op, want)
				}
				s.ops[op] = 0
				return
			}
		}
		r.fatalf("no operation %q", w[1])
	case "probes":
		got := 0
		for _, n := range s.nodes {
			got += int(n.core.Stats().Probes)
		}
		if want := r.number(w[1]); got != want {
			r.fatalf("%d probes, want %d", got, want)
		}
	default:
		r.fatalf("unknown command %q", w[0])
	}
}

func (r *script) duration(s string) time.Duration {
	d, err := time.ParseDuration(s)
	if err != nil {
		r.fatalf("%v", err)
	}
	return d
}

func (r *script) number(s string) int {
	n, err := strconv.Atoi(s)
	if err != nil {
		r.fatalf("%v", err)
	}
	return n
}

func sortedNames(m map[string]model.Endpoint) []string {
	var names []string
	for n := range m {
		names = append(names, n)
	}
	slices.Sort(names)
	return names
}
