// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/agent"
	"picot.dev/picot/agent/kernel/cpus"
	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xdp"
)

// Read collects the facts about this node. Errors are recorded in the result.
func Read(ctx context.Context, c *Config) *Facts { return read(ctx, c, tryKernel) }

func read(ctx context.Context, c *Config, try func(routes.Owner) []Step) *Facts {
	f := &Facts{Agent: readAgent(ctx, c), Native: c.Transport == model.Native}
	g := &f.Agent
	f.Reported = g.Status.Findings
	readLeftovers(c, g)
	switch {
	case g.Runs && g.Status.Node == c.Node:
		f.useStatus(c)
		if c.Transport == model.Native && !f.Native {
			f.Native = true // the user prepares a change of the transport
			f.PreviewErr = f.previewNative(ctx, c)
		} else {
			c.Corrected = append(c.Corrected, c.unusedUnderlay(&g.Status)...)
		}
	case !g.Runs && !g.Denied && !g.elsewhere() && c.Silent == nil:
		f.preview(c)
	}
	f.Routing = readRouting(c.Owner)
	f.Steps = try(c.Owner)
	f.Host = readHost(c, f)
	f.Holders = readHolders(c, f)
	return f
}

// unusedUnderlay returns the user's flags that name another transport or other uplinks than a running agent has.
func (c *Config) unusedUnderlay(s *status.Status) (flags []string) {
	if c.askedUDP && s.Transport == string(model.Native) {
		flags = append(flags, "--transport udp")
	}
	isUplink := func(l netlink.Link) bool { return s.Uplink(l.Attrs().Name) != nil }
	selectsUplink := func(selector device.Selector) bool {
		matches, _ := device.Matching(selector) // without a match, only the name can be that of an uplink
		return s.Uplink(selector.String()) != nil || slices.ContainsFunc(matches, isUplink)
	}
	selectors, _ := device.ParseSelectors(c.Uplinks) // NewConfig has validated them
	if len(selectors) > 0 && len(s.Uplinks) > 0 && !slices.ContainsFunc(selectors, selectsUplink) {
		flags = append(flags, "--uplink "+strings.Join(c.Uplinks, ","))
	}
	return flags
}

// useStatus takes the transport, the devices and the paths' waypoints from the status of the running agent.
func (f *Facts) useStatus(c *Config) {
	s := &f.Agent.Status
	f.Native = s.Transport == string(model.Native)
	for _, u := range s.Uplinks {
		faulty := u.Error != "" || len(s.Findings.About(finding.Device(u.Device)).AtLeast(finding.Problem)) > 0
		f.addDevice(Device{Name: u.Device, Uplink: true, ForNative: len(u.Sockets) > 0, Sockets: u.Sockets, Faulty: faulty})
	}
	var external []string
	for _, p := range s.Ports {
		isExternal := p.Endpoint == model.ExternalEndpoint(p.Network).String()
		if isExternal {
			external = append(external, p.Device)
		}
		if isExternal || (p.Driver == "" && p.Error == "") || (len(c.Workloads) > 0 && !slices.Contains(c.Workloads, p.Device)) {
			continue // an external port is not closed, and is meant to be up
		}
		f.addDevice(Device{
			Name: p.Device, Sockets: p.Sockets, Faulty: p.Error != "",
			Packet: p.Driver == status.DriverPacket, WantsAFPacket: p.WantsAFPacket,
			Whole: p.WholeOverXDP(), WhyNotWhole: p.WhyNotWhole,
		})
	}
	f.Functions, f.FunctionsErr = readFunctions(external)
	for _, n := range s.Nodes {
		f.Via = append(f.Via, n.Via...)
	}
}

// addDevice completes d from the kernel and adds it. The result is valid until the next call.
func (f *Facts) addDevice(d Device) *Device {
	d.read()
	f.Devices = append(f.Devices, d)
	return &f.Devices[len(f.Devices)-1]
}

// perQueue is the number of file descriptors that the agent needs for one queue of a device: an AF_XDP socket, a
// bpf_link, an XDP program and two BPF maps.
const perQueue = 5

// perPort adds the packet socket, which a port with whole packets has.
const perPort = perQueue + 1

// otherFiles is an allowance for the agent's file descriptors that belong to no port.
const otherFiles = 128

