// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/device"
	"picot.dev/picot/agent/routes"
	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/xsk/xdp"
)

func prefix(s string) netip.Prefix { return netip.MustParsePrefix(s) }

// well is a node on which nothing is wrong: two uplinks, a port, an agent.
func well() (*Config, *Facts) {
	o := routes.DefaultOwner()
	c := &Config{Node: "node1", Uplinks: []string{"up0", "up1"}, BPFFS: "/sys/fs/bpf/picot", RunDir: "/run/picot", Owner: o, Workers: 1, MaxPorts: 16, CPUs: []int{1}, HugePages: true,
		Transport: model.Native, UDPPort: model.DefaultUDPPort}
	f := &Facts{Devices: map[string]Device{}, UDP: UDP{Off: "the transport is set to native"}}
	f.Host = Host{
		Release: "6.18.0", Process: Process{PID: 1, LockAny: true, Files: 4096}, NeedFiles: 300, NeedLocked: 1 << 30, NeedMemory: 64 << 20, Available: 1 << 30,
		HugePages: 64, NeedHuge: 20, Seg6All: true, BPFFS: BPFFS{Mounted: true},
	}
	for _, name := range allSteps {
		f.Steps = append(f.Steps, Step{Name: name, Note: "fine"})
	}
	for i, name := range []string{"up0", "up1", "veth-a"} {
		f.Devices[name] = Device{
			Name: name, Exists: true, Index: i + 2, Kind: "veth", Driver: "veth", Up: true, Carrier: true, MTU: 1500, RXQueues: 1, Queues: 1, Seg6: true,
			Addresses: []Address{{Prefix: prefix("fe80::1/64")}},
			XDPKnown:  true, Native: true, Target: true, Tags: true, Features: map[string]bool{"rx-vlan-hw-parse": true},
			Programs: []Program{{ID: 7, Name: "picot_up_tag", Ours: true}}, uplink: i < 2,
		}
	}
	d := f.Devices["veth-a"]
	d.MTU = 1446
	f.Devices["veth-a"] = d
	s := model.NewState()
	s.Networks["red"] = model.Network{Name: "red", MTU: 1446, Prefixes: []netip.Prefix{prefix("10.0.0.0/24"), prefix("fd00:10::/64")}}
	s.Nodes["node1"] = model.Node{Name: "node1", Locator: prefix("2001:db8:0:1::/64")}
	s.Nodes["node2"] = model.Node{Name: "node2", Locator: prefix("2001:db8:0:2::/64")}
	key := model.EndpointKey{Namespace: "default", Name: "a"}
	s.Endpoints[key] = model.Endpoint{EndpointRef: model.EndpointRef{EndpointKey: key}, Network: "red", Node: "node1", Interface: "veth-a"}
	f.Desired = &Desired{State: s}
	f.Routing = Routing{
		Rules: []routes.Rule{
			{Priority: 70, Protocol: o.Protocol, Mark: o.Mark, Not: true, Table: o.GuardTable},
			{Priority: 71, Protocol: o.Protocol, Mark: o.Mark, Table: o.Table},
			{Priority: 72, Protocol: o.Protocol, Mark: o.Mark, Table: unix.RT_TABLE_MAIN},
		},
		Routes: []routes.Route{
			{Table: o.GuardTable, Prefix: prefix("2001:db8:0:1::/64"), Protocol: o.Protocol, Unreachable: true},
			{Table: o.GuardTable, Prefix: prefix("2001:db8:0:2::/64"), Protocol: o.Protocol, Unreachable: true},
			{Table: o.Table, Prefix: prefix("2001:db8:0:1::/64"), Protocol: o.Protocol, Unreachable: true},
		},
		Paths: map[string]Path{"node2": {
			Target: netip.MustParseAddr("2001:db8:0:2:d20::"), Owner: unix.RTPROT_STATIC, Pinged: true, Size: 1500,
			Hops: []Hop{{Device: "up0", Gateway: netip.MustParseAddr("fe80::2"), MAC: "02:00:00:00:00:02", Usable: true}},
		}},
	}
	f.Agent = Agent{Runs: true, PID: 1, Build: "v1", SameBuild: true, Status: status.Status{
		Node: "node1", Ready: true, Locator: "2001:db8:0:1::/64",
		Ports: []status.Port{{Device: "veth-a", Sockets: []status.Socket{{}}}},
		Uplinks: []status.Uplink{
			{Device: "up0", Queues: 1, Sockets: []status.Socket{{}}}, {Device: "up1", Queues: 1, Sockets: []status.Socket{{}}},
		},
	}}
	return c, f
}

