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

	"picot.dev/picot/agent"
	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/agent/node/ports"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xdp"
)

func prefix(s string) netip.Prefix { return netip.MustParsePrefix(s) }

// well returns the configuration and facts of a healthy node, with two native uplinks, one port and a running agent.
func well() (*Config, *Facts) {
	o := routes.DefaultOwner()
	c := &Config{Node: "node1", BPFFS: "/sys/fs/bpf/picot", RunDir: "/run/picot", Owner: o, Workers: 1, MaxPorts: 16, CPUs: []int{1}, HugePages: true}
	f := &Facts{Native: true}
	f.Host = Host{
		Release: "6.18.0", Process: Process{PID: 1, LockAny: true, Files: 4096}, NeedFiles: 300, NeedLocked: 1 << 30, NeedMemory: 64 << 20, Available: 1 << 30,
		HugePages: 64, NeedHuge: 20, Seg6All: true, BPFFS: BPFFS{Mounted: true},
	}
	for _, name := range allSteps {
		f.Steps = append(f.Steps, Step{Name: name, Note: "fine"})
	}
	for i, name := range []string{"up0", "up1", "veth-a"} {
		f.Devices = append(f.Devices, Device{
			Name: name, Uplink: i < 2, ForNative: i < 2, Sockets: []status.Socket{{}}, Program: 7, Closed: i == 2,
			Kind: "veth", Driver: "veth", Up: true, MTU: 1500, Queues: 1, Seg6: true, Addresses: []Address{{Prefix: prefix("fe80::1/64")}},
			XDPKnown: true, Native: true, Target: true, Tags: true, Features: map[string]bool{"rx-vlan-hw-parse": true},
		})
	}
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
	}
	f.Agent = Agent{Runs: true, PID: 1, Build: "v1", SameBuild: true, Status: status.Status{
		Node: "node1", Locator: "2001:db8:0:1::/64", Nodes: []status.Node{{Locator: "2001:db8:0:2::/64"}},
	}}
	return c, f
}

func TestAWellNodeHasNothingToFix(t *testing.T) {
	r := Evaluate(well())
	for _, x := range r.Checks {
		if x.Found == "" || x.Part == "" || x.Check == "" {
			t.Errorf("a check has an empty text: %+v", x)
		}
	}
	if len(r.Findings) > 0 || len(r.Checks) < 35 {
		t.Errorf("%d checks, and the findings %q", len(r.Checks), r.Findings)
	}
}