// perChunk is roughly how many bytes the kernel needs to manage each chunk (frame buffer) of an AF_XDP
// socket's memory.
const perChunk = 128

func readHost(c *Config, f *Facts) Host {
	h := Host{Release: release(), MaxMTU: fastpath.KernelMTU(), Capabilities: agent.CheckCapabilities()}
	h.NoXDP = device.Netlink{}.CheckXDP()
	h.NoHandover = !device.Netlink{}.CanHandOver()
	h.Process = readProcess(f.Agent.PID)
	total := 0 // the sockets of the uplinks
	for _, d := range f.Devices {
		if d.Uplink && d.ForNative {
			total += d.Queues
		}
	}
	engine := fastpath.DefaultConfig()
	engine.Workers = c.Workers
	engine.CPUs = c.CPUs
	engine.MaxPorts = c.MaxPorts
	engine.Uplinks = max(1, len(c.Uplinks))
	engine.HugePages = c.HugePages
	if c.Transport == model.UDP {
		engine.ShardsPerUplink = 0
	}
	o, err := engine.MemoryOptions()
	if err == nil {
		shard := uint64(o.ChunksPerShard) * xsk.ChunkSize
		whole := uint64(o.Shards) * shard
		sockets := uint64(c.MaxPorts + total)
		h.NeedLocked = sockets * shard
		h.NeedMemory = whole + sockets*uint64(o.ChunksPerShard)*perChunk
		h.NeedHuge = (whole + 2<<20 - 1) >> 21
	}
	h.NeedFiles = uint64(c.MaxPorts*perPort + total*perQueue + otherFiles)
	h.Available, h.HugePages = memory()
	if c.tryCPUs && len(c.CPUs) > 0 {
		h.CPUs = cpus.Try(c.CPUs)
	}
	h.WorkerWaiting = workerWaiting(os.DirFS(fmt.Sprint("/proc/", f.Agent.PID)))
	if _, err := os.Stat("/sys/kernel/btf/vmlinux"); err != nil {
		h.BTF = err
	}
	h.Seg6All = sysctl("net/ipv6/conf/all/seg6_enabled") == "1"
	h.BPFFS.Mounted, h.BPFFS.Err = xdp.CheckBPFFS(c.BPFFS)
	h.RunDir = tryRunDir(c)
	return h
}

func release() string {
	var u unix.Utsname
	if err := unix.Uname(&u); err != nil {
		return "of an unknown release"
	}
	return unix.ByteSliceToString(u.Release[:])
}

// memory returns the available memory in bytes, and the number of free 2 MiB huge pages. A number that cannot be
// read is 0.
func memory() (available, huge uint64) {
	info, _ := os.ReadFile("/proc/meminfo")
	_, _ = fmt.Sscan(lineOf(string(info), "MemAvailable:"), &available)
	free, _ := os.ReadFile(hugePagesDir + "/free_hugepages")
	_, _ = fmt.Sscan(string(free), &huge)
	return available << 10, huge
}

// sysctl reads a file below /proc/sys in the calling thread's network namespace. It returns "" after an
// error.
func sysctl(path string) string {
	text, err := os.ReadFile("/proc/sys/" + path)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(text))
}

// tryRunDir checks that the agent can use the run directory, or can create it if it does not exist.
func tryRunDir(c *Config) error {
	if _, err := os.Stat(c.RunDir); errors.Is(err, fs.ErrNotExist) {
		parent := nearest(c.RunDir)
		if err := unix.Access(parent, unix.W_OK|unix.X_OK); err != nil {
			return fmt.Errorf("%s does not exist and cannot be created in %s: %w", c.RunDir, parent, err)
		}
		return nil
	}
	return agent.TryRunDir(c.RunDir)
}

// nearest returns path if it exists, or else its nearest existing ancestor.
func nearest(path string) string {
	for {
		if _, err := os.Stat(path); err == nil || path == filepath.Dir(path) {
			return path
		}
		path = filepath.Dir(path)
	}
}

// mountPoint returns the directory on which a BPF file system must be mounted, so that BPF objects can be
// pinned in dir.
func mountPoint(dir string) string {
	if dir == "/sys/fs/bpf" || strings.HasPrefix(dir, "/sys/fs/bpf/") {
		return "/sys/fs/bpf"
	}
	return dir
}