func TestAWellNodeHasNothingToFix(t *testing.T) {
	c, f := well()
	r := Evaluate(c, f)
	for _, x := range r.Checks {
		if x.Outcome == Fail || x.Outcome == Warn || x.Remedy != "" {
			t.Errorf("%+v", x)
		}
		if x.Found == "" || x.Part == "" || x.Check == "" {
			t.Errorf("says nothing: %+v", x)
		}
	}
	if r.Failed+r.Warned != 0 || len(r.Checks) < 35 {
		t.Errorf("%d failed, %d warned, of %d checks", r.Failed, r.Warned, len(r.Checks))
	}
}

func TestEndpointOfAnotherNodeDoesNotHideATooLargeMTU(t *testing.T) {
	c, f := well()
	onDevice("veth-a", func(d *Device) { d.MTU = 1500 })(c, f)
	f.Desired.State.Endpoints[model.EndpointKey{Name: "far"}] = model.Endpoint{Network: "red", Node: "node2", Interface: "veth-a", MTU: 1400}
	checks := Evaluate(c, f).Checks
	if !slices.ContainsFunc(checks, func(x Check) bool { return x.Check == "workload" && x.Outcome == Warn }) {
		t.Errorf("no warning about the MTU of veth-a in %+v", checks)
	}
}

// onDevice changes one device of the facts.
func onDevice(name string, change func(*Device)) func(*Config, *Facts) {
	return func(_ *Config, f *Facts) {
		d := f.Devices[name]
		change(&d)
		f.Devices[name] = d
	}
}

func way(change func(*Path)) func(*Config, *Facts) {
	return func(_ *Config, f *Facts) {
		w := f.Routing.Paths["node2"]
		change(&w)
		f.Routing.Paths["node2"] = w
	}
}

func failStep(name string, err error) func(*Config, *Facts) {
	return func(_ *Config, f *Facts) {
		for i := range f.Steps {
			if f.Steps[i].Name == name {
				f.Steps[i].Err = err
			}
		}
	}
}

// alone is a node whose agent does not run.
func alone(f *Facts) {
	f.Agent = Agent{Err: errors.New("no agent answers")}
	f.Routing.Rules, f.Routing.Routes = nil, nil
}