// onDevice returns a function that applies change to the named device in the Facts.
func onDevice(name string, change func(*Device)) func(*Config, *Facts) {
	return func(_ *Config, f *Facts) {
		change(&f.Devices[slices.IndexFunc(f.Devices, func(d Device) bool { return d.Name == name })])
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

// alone changes the facts to those of a node on which no agent runs.
func alone(f *Facts) {
	f.Agent = Agent{Err: errors.New("no agent answers")}
	f.Routing.Rules = nil
	f.Routing.Routes = nil
}

// doctor reports exactly one finding for each fault of the host. This table has the faults that a test cannot cause on
// a real node, such as faults of the kernel or of a network card.
func TestEachFaultOfTheHostGivesOneFinding(t *testing.T) {
	const problem, note = finding.Problem, finding.Note
	for _, c := range []struct {
		name                  string
		plant                 func(*Config, *Facts)
		severity              finding.Severity
		code                  finding.Code
		object, cause, remedy string
	}{
		{"capabilities", func(_ *Config, f *Facts) { f.Host.Capabilities = errors.New("CAP_BPF missing") }, problem, finding.CapabilitiesMissing, "node1", "CAP_BPF", "CAP_NET_ADMIN"},
		{"no BTF", func(_ *Config, f *Facts) { f.Host.BTF = errors.New("no file") }, note, finding.KernelTooOld, "node1", "no file", "CONFIG_DEBUG_INFO_BTF"},
		{"no AF_XDP", failStep(stepSocket, unix.EAFNOSUPPORT), problem, finding.KernelFeatureMissing, "node1", "not supported", "CONFIG_XDP_SOCKETS"},
		{"no program", failStep(stepWorkload, fmt.Errorf("%w: load XDP program: %w", xdp.ErrNotNative, unix.EINVAL)), note, finding.KernelLacksXDP, "node1", "af_packet", "boot Linux"},
		{"no pin", failStep(stepWorkload, fmt.Errorf("pin: %w", unix.ENOMEM)), problem, finding.KernelFeatureMissing, "node1", "pin", "dmesg"},
		{"no uplink program", failStep(stepUplink, unix.EINVAL), problem, finding.KernelFeatureMissing, "node1", "invalid argument", "transport udp"},
		{"no managed neighbours", failStep(stepManaged, errUnmanaged), problem, finding.KernelFeatureMissing, "node1", "ignores NTF_EXT_MANAGED", "backports of its features"},
		{"no /tmp to try it in", func(_ *Config, f *Facts) {
			f.Steps[0].Err = unix.EROFS
			f.Steps[0].Skipped = true
		}, note, finding.NotChecked, "node1", "not checked: read-only", "fix the reported error"},
		{"not root", func(_ *Config, f *Facts) {
			f.Steps[3].Err = unix.EPERM
			f.Steps[3].Skipped = true
		}, note, finding.NotChecked, "node1", "not checked", "as root"},
		{"leftovers cannot be listed", func(_ *Config, f *Facts) { f.Agent.LeftErr = unix.EIO }, note, finding.NotChecked, "node1", "not checked: input/output error", "fix the reported error"},
		{"the agent's build is not visible", func(_ *Config, f *Facts) { f.Agent.Build = "" }, note, finding.NotChecked, "node1", "not visible", "PID namespace"},
		{"memlock", func(_ *Config, f *Facts) {
			f.Host.Process.LockAny = false
			f.Host.Process.Memlock = 64 << 10
		}, problem, finding.MemlockTooLow, "node1", "RLIMIT_MEMLOCK 64 KiB (of the agent, process 1)", "LimitMEMLOCK=infinity"},
		{"memlock of this shell", func(_ *Config, f *Facts) { f.Host.Process = Process{Files: 4096, Memlock: 64 << 10} }, problem, finding.MemlockTooLow, "node1", "64 KiB (of this shell", "LimitMEMLOCK=infinity"},
		{"open files", func(_ *Config, f *Facts) { f.Host.Process.Files = 256 }, problem, finding.FileLimitTooLow, "node1", "256 (of the agent, process 1)", "LimitNOFILE=300"},
		{"open files of this shell", func(_ *Config, f *Facts) { f.Host.Process = Process{LockAny: true, Files: 256} }, problem, finding.FileLimitTooLow, "node1", "256 (of this shell", "LimitNOFILE=300"},
		{"memory", func(c *Config, f *Facts) {
			alone(f)
			c.HugePages = false
			f.Host.Available = 1 << 20
		}, problem, finding.MemoryTooLow, "node1", "1 MiB of memory", "--max-ports"},
		{"huge pages", func(_ *Config, f *Facts) {
			alone(f)
			f.Host.HugePages = 3
		}, note, finding.HugePagesMissing, "node1", "3 huge pages are free, 20 needed", "echo 20 >/sys/kernel/mm/hugepages/hugepages-2048kB/nr_hugepages"},
		{"a CPU that is not there", func(_ *Config, f *Facts) { f.Host.CPUs = errors.New("pin a thread to CPU 900") }, problem, finding.CPUUnavailable, "node1", "900", "--cpus"},
		{"no bpffs", func(_ *Config, f *Facts) { f.Host.BPFFS.Mounted = false }, note, finding.BPFFSNotMounted, "/sys/fs/bpf/picot", "no bpffs", "mount -t bpf bpf /sys/fs/bpf"},
		{"a bpffs in a private mount namespace", func(_ *Config, f *Facts) { f.Host.BPFFS = BPFFS{Err: xdp.ErrMountNamespace} }, problem, finding.BPFFSUnusable, "/sys/fs/bpf/picot", "mount namespace", "process 1"},
		{"run directory", func(_ *Config, f *Facts) { f.Host.RunDir = unix.EROFS }, problem, finding.RunDirectoryUnusable, "/run/picot", "read-only", "--run-dir"},
		{"duplicate address", onDevice("up0", func(d *Device) { d.Addresses[0].Failed = true }), problem, finding.UplinkAddressDuplicate, "up0", "duplicate", "address of its own"},
		{"tentative address", onDevice("up0", func(d *Device) { d.Addresses[0].Tentative = true }), note, finding.UplinkAddressTentative, "up0", "tentative", "again"},
		{"uplink queues without sockets", onDevice("up0", func(d *Device) { d.Queues = 4 }), problem, finding.QueuesWithoutSockets, "up0", "4 receive queues, but the agent has sockets on 1", "ethtool -L up0"},
		{"port queues without sockets", onDevice("veth-a", func(d *Device) { d.Queues = 2 }), problem, finding.QueuesWithoutSockets, "veth-a", "2 receive queues, but the agent has sockets on 1", "ethtool -L veth-a rx 1"},
		{"LRO", onDevice("up0", func(d *Device) { d.Features["rx-lro"] = true }), note, finding.ReceiveMerging, "up0", "rx-lro", "ethtool -K up0 lro off"},
		{"VLAN tags are stripped and not reported", onDevice("up0", func(d *Device) { d.Tags, d.Kind = false, "" }), note, finding.VLANTagsStripped, "up0", "strips tags", "ethtool -K up0 rx-vlan-offload off"},
		{"no guard rule", func(_ *Config, f *Facts) { f.Routing.Rules = f.Routing.Rules[1:] }, problem, finding.GuardMissing, "node1", "rule 70 to table 28778", "ip monitor"},
		{"no guard route", func(_ *Config, f *Facts) { f.Routing.Routes = f.Routing.Routes[1:] }, problem, finding.GuardMissing, "node1", "unreachable 2001:db8:0:1::/64", "--refresh"},
		{"no unreachable route for the own locator", func(_ *Config, f *Facts) { f.Routing.Routes = f.Routing.Routes[:2] }, problem, finding.GuardMissing, "node1", "unreachable 2001:db8:0:1::/64 in table 28777", "--refresh"},
		{"another build", func(_ *Config, f *Facts) { f.Agent.SameBuild = false }, note, finding.AgentBuildDiffers, "node1", "another build: v1", "takes over"},
		{"another node", func(_ *Config, f *Facts) { f.Agent.Status.Node = "node7" }, problem, finding.AgentSettingsDiffer, "node1", "node7", "--node-name"},
		{"leftovers", func(_ *Config, f *Facts) { f.Agent.Leftovers = []string{"pin of workload device x"} }, note, finding.Leftovers, "node1", "device x", "picot cleanup"},
		{"agent silent", func(_ *Config, f *Facts) { f.Agent.Err = errors.New("it accepts the request but does not answer") }, problem, finding.AgentSilent, "node1", "does not answer", "restart"},
		{"lockdown fails two tests", func(c *Config, f *Facts) {
			failStep(stepWorkload, unix.EPERM)(c, f)
			failStep(stepUplink, unix.EPERM)(c, f)
		}, problem, finding.KernelDenies, "node1", "uplink program: denied", "lockdown"},
		{"without capabilities, other checks cannot run", func(c *Config, f *Facts) {
			f.Host.Capabilities = agent.ErrPrivilege
			f.Agent.LeftErr = agent.ErrPrivilege
			f.Devices[0].Err = unix.EPERM
			f.Host.Process = Process{Files: 4096}
			failStep(stepWorkload, unix.EPERM)(c, f)
		}, problem, finding.CapabilitiesMissing, "node1", "not privileged", "as root"},
		{"AF_XDP could crash the kernel", func(c *Config, f *Facts) {
			f.Host.NoXDP = xsk.ErrKernelBug
			failStep(stepSocket, xsk.ErrKernelBug)(c, f)
		}, note, finding.KernelXDPUnsafe, "node1", "get the driver af_packet", "update the kernel"},
		{"no multi-buffer frames", func(_ *Config, f *Facts) { f.Host.MaxMTU = fastpath.ChunkMTU }, note, finding.KernelLimitsMTU, "node1", "maximum MTU", "boot Linux 6.8"},
		{"seg6 off on an uplink with dots", func(_ *Config, f *Facts) {
			f.Via = []netip.Addr{netip.MustParseAddr("2001:db8:ff::1")}
			f.Routing.Local = f.Via
			f.Devices[0].Name = "up0.5"
			f.Devices[0].Seg6 = false
		}, problem, finding.Seg6Disabled, "node1", "passes 2001:db8:ff::1", "sysctl -w net.ipv6.conf.up0/5.seg6_enabled=1"},
		{"XDP program on an open device", onDevice("veth-a", func(d *Device) { d.Closed = false }), note, finding.PortOpenToHost, "veth-a", "reach the host", "down"},
		{"uplinks differ", onDevice("up1", func(d *Device) { d.MTU = 9000 }), note, finding.UplinkMTUsDiffer, "up0", "up1 is 9000", "ip link set dev up0 mtu 9000"},
		{"a device cannot be read", onDevice("up0", func(d *Device) { d.Err = unix.EIO }), note, finding.NotChecked, "up0", "input/output error", "fix the reported error"},
		{"the agent reports that it hangs", func(_ *Config, f *Facts) {
			f.Agent.Err = errNoAnswer
			f.Reported = finding.List{{Code: finding.Hung, Object: finding.Node("node1"), Severity: finding.Unready, Cause: "no progress", Remedy: "restart it"}}
		}, finding.Unready, finding.Hung, "node1", "no progress", "restart it"},
	} {
		t.Run(c.name, func(t *testing.T) {
			config, facts := well()
			c.plant(config, facts)
			got := Evaluate(config, facts).Findings
			if len(got) != 1 {
				t.Fatalf("findings %q, want one", got)
			}
			f := got[0]
			rightKind := f.Code == c.code && f.Severity == c.severity && f.Object.Name == c.object
			rightText := strings.Contains(f.Cause, c.cause) && strings.Contains(f.Remedy, c.remedy)
			if !rightKind || !rightText {
				t.Errorf("got %s %s: %s", f.Severity, f.Code, f)
			}
		})
	}
}

// A missing feature is a problem only if the node's transport needs it.
func TestAKernelWithoutXDPIsBrokenOnlyForNativeSRv6(t *testing.T) {
	refused := errors.New("load XDP program: invalid argument")
	for _, c := range []struct {
		name   string
		btf    error
		failed map[string]error
		notes  []finding.Code
	}{
		{
			"Linux 5.15", nil,
			map[string]error{stepLocks: errCannotLock, stepWorkload: refused, stepUplink: refused, stepManaged: errUnmanaged},
			[]finding.Code{finding.KernelLacksLockedPorts, finding.KernelLacksXDP},
		},
		{
			"neither AF_XDP nor BTF", unix.ENOENT,
			map[string]error{stepSocket: unix.EAFNOSUPPORT, stepWorkload: refused, stepUplink: refused},
			[]finding.Code{finding.KernelLacksXDP},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			config, facts := well()
			facts.Host.NoXDP = xdp.ErrUnsupported
			facts.Host.BTF = c.btf
			facts.Host.MaxMTU = fastpath.ChunkMTU
			facts.Reported = finding.List{ports.WithoutXDP(config.Node, xdp.ErrUnsupported)}
			for name, err := range c.failed {
				failStep(name, err)(config, facts)
			}
			if r := Evaluate(config, facts); r.Problems() == 0 {
				t.Errorf("with native SRv6: the findings are %q, want a problem", r.Findings.Strings())
			}
			facts.Native = false
			r := Evaluate(config, facts)
			var got []finding.Code
			for _, f := range r.Findings {
				got = append(got, f.Code)
			}
			if r.Problems() > 0 || !slices.Equal(got, c.notes) {
				t.Errorf("with UDP: the findings are %q, want only the notes %q", r.Findings.Strings(), c.notes)
			}
		})
	}
}

// Linux 6.3 reports that a veth has no native XDP while its queues do not match, but more queues would not help there.
func TestOnlyThePluginsVethHasAFPacketBecauseTheKernelCannotHandOverSockets(t *testing.T) {
	config, facts := well()
	facts.Host.NoHandover = true
	port := &facts.Devices[2]
	port.Packet = true
	port.Native = false
	if r := Evaluate(config, facts); len(r.Findings.WithCode(finding.TooFewQueues)) != 1 {
		t.Errorf("a veth that a user has created has the findings %q, want one about its queues", r.Findings.Strings())
	}
	port.Name = "picot0123456789"
	r := Evaluate(config, facts)
	explains := func(c Check) bool { return c.Object == port.Name && strings.Contains(c.Found, "cannot hand over") }
	if len(r.Findings) > 0 || !slices.ContainsFunc(r.Checks, explains) {
		t.Errorf("got the findings %q and the checks %+v, want only the reason for the driver", r.Findings.Strings(), r.Checks)
	}
}

// The results of the kernel tests decide, and the version does not. Red Hat's 5.14 has the features of later kernels.
func TestKernelIsJudgedByItsFeatures(t *testing.T) {
	for _, c := range []struct {
		release, fails string
		want           finding.Severity
	}{
		{"5.14.0-427.13.1.el9_4.x86_64", "", ""},
		{"6.1.0-28-amd64", "", ""},
		{"", "", ""},
		{"7.0.0", stepTags, finding.Note},
		{"7.0.0", stepTakeover, finding.Note},
		{"7.0.0", stepSocket, finding.Problem},
	} {
		config, facts := well()
		facts.Host.Release = c.release
		for i, s := range facts.Steps {
			if s.Name == c.fails {
				facts.Steps[i].Err = unix.EOPNOTSUPP
			}
		}
		var got finding.Severity
		for _, f := range Evaluate(config, facts).Findings {
			got += f.Severity
		}
		if got != c.want {
			t.Errorf("Linux %q with the failed test %q: severity %q, want %q", c.release, c.fails, got, c.want)
		}
	}
}
