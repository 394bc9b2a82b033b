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

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent"
	"picot.dev/picot/agent/cpus"
	"picot.dev/picot/agent/routes"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xdp"
)

// Read collects the facts about this node. Errors are recorded in the result. Read replaces c.Uplinks
// with the names of the uplink devices.
func Read(ctx context.Context, c *Config) *Facts { return read(ctx, c, tryKernel) }

func read(ctx context.Context, c *Config, try func(routes.Owner) []Step) *Facts {
	f := &Facts{Devices: map[string]Device{}}
	f.Agent = readAgent(ctx, c)
	f.Steps = try(c.Owner)
	f.Desired = readDesired(ctx, c, &f.Agent)
	f.UDP = readUDP(c, f)
	c.foundUplinks = len(c.Uplinks) == 0
	c.Uplinks = findUplinks(c, f)
	for _, name := range c.Uplinks {
		f.Devices[name] = readDevice(c, f, name, true)
	}
	for _, name := range workloads(c, f) {
		if slices.Contains(c.Uplinks, name) {
			continue
		}
		f.Devices[name] = readDevice(c, f, name, false)
	}
	f.External = readExternal(c, f)
	f.Host = readHost(c, f)
	f.Routing = readRouting(ctx, c, f)
	readLeftovers(c, &f.Agent)
	return f
}

// workloads returns the names of the workload devices to check: those that the user named in c.Workloads, or
// else the agent's ports and the devices of this node's endpoints.
func workloads(c *Config, f *Facts) []string {
	names := slices.Clone(c.Workloads)
	if len(names) == 0 {
		for _, p := range f.Agent.Status.Ports {
			names = append(names, p.Device)
		}
		for _, e := range f.Desired.endpointsOn(c.Node) {
			if e.Interface != "" {
				names = append(names, e.Interface)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// perPort is the number of file descriptors that the agent needs for one queue of a port: an AF_XDP socket, a
// bpf_link, an XDP program and two BPF maps.
const perPort = 5

// otherFiles is an allowance for the agent's file descriptors that belong to no port.
const otherFiles = 128

// perChunk is roughly how many bytes the kernel needs to manage each chunk (frame buffer) of an AF_XDP
// socket's memory.
const perChunk = 128

func readHost(c *Config, f *Facts) Host {
	h := Host{Release: release(), MaxMTU: fastpath.KernelMTU(), IPv6: noIPv6(), Capabilities: agent.CheckCapabilities()}
	h.Process = readProcess(f.Agent.PID)
	var queues []int
	total := 0
	for _, u := range c.Uplinks {
		queues = append(queues, max(1, f.Devices[u].RXQueues))
		total += max(1, f.Devices[u].RXQueues)
	}
	engine := fastpath.DefaultConfig()
	engine.Workers, engine.CPUs, engine.MaxPorts, engine.UplinkQueues, engine.HugePages = c.Workers, c.CPUs, c.MaxPorts, queues, c.HugePages
	o, err := engine.MemoryOptions()
	if err == nil {
		shard := uint64(o.ChunksPerShard) * xsk.ChunkSize
		whole := uint64(o.Shards) * shard
		h.NeedLocked = uint64(c.MaxPorts)*shard + uint64(total)*whole
		h.NeedMemory = whole + (uint64(c.MaxPorts)*uint64(o.ChunksPerShard)+uint64(total)*whole/xsk.ChunkSize)*perChunk
		h.NeedHuge = (whole + 2<<20 - 1) >> 21
	}
	h.NeedFiles = uint64(c.MaxPorts*perPort + total*perPort + otherFiles)
	h.Available, h.HugePages = memory()
	if c.tryCPUs && len(c.CPUs) > 0 {
		h.CPUs = cpus.Try(c.CPUs)
	}
	h.WorkerWaiting = workerWaiting(os.DirFS(fmt.Sprint("/proc/", f.Agent.PID)))
	if _, err := os.Stat("/sys/kernel/btf/vmlinux"); err != nil {
		h.BTF = err
	}
	h.Seg6All = sysctl("net/ipv6/conf/all/seg6_enabled") == "1"
	h.BPFFS.Mounted, h.BPFFS.Err = xdp.LookBPFFS(c.BPFFS)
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
	free, _ := os.ReadFile("/sys/kernel/mm/hugepages/hugepages-2048kB/free_hugepages")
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

func noIPv6() string {
	switch sysctl("net/ipv6/conf/all/disable_ipv6") {
	case "":
		return "the kernel has no IPv6"
	case "1":
		return "net.ipv6.conf.all.disable_ipv6 is 1"
	}
	return ""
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