// Each fault turns its own check, and none besides it.
func TestEachFaultTurnsItsCheck(t *testing.T) {
	for _, c := range []struct {
		name    string
		plant   func(*Config, *Facts)
		outcome Outcome
		check   string // part object/check
		found   string
		remedy  string
	}{
		{"capabilities", func(_ *Config, f *Facts) { f.Host.Capabilities = errors.New("CAP_BPF missing") }, Fail, "kernel /capabilities", "CAP_BPF", "CAP_NET_ADMIN"},
		{"no BTF", func(_ *Config, f *Facts) { f.Host.BTF = errors.New("no file") }, Fail, "kernel /btf", "no file", "CONFIG_DEBUG_INFO_BTF"},
		{"no AF_XDP", failStep(stepSocket, unix.EAFNOSUPPORT), Fail, "kernel /af_xdp socket", "not supported", "CONFIG_XDP_SOCKETS"},
		{"no program", failStep(stepWorkload, fmt.Errorf("load XDP program: %w", unix.EINVAL)), Fail, "kernel /workload program", "invalid argument", "CONFIG_BPF_JIT"},
		{"lockdown", failStep(stepWorkload, fmt.Errorf("load XDP program: %w", unix.EPERM)), Fail, "kernel /workload program", "denied, although all capabilities", "lockdown"},
		{"no /tmp to try it in", func(_ *Config, f *Facts) { f.Steps[0].Err, f.Steps[0].Skipped = unix.EROFS, true }, Warn, "kernel /bpf pins", "could not be checked: read-only", "fix the reported error"},
		{"a step without what it needs", func(_ *Config, f *Facts) {
			f.Steps[5] = Step{Name: stepSlot, Err: fmt.Errorf("workload program: %w", unix.EPERM), Skipped: true, Needs: stepWorkload}
		}, Warn, "kernel /xskmap", "could not be checked: workload program", "fix workload program first"},
		{"no managed neighbours", failStep(stepManaged, errUnmanaged), Fail, "kernel /managed neighbours", "ignores NTF_EXT_MANAGED", "5.16"},
		{"not root", func(_ *Config, f *Facts) { f.Steps[3].Err, f.Steps[3].Skipped = unix.EPERM, true }, Warn, "kernel /workload program", "could not be checked", "as root"},
		{"no IPv6", func(_ *Config, f *Facts) { f.Host.IPv6 = "net.ipv6.conf.all.disable_ipv6 is 1" }, Fail, "kernel /ipv6", "disable_ipv6", "sysctl -w net.ipv6.conf.all.disable_ipv6=0"},
		{"seg6 off where a path passes", func(_ *Config, f *Facts) {
			f.Desired.State.Nodes["node2"] = model.Node{Name: "node2", Locator: prefix("2001:db8:0:2::/64"), Via: []netip.Addr{netip.MustParseAddr("2001:db8:ff::1")}}
			f.Desired.State.Networks["red"] = model.Network{Name: "red"}
			d := f.Devices["veth-a"]
			d.MTU = 1400
			f.Devices["veth-a"] = d
			f.Routing.Local, f.Host.Seg6All = []LocalAddress{{prefix("2001:db8:ff::1/128"), "lo"}}, false
		}, Fail, "kernel /seg6", "passes 2001:db8:ff::1", "sysctl -w net.ipv6.conf.all.seg6_enabled=1"},
		{"seg6 off on an uplink with dots", func(c *Config, f *Facts) {
			f.Desired.State.Nodes["node2"] = model.Node{Name: "node2", Locator: prefix("2001:db8:0:2::/64"), Via: []netip.Addr{netip.MustParseAddr("2001:db8:ff::1")}}
			delete(f.Desired.State.Endpoints, model.EndpointKey{Namespace: "default", Name: "a"})
			f.Routing.Local, f.Routing.Paths, f.Devices = []LocalAddress{{prefix("2001:db8:ff::1/128"), "lo"}}, nil, map[string]Device{"up0.5": f.Devices["up0"]}
			onDevice("up0.5", func(d *Device) { d.Name, d.Seg6 = "up0.5", false })(c, f)
			c.Uplinks, f.Agent.Status.Uplinks[0].Device = []string{"up0.5"}, "up0.5"
		}, Fail, "kernel /seg6", "net.ipv6.conf.up0/5.seg6_enabled is 0", "sysctl -w net.ipv6.conf.up0/5.seg6_enabled=1"},
		{"memlock", func(_ *Config, f *Facts) { f.Host.Process.LockAny, f.Host.Process.Memlock = false, 64<<10 }, Fail, "kernel /memlock", "RLIMIT_MEMLOCK 64 KiB (of the agent, process 1)", "LimitMEMLOCK=infinity"},
		{"open files", func(_ *Config, f *Facts) { f.Host.Process.Files = 256 }, Fail, "kernel /open files", "256 (of the agent, process 1)", "LimitNOFILE=300"},
		{"open files of this shell", func(_ *Config, f *Facts) { f.Host.Process = Process{LockAny: true, Files: 256} }, Fail, "kernel /open files", "256 (of this shell", "LimitNOFILE=300"},
		{"memlock of this shell", func(_ *Config, f *Facts) { f.Host.Process = Process{Files: 4096, Memlock: 64 << 10} }, Fail, "kernel /memlock", "64 KiB (of this shell", "LimitMEMLOCK=infinity"},
		{"memory", func(c *Config, f *Facts) { alone(f); c.HugePages, f.Host.Available = false, 1<<20 }, Fail, "kernel /memory", "1 MiB available", "--max-ports"},
		{"huge pages", func(_ *Config, f *Facts) { alone(f); f.Host.HugePages = 3 }, Warn, "kernel /huge pages", "3 free, 20 needed", "vm.nr_hugepages=20"},
		{"a CPU that is not there", func(_ *Config, f *Facts) { f.Host.CPUs = errors.New("pin a thread to CPU 900") }, Fail, "kernel /cpus", "900", "--cpus"},
		{"no bpffs", func(_ *Config, f *Facts) { f.Host.BPFFS.Mounted = false }, Warn, "place /sys/fs/bpf/picot/bpffs", "no bpffs", "mount -t bpf bpf /sys/fs/bpf"},
		{"a bpffs that would end", func(_ *Config, f *Facts) { f.Host.BPFFS = BPFFS{Err: xdp.ErrMountNamespace} }, Fail, "place /sys/fs/bpf/picot/bpffs", "mount namespace", "process 1"},
		{"run directory", func(_ *Config, f *Facts) { f.Host.RunDir = unix.EROFS }, Fail, "place /run/picot/run directory", "read-only", "--run-dir"},

		{"no such port", onDevice("veth-a", func(d *Device) { *d = Device{Name: d.Name} }), Fail, "device veth-a/exists", "device does not exist", "spec.interface"},
		{"a wrong external device", func(_ *Config, f *Facts) {
			x := device.External{Device: "eth9"}
			f.External = []External{{External: x, Network: "red", Err: x.Check(nil, device.Node{})}}
		}, Fail, "device eth9/external", "external port of Network red: the device does not exist", "correct spec.external.device"},
		{"an external device that is open to its link", func(_ *Config, f *Facts) {
			f.External = []External{{External: device.External{Device: "eth1"}, Network: "red", Open: "it has an address"}}
		}, Warn, "device eth1/external", "can reach this node", "eth1/disable_ipv6=1"},
		{"a tbf on a port", onDevice("veth-a", func(d *Device) { d.Shaper = "tbf" }), Warn, "device veth-a/rate limit", "qdisc tbf does not limit", "spec.bandwidth"},
		{"uplink down", onDevice("up0", func(d *Device) { d.Up = false }), Fail, "device up0/up", "down", "ip link set dev up0 up"},
		{"no carrier", onDevice("up0", func(d *Device) { d.Carrier = false }), Fail, "device up0/up", "no carrier", "switch port"},
		{"a VLAN device", onDevice("up0", func(d *Device) {
			d.Uplink = fmt.Errorf("VLAN device up0: %w: use its parent", routes.ErrUplink)
		}), Fail, "device up0/uplink", "VLAN device up0: not usable for native SRv6", "use its parent"},
		{"IPv6 off on an uplink", onDevice("up0", func(d *Device) { d.NoIPv6 = true }), Fail, "device up0/source address", "disabled", "sysctl -w net.ipv6.conf.up0.disable_ipv6=0"},
		{"no address", onDevice("up0", func(d *Device) { d.Addresses = nil }), Fail, "device up0/source address", "no IPv6 address", "ip -6 addr add"},
		{"duplicate address", onDevice("up0", func(d *Device) { d.Addresses[0].Failed = true }), Fail, "device up0/source address", "duplicate", "address of its own"},
		{"tentative address", onDevice("up0", func(d *Device) { d.Addresses[0].Tentative = true }), Warn, "device up0/source address", "tentative", "again"},
		{"foreign program", onDevice("up0", func(d *Device) { d.Programs = []Program{{ID: 9, Name: "xdp_fw", By: "held by fw[12]"}} }), Fail, "device up0/xdp program", "XDP program 9 (xdp_fw)", "ip link set dev up0 xdp off"},
		{"foreign program in generic mode", onDevice("up0", func(d *Device) { d.Programs = []Program{{ID: 9, Mode: xdpAttachedSKB}} }), Fail, "device up0/xdp program", "XDP program 9", "ip link set dev up0 xdpgeneric off"},
		{"foreign program of a link", onDevice("up0", func(d *Device) { d.Programs = []Program{{ID: 9, Mode: xdpAttachedSKB, Link: 5}} }), Fail, "device up0/xdp program", "XDP program 9", "stop its owner, or remove the pin of its link (bpftool -f link show id 5 shows it) (if it belongs to an agent"},
		{"generic only", onDevice("up0", func(d *Device) { d.Native, d.Kind, d.Driver, d.Features = false, "", "ancient", map[string]bool{} }), Fail, "device up0/xdp mode", "no native XDP", "--allow-generic-xdp"},
		{"too few veth queues", onDevice("veth-a", func(d *Device) {
			d.Native, d.Kind, d.Packet = false, "veth", noNativeXDP
		}), Warn, "device veth-a/driver", "more transmit queues", "numrxqueues"},
		{"foreign tc program first", onDevice("veth-a", func(d *Device) { d.Packet, d.OwnTC = "it is a tap", 2 }), Fail, "device veth-a/driver", "runs before picot's", "start the agent"},
		{"queues the agent has not", onDevice("up0", func(d *Device) { d.Queues = 4 }), Fail, "device up0/queues", "4 receive queues, but the agent has sockets on 1", "ethtool -L up0"},
		{"a port's queues", onDevice("veth-a", func(d *Device) { d.Queues = 2 }), Fail, "device veth-a/queues", "2 receive queues, but the agent has sockets on 1", "ethtool -L veth-a rx 1"},
		{"whose program is not told", onDevice("up0", func(d *Device) { d.Programs, d.OwnerErr = []Program{{ID: 9}}, unix.EPERM }), Warn, "device up0/xdp program", "could not be checked", "as root"},
		{"whose program is not told, to root", onDevice("up0", func(d *Device) { d.Programs, d.OwnerErr = []Program{{ID: 9}}, unix.EIO }), Warn, "device up0/xdp program", "input/output error", "fix the reported error"},
		{"LRO", onDevice("up0", func(d *Device) { d.Features["rx-lro"] = true }), Warn, "device up0/receive merging", "rx-lro", "ethtool -K up0 lro off"},
		{"tags not told", onDevice("up0", func(d *Device) { d.Tags, d.Kind = false, "" }), Warn, "device up0/vlan tags", "strips tags", "ethtool -K up0 rx-vlan-offload off"},
		{"peer without NAPI", onDevice("up0", func(d *Device) { d.Target = false }), Warn, "device up0/redirect target", "GRO off", "ethtool -K PEER gro on"},
		{"no sockets", func(_ *Config, f *Facts) { f.Agent.Status.Uplinks[0].Sockets = nil }, Fail, "device up0/af_xdp sockets", "no socket", "picot show status"},

		{"uplink MTU too small", func(_ *Config, f *Facts) {
			for _, n := range []string{"up0", "up1"} {
				d := f.Devices[n]
				d.MTU = 1499
				f.Devices[n] = d
			}
			d := f.Devices["veth-a"]
			d.MTU = 1400
			f.Devices["veth-a"] = d
			d = f.Devices["up1"]
			d.Exists = false // one uplink, one check
			f.Devices["up1"] = d
			f.Routing.Paths = nil
		}, Fail, "mtu up0/uplink", "1446 (mtu of network red) + 54 (14 Ethernet + 40 IPv6) = 1500", "ip link set dev up0 mtu 1500"},
		{"uplinks differ", onDevice("up1", func(d *Device) { d.MTU = 9000 }), Warn, "mtu /equal", "up0: 1500; up1: 9000", "mtu 9000"},
		{"the node's own device", onDevice("veth-a", func(d *Device) { d.Workload = device.RefuseWorkload("the node uses its address 192.0.2.1/24") }), Fail, "device veth-a/use", "the node uses its address 192.0.2.1/24", "correct spec.interface"},
		{"an endpoint on an uplink", func(_ *Config, f *Facts) {
			for k, e := range f.Desired.State.Endpoints {
				e.Interface = "up0"
				f.Desired.State.Endpoints[k] = e
			}
		}, Fail, "device up0/use", "NetworkEndpoint default/a uses it, but it is an uplink", "correct spec.interface of NetworkEndpoint default/a"},
		{"pod MTU too large", onDevice("veth-a", func(d *Device) { d.MTU = 1500 }), Warn, "mtu veth-a/workload", "1500 + 54 = 1554", "ip link set dev veth-a mtu 1446"},

		{"duplicate locator", func(_ *Config, f *Facts) {
			f.Desired.Problems = []ObjectProblem{{Text: "SRv6Node node1: spec.locator: overlaps", Remedy: "give each node its own locator", Object: model.Ref{Kind: "SRv6Node", Name: "node2"}, Holder: model.Ref{Kind: "SRv6Node", Name: "node1"}}}
		}, Fail, "locator node1/own", "overlaps", "its own locator"},
		{"no own SRv6Node", func(c *Config, f *Facts) { delete(f.Desired.State.Nodes, "node1") }, Fail, "locator node1/own", "SRv6Node node1 does not exist", "add an SRv6Node node1"},
		{"server away", func(_ *Config, f *Facts) { f.Desired.Err = errors.New("connection refused"); f.Routing.Paths = nil }, Fail, "locator node1/own", "refused", "--kubeconfig"},
		{"host in the locator", func(_ *Config, f *Facts) {
			f.Routing.Local = []LocalAddress{{prefix("::1/128"), "lo"}, {prefix("2001:db8:0:1::5/64"), "eth7"}}
		}, Fail, "locator node1/host address", "2001:db8:0:1::5/64 on eth7", "ip -6 addr del 2001:db8:0:1::5/64 dev eth7,"},
		{"bad object", func(_ *Config, f *Facts) {
			f.Desired.Problems = []ObjectProblem{{Text: "Network blue: spec.id: bad", Remedy: "give another id", Object: model.Ref{Kind: "Network", Name: "blue"}}}
		}, Warn, "locator Network blue/object", "spec.id", "another id"},
		{"table of another", func(c *Config, f *Facts) {
			f.Routing.Routes = append(f.Routing.Routes, routes.Route{Table: c.Owner.Table, Prefix: prefix("2001:db8::/32"), Protocol: unix.RTPROT_BIRD})
		}, Fail, "locator /tables", "by bird", "--route-table"},
		{"protocol of another", func(c *Config, f *Facts) {
			f.Routing.Routes = append(f.Routing.Routes, routes.Route{Table: unix.RT_TABLE_MAIN, Prefix: prefix("2001:db8::/32"), Protocol: c.Owner.Protocol})
		}, Fail, "locator /protocol", "main table", "--route-protocol"},
		{"a rule before", func(_ *Config, f *Facts) {
			f.Routing.Rules = append(f.Routing.Rules, routes.Rule{Priority: 5, Table: 100})
		}, Warn, "locator /rules", "rule 5 (table 100)", "--rule-priority"},
		{"no guard rule", func(_ *Config, f *Facts) { f.Routing.Rules = f.Routing.Rules[1:] }, Fail, "locator /guard", "rule 70 to table 28778", "ip monitor"},
		{"no guard route", func(_ *Config, f *Facts) { f.Routing.Routes = f.Routing.Routes[1:] }, Fail, "locator /guard", "unreachable 2001:db8:0:1::/64", "--refresh"},
		{"no route", way(func(w *Path) { *w = Path{Err: unix.ENETUNREACH} }), Fail, "locator node2/route", "unreachable", "ip -6 route add 2001:db8:0:2::/64"},
		{"a route elsewhere", way(func(w *Path) { w.Hops[0].Device = "eth9" }), Fail, "locator node2/route", "eth9, which is not an uplink; made by a static route", "--uplink"},
		{"next hop silent", way(func(w *Path) { w.Hops[0].Usable = false }), Fail, "locator node2/next hop", "fe80::2 on up0", "ping -c 1 -I up0 fe80::2"},
		{"no echo", way(func(w *Path) { w.PingErr = errSilent }), Fail, "locator node2/echo", "does not answer: no answer", "picot doctor on that node"},

		{"echo filtered", way(func(w *Path) { w.PingErr = unix.EPERM }), Fail, "locator node2/echo", "operation not permitted", "filter"},
		{"long packets vanish", way(func(w *Path) { w.SizeErr = errSilent }), Fail, "locator node2/packet size", "1500 bytes do not", "raise the MTU"},
		{"half an ECMP set", way(func(w *Path) {
			w.Hops = append(w.Hops, Hop{Device: "eth9", Gateway: netip.MustParseAddr("fe80::3"), Usable: true})
		}), Warn, "locator node2/ecmp", "fe80::3 dev eth9", "--uplink"},
		{"a lowered path MTU", func(_ *Config, f *Facts) { f.Agent.Status.Nodes = []status.Node{{Node: "node2", PathMTU: 1400}} }, Warn, "mtu node2/path", "1400", "raise the MTU"},
		{"another locator", func(_ *Config, f *Facts) {
			f.Agent.Status.Locator = "2001:db8:0:9::/64"
			f.Routing.Routes = append(f.Routing.Routes, routes.Route{Table: 28777, Prefix: prefix("2001:db8:0:9::/64"), Protocol: 112, Unreachable: true})
		}, Fail, "locator node1/own", "the agent uses 2001:db8:0:9::/64", "--manifests"},
		{"no own unreachable", func(_ *Config, f *Facts) { f.Routing.Routes = f.Routing.Routes[:2] }, Fail, "locator /guard", "unreachable 2001:db8:0:1::/64 in table 28777", "--refresh"},
		{"not ready", func(_ *Config, f *Facts) {
			f.Agent.Status.Ready, f.Agent.Status.Findings = false, finding.List{{Severity: finding.Unready, Cause: "uplink up0"}}
		}, Fail, "agent /ready", "uplink up0", "picot show status"},
		{"another build", func(_ *Config, f *Facts) { f.Agent.SameBuild = false }, Warn, "agent /build", "another build: v1", "takes over"},
		{"another node", func(_ *Config, f *Facts) { f.Agent.Status.Node = "node7" }, Fail, "agent /node", "node7", "--node-name"},
		{"a problem", func(_ *Config, f *Facts) {
			f.Agent.Status.Findings = finding.List{{Severity: finding.Problem, Cause: "a collision"}}
		}, Warn, "agent /problem", "a collision", "picot show status"},
		{"leftovers", func(_ *Config, f *Facts) { f.Agent.Leftovers = []string{"pin of workload device x"} }, Warn, "agent /leftovers", "device x", "picot cleanup"},
		{"leftovers not told", func(_ *Config, f *Facts) { f.Agent.LeftErr = unix.EIO }, Warn, "agent /leftovers", "could not be checked: input/output error", "fix the reported error"},
		{"a build that cannot be seen", func(_ *Config, f *Facts) { f.Agent.Build = "" }, Warn, "agent /build", "not visible", "PID namespace"},
		{"an agent elsewhere", func(_ *Config, f *Facts) {
			alone(f)
			f.Agent.LeftErr = fmt.Errorf("%w: it holds the pins", ErrElsewhere)
		}, Warn, "agent /runs", "node1 is running, but does not answer at /run/picot", "--run-dir"},
		{"agent silent", func(_ *Config, f *Facts) { f.Agent.Err = errors.New("it accepts the request but does not answer") }, Fail, "agent /answers", "does not answer", "restart"},

		{"no agent: uplink held", func(_ *Config, f *Facts) {
			alone(f)
			onDevice("up0", func(d *Device) { d.Held, d.HeldBy = []int{0}, "processes with AF_XDP sockets: x[3]" })(nil, f)
		}, Fail, "device up0/af_xdp sockets", "another AF_XDP socket; processes with AF_XDP sockets: x[3]", "stop the process that uses them"},
		{"no agent: who has the queues is not told", func(_ *Config, f *Facts) {
			alone(f)
			onDevice("up0", func(d *Device) { d.HeldErr = unix.ENOBUFS })(nil, f)
		}, Warn, "device up0/af_xdp sockets", "no buffer space", "fix the reported error"},
		{"no agent: who has the queues may not be asked", func(_ *Config, f *Facts) {
			alone(f)
			onDevice("up0", func(d *Device) { d.HeldErr = unix.EPERM })(nil, f)
		}, Warn, "device up0/af_xdp sockets", "could not be checked", "as root"},
		{"no agent: next hop not resolved", func(_ *Config, f *Facts) { alone(f); way(func(w *Path) { w.Hops[0].Usable = false })(nil, f) }, Warn, "locator node2/next hop", "not resolved", "ping -c 1"},
		{"no agent: port open to the host", func(_ *Config, f *Facts) {
			alone(f)
			onDevice("veth-a", func(d *Device) { d.Programs = nil })(nil, f)
		}, Warn, "device veth-a/up", "reach the host", "ip link set dev veth-a down"},
	} {
		t.Run(c.name, func(t *testing.T) {
			config, facts := well()
			c.plant(config, facts)
			var turned []string
			for _, x := range Evaluate(config, facts).Checks {
				if x.Outcome == OK || x.Outcome == NotApplicable {
					continue
				}
				turned = append(turned, fmt.Sprintf("%s: %s: %s: %s => %s", x.Outcome, x.Part+" "+x.Object+"/"+x.Check, x.Object, x.Found, x.Remedy))
				if x.Part+" "+x.Object+"/"+x.Check != c.check || x.Outcome != c.outcome || !strings.Contains(x.Found, c.found) || !strings.Contains(x.Remedy, c.remedy) || x.Remedy == "" {
					// another uplink that does not exist belongs to its plant
					if !(x.Check == "exists" && x.Object == "up1") {
						t.Errorf("turned %+v", x)
					}
				}
			}
			if !slices.ContainsFunc(turned, func(s string) bool { return strings.Contains(s, c.check) }) {
				t.Errorf("%s did not turn; only %q", c.check, turned)
			}
		})
	}
}

