// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/node/ports"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/usertext"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xdp"
)

// kernelChecks never judges the kernel's version, because distributions add later features to old versions.
func kernelChecks(c *Config, f *Facts) []Check {
	a, h := c.subject("kernel"), &f.Host
	out := []Check{a.ok("version", "Linux %s", h.Release), xdpCheck(a, h), btfCheck(a, h), longFramesCheck(a, h)}
	if h.Capabilities != nil {
		out = append(out, a.problem(finding.CapabilitiesMissing, "run doctor and the agent as root, or give them CAP_NET_ADMIN, CAP_NET_RAW and CAP_BPF (CAP_SYS_ADMIN to mount the bpffs)", "%v", h.Capabilities))
	} else {
		out = append(out, a.ok("capabilities", "CAP_NET_ADMIN, CAP_NET_RAW, CAP_BPF"))
	}
	for _, s := range f.Steps {
		out = append(out, neededStepCheck(a, f, s))
	}
	return append(out, memlockCheck(a, c, h), filesCheck(a, c, h), memoryCheck(a, c, f),
		hugePagesCheck(a, c, f), cpusCheck(a, c, h), pollingCheck(a, c, f))
}

// newerKernel is the remedy for a kernel that lacks features that picot uses.
const newerKernel = "boot Linux 6.8 or later, or a kernel with backports of its features " +
	"(Debian 12: apt install -t bookworm-backports linux-image-$(dpkg --print-architecture), then reboot)"

// stepLimits maps the name of each kernel test whose feature is optional to the consequence of its failure.
var stepLimits = map[string]string{
	stepTags:     "with af_xdp, frames lose a VLAN tag that their sender offloads, unless picot's CNI plugin has turned that offload off",
	stepTakeover: "the veths of picot's CNI plugin get af_packet, which is slower for small frames, and an upgrade interrupts traffic if the node has native SRv6 or a port with af_xdp",
}

func xdpCheck(a subject, h *Host) Check {
	if h.NoXDP != nil {
		return Check{fault: ports.WithoutXDP(a.object.Name, h.NoXDP)}
	}
	return a.ok("af_xdp bugs", "none that picot knows of")
}

func btfCheck(a subject, h *Host) Check {
	switch {
	case h.BTF == nil:
		return a.ok("btf", "available")
	case errors.Is(h.NoXDP, xdp.ErrUnsupported):
		return a.none("btf", "only the XDP programs need it")
	}
	return a.note(finding.KernelTooOld, "use a kernel with CONFIG_DEBUG_INFO_BTF=y",
		"the kernel has no BTF (%v), so af_xdp gets single segments, which is slower for TCP", h.BTF)
}

func longFramesCheck(a subject, h *Host) Check {
	if h.NoXDP != nil && h.MaxMTU == fastpath.ChunkMTU {
		return a.none("long frames", "the driver af_packet carries them; packets between nodes have at most %d bytes", h.MaxMTU)
	}
	if h.MaxMTU == fastpath.ChunkMTU {
		return a.note(finding.KernelLimitsMTU, newerKernel+"; until then, keep TSO off in virtual machines",
			"the maximum MTU of af_xdp and native SRv6 is %d, because AF_XDP has no multi-buffer frames on this kernel; "+
				"a port with a larger MTU gets af_packet", h.MaxMTU)
	}
	return a.ok("long frames", "the maximum MTU is %d", h.MaxMTU)
}

// stepRemedies maps the name of a kernel test to the remedy for its failure.
var stepRemedies = map[string]string{
	stepBPFFS:    "use a kernel with CONFIG_BPF_SYSCALL=y",
	stepVeth:     "use a kernel with CONFIG_VETH (modprobe veth)",
	stepBridge:   "use a kernel with CONFIG_BRIDGE (modprobe bridge)",
	stepSocket:   "use a kernel with CONFIG_XDP_SOCKETS=y",
	stepWorkload: "check the kernel log (dmesg) and the node's free memory",
	stepUplink:   device.KernelWithXDP + ", or use the transport udp on all nodes",
	stepSlot:     "use a kernel with CONFIG_XDP_SOCKETS=y",
	stepFrame:    "check the kernel log (dmesg): program, map and socket work, but no frame arrived",
	stepRules:    "use a kernel with CONFIG_IPV6_MULTIPLE_TABLES=y",
	stepManaged:  newerKernel,
}

// neededStepCheck is stepCheck, but reports no problem about a feature that the node works without.
func neededStepCheck(a subject, f *Facts, s Step) Check {
	c := stepCheck(a, &f.Host, s)
	onlyNative := slices.Contains([]string{stepUplink, stepRules, stepManaged}, s.Name)
	lacksXDP := errors.Is(f.Host.NoXDP, xdp.ErrUnsupported)
	missing := c.fault.Code == finding.KernelFeatureMissing
	switch {
	case s.Err != nil && onlyNative && !f.Native:
		return a.none(s.Name, "only native SRv6 needs this: %v", s.Err)
	case errors.Is(s.Err, errCannotLock):
		return Check{fault: ports.WithoutLocks(a.object.Name)}
	case s.Err != nil && lacksXDP && (s.Name == stepWorkload || (s.Name == stepSocket && !f.Native)):
		return a.none(s.Name, "the driver af_packet does not need this: %v", s.Err)
	case missing && s.Name == stepWorkload && errors.Is(s.Err, xdp.ErrNotNative):
		// The agent tries the program on each port, and then uses af_packet.
		return Check{fault: ports.WithoutXDP(a.object.Name, s.Err)}
	}
	return c
}