// While an agent lives here whose pins cannot be told from others', no remedy takes a
// program off a device, sets one down, or cleans up.
func TestNoRemedyHarmsALivingAgent(t *testing.T) {
	for name, plant := range map[string]func(*Config, *Facts){
		"it does not say its name": func(c *Config, f *Facts) {
			alone(f)
			c.Living, c.Silent = &control.RunningAgent{PID: 7}, errSilent
		},
		"it answers elsewhere": func(_ *Config, f *Facts) { alone(f); f.Agent.LeftErr = ErrElsewhere },
		"it is another node":   func(_ *Config, f *Facts) { f.Agent.Status.Node = "node7" },
	} {
		t.Run(name, func(t *testing.T) {
			config, facts := well()
			plant(config, facts)
			onDevice("veth-a", func(d *Device) { d.Programs[0].Ours = false })(config, facts)
			onDevice("up0", func(d *Device) { d.Programs[0].Ours, d.Held = false, []int{0} })(config, facts)
			warned := 0
			for _, x := range Evaluate(config, facts).Checks {
				if x.Remedy == findAgent {
					warned++
				}
				for _, harm := range []string{" down", " off", "picot cleanup", "stop the process", "pin of its link (bpftool"} {
					if strings.Contains(x.Remedy, harm) {
						t.Errorf("%s %s: %s => %s", x.Object, x.Check, x.Found, x.Remedy)
					}
				}
			}
			if warned < 2 {
				t.Errorf("%d warnings that name the remedy, want one a device", warned)
			}
		})
	}
}

// Without capabilities what is forbidden is not known, and one line names it all; the
// queues of an agent elsewhere are not foreign.
func TestWhatCannotBeChecked(t *testing.T) {
	for _, c := range []struct {
		name   string
		plant  func(*Config, *Facts)
		check  string
		found  string
		remedy string
	}{
		{"a step", failStep(stepWorkload, fmt.Errorf("load XDP program: %w", unix.EPERM)), "kernel /rights", "1 checks need root: workload program", "as root"},
		{"leftovers", func(_ *Config, f *Facts) { f.Agent.LeftErr = errors.New("CAP_BPF missing") }, "kernel /rights", "1 checks need root: leftovers", "as root"},
		{"two", func(c *Config, f *Facts) {
			way(func(w *Path) { w.PingErr = unix.EPERM })(c, f)
			f.Agent.LeftErr = errors.New("CAP_BPF missing")
		}, "kernel /rights", "2 checks need root: echo node2, leftovers", "as root"},
		{"sockets", func(_ *Config, f *Facts) {
			alone(f)
			f.Agent.LeftErr = ErrElsewhere
			onDevice("up0", func(d *Device) { d.Held = []int{0} })(nil, f)
		}, "device up0/af_xdp sockets", "", "--run-dir"},
	} {
		t.Run(c.name, func(t *testing.T) {
			config, facts := well()
			facts.Host.Capabilities = errors.New("CAP_BPF missing")
			c.plant(config, facts)
			for _, x := range Evaluate(config, facts).Checks {
				if x.Part+" "+x.Object+"/"+x.Check == c.check {
					if x.Outcome != Warn || !strings.Contains(x.Found, c.found) || !strings.Contains(x.Remedy, c.remedy) {
						t.Errorf("%+v", x)
					}
					return
				}
			}
			t.Errorf("no check %s", c.check)
		})
	}
}