// stepCheck evaluates one kernel test. A permission error is a failure only if doctor has all the
// capabilities that the agent needs; otherwise the test counts as skipped.
func stepCheck(a subject, h *Host, s Step) Check {
	switch {
	case s.Needs != "":
		return a.none(s.Name, "not checked, because the check %q did not pass", s.Needs)
	case errors.Is(s.Err, xsk.ErrKernelBug):
		return a.none(s.Name, "not checked, because it could crash this kernel")
	case s.Skipped, isPermission(s.Err) && h.Capabilities != nil:
		return a.skipped(s.Name, s.Err)
	case isPermission(s.Err):
		return a.problem(finding.KernelDenies, remedyForbidden, "%s: denied despite the capabilities: %v", s.Name, s.Err)
	case s.Err != nil && stepLimits[s.Name] != "":
		return a.note(finding.KernelTooOld, newerKernel, "%v, so %s", s.Err, stepLimits[s.Name])
	case s.Err != nil:
		return a.problem(finding.KernelFeatureMissing, stepRemedies[s.Name], "%s: %v", s.Name, s.Err)
	}
	return a.ok(s.Name, "%s", s.Note)
}

func memlockCheck(a subject, c *Config, h *Host) Check {
	p := &h.Process
	if p.PID == 0 && h.Capabilities != nil { // the limit of an unprivileged shell says nothing about the agent
		return a.skipped("memlock", h.Capabilities)
	}
	if p.LockAny {
		return a.ok("memlock", "CAP_IPC_LOCK (%s): no limit for the %s that the sockets of %d ports lock", p.describe(), size(h.NeedLocked), c.MaxPorts)
	}
	if p.Memlock != unix.RLIM_INFINITY && p.Memlock < h.NeedLocked {
		return a.problem(finding.MemlockTooLow, "give the agent CAP_IPC_LOCK or LimitMEMLOCK=infinity, or fewer --max-ports",
			"RLIMIT_MEMLOCK %s (%s); the sockets of %d ports lock up to %s", size(p.Memlock), p.describe(), c.MaxPorts, size(h.NeedLocked))
	}
	return a.ok("memlock", "RLIMIT_MEMLOCK (%s) suffices for the %s that the sockets of %d ports pin", p.describe(), size(h.NeedLocked), c.MaxPorts)
}

func filesCheck(a subject, c *Config, h *Host) Check {
	p := &h.Process
	if p.Files < h.NeedFiles {
		return a.problem(finding.FileLimitTooLow, fmt.Sprintf("give the agent LimitNOFILE=%d (a shell: ulimit -n), or fewer --max-ports", h.NeedFiles),
			"RLIMIT_NOFILE %d (%s); %d ports need %d", p.Files, p.describe(), c.MaxPorts, h.NeedFiles)
	}
	return a.ok("open files", "RLIMIT_NOFILE %d (%s); %d ports need %d", p.Files, p.describe(), c.MaxPorts, h.NeedFiles)
}

func memoryCheck(a subject, c *Config, f *Facts) Check {
	h := &f.Host
	if f.Agent.Runs {
		return a.none("memory", "an agent is running and checks its own memory limit")
	}
	if h.Available < h.NeedMemory && !(c.HugePages && h.HugePages >= h.NeedHuge) {
		return a.problem(finding.MemoryTooLow, "lower --max-ports, or give the node (and the pod's limit) more memory",
			"%s of memory are available; %d ports need up to %s", size(h.Available), c.MaxPorts, size(h.NeedMemory))
	}
	return a.ok("memory", "%s available; %d ports need up to %s", size(h.Available), c.MaxPorts, size(h.NeedMemory))
}

func size(n uint64) string {
	switch {
	case n >= 10<<30:
		return fmt.Sprintf("%d GiB", n>>30)
	case n >= 1<<20:
		return fmt.Sprintf("%d MiB", n>>20)
	}
	return fmt.Sprintf("%d KiB", n>>10)
}

func placeChecks(c *Config, f *Facts) []Check {
	var out []Check
	a := subject{"place", finding.File(c.BPFFS)}
	switch b := f.Host.BPFFS; {
	case b.Err != nil && isPermission(b.Err) && f.Host.Capabilities != nil:
		out = append(out, a.skipped("bpffs", b.Err))
	case b.Err != nil:
		out = append(out, a.problem(finding.BPFFSUnusable, "mount -t bpf bpf "+usertext.Shell(mountPoint(c.BPFFS))+", in the mount namespace of process 1, or give another --bpffs", "%v", b.Err))
	case !b.Mounted:
		out = append(out, a.note(finding.BPFFSNotMounted, "mount -t bpf bpf "+usertext.Shell(mountPoint(c.BPFFS)), "no bpffs is mounted there: the agent mounts one if it has CAP_SYS_ADMIN"))
	default:
		out = append(out, a.ok("bpffs", "mounted and writable"))
	}
	a = subject{"place", finding.File(c.RunDir)}
	if f.Host.RunDir != nil && isPermission(f.Host.RunDir) && f.Host.Capabilities != nil {
		out = append(out, a.skipped("run directory", f.Host.RunDir))
	} else if f.Host.RunDir != nil {
		out = append(out, a.problem(finding.RunDirectoryUnusable, "make it writable for the agent, or give another --run-dir", "%v", f.Host.RunDir))
	} else {
		out = append(out, a.ok("run directory", "writable"))
	}
	return out
}