// An IPv6 network needs an underlay that carries 1280 within; one of IPv4 alone
// takes what there is. Both families in one network need the larger.
func TestUplinkMTUByFamily(t *testing.T) {
	for _, n := range []struct {
		prefixes []netip.Prefix
		mtu      int
		want     Outcome
	}{
		{[]netip.Prefix{prefix("10.0.0.0/24")}, 1333, OK},
		{[]netip.Prefix{prefix("fd00:10::/64")}, 1333, Fail},
		{[]netip.Prefix{prefix("10.0.0.0/24"), prefix("fd00:10::/64")}, 1333, Fail},
		{[]netip.Prefix{prefix("fd00:10::/64")}, 1334, OK},
		{[]netip.Prefix{prefix("10.0.0.0/24"), prefix("fd00:10::/64")}, 1334, OK},
	} {
		c, f := well()
		f.Desired.State.Networks["red"] = model.Network{Name: "red", Prefixes: n.prefixes}
		d := f.Devices["up0"]
		head, text := maxOverhead(c, f.Desired)
		if d.MTU = n.mtu; uplinkMTU(c, f, &d, head, text).Outcome != n.want {
			t.Errorf("%v over %d: %+v", n.prefixes, n.mtu, uplinkMTU(c, f, &d, head, text))
		}
	}
}

// The sum shown is the one that counts: with an SRH on the way it is larger.
func TestOverheadOfAPathWithSIDs(t *testing.T) {
	via := netip.MustParseAddr("2001:db8:ff::1")
	for n, want := range map[int]int{0: 54, 1: 54 + 40, 2: 54 + 56} {
		got, text := overhead(model.Node{Locator: prefix("2001:db8:0:2::/64"), Via: slices.Repeat([]netip.Addr{via}, n)})
		if got != want {
			t.Errorf("%d SIDs: %d (%s), want %d", n, got, text, want)
		}
	}
}

// TestKernelVersion holds that a kernel before 6.1 fails and one before 6.8 gets a warning, no matter what its distributor adds.
func TestKernelVersion(t *testing.T) {
	for release, want := range map[string]Outcome{
		"6.0.19": Fail, "6.1.0-28-amd64": Warn, "5.15.0-91-generic": Fail, "6.7.12": Warn, "6.8": OK, "6.8.0-rc1+": OK, "6.12.9+bpo-amd64": OK, "6.18.44": OK, "7.0.0": OK, "": Warn,
	} {
		c, f := well()
		f.Host.Release = release
		got := kernelChecks(c, f)[0]
		if got.Check != "version" || got.Outcome != want {
			t.Errorf("%q: %+v, want %s", release, got, want)
		}
		if want == Fail && (!strings.Contains(got.Found, "6.1") || !strings.Contains(got.Remedy, "bookworm-backports")) {
			t.Errorf("%q: without the version needed or the remedy: %+v", release, got)
		}
	}
}
