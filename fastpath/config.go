// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"fmt"
	"io/fs"
	"math"
	"slices"

	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/xsk"
)

// Config holds the settings of an Engine. Except for Limits, they cannot change after New.
type Config struct {
	Workers int
	CPUs    []int // the CPU to pin each worker to; nil leaves the workers unpinned
	// Polling makes the workers wait for frames without sleeping. Each worker then uses a whole CPU.
	Polling bool
	// MaxPorts is the maximum number of workload ports. It determines the size of the frame memory.
	MaxPorts int
	// Uplinks is the number of underlay devices. The queues of each share about ShardsPerUplink regions (shards) of the
	// frame memory. If that is 0, the uplinks can have no sockets.
	Uplinks, ShardsPerUplink int
	// The frame memory is divided into regions called shards. ChunksPerShard is the number of frame buffers
	// in each shard, and PortsPerShard the number of ports that share them.
	ChunksPerShard, PortsPerShard int
	HugePages                     bool
	// Nice is the nice value for the worker threads. It is applied only if it is negative and lower than the
	// threads' current value, and if the process is permitted to raise its priority.
	Nice   int
	Limits walk.Limits
	// MemoryLimit, if set, can refuse the memory for a port, an uplink or a capture.
	MemoryLimit MemoryLimit
	// HoldSockets and ReleaseSockets, if set, let another process keep copies of the AF_XDP and packet sockets.
	// HoldSockets gets the descriptors of each new socket. It must not block, because a worker may call it.
	// ReleaseSockets gets them on the control goroutine before they are closed.
	HoldSockets, ReleaseSockets func(fds []int)
}

// DefaultConfig returns the configuration of an Engine with one worker and no uplinks.
func DefaultConfig() Config {
	return Config{
		Workers: 1, MaxPorts: 256, Limits: walk.DefaultLimits(),
		ChunksPerShard: xsk.DefaultChunksPerShard, PortsPerShard: 4, ShardsPerUplink: 32,
	}
}

func (c *Config) validate() error {
	if c.ChunksPerShard < 1 || c.PortsPerShard < 1 {
		return fmt.Errorf("%w: %d chunks and %d ports per shard: both must be positive", ErrConfig, c.ChunksPerShard, c.PortsPerShard)
	}
	// The index of a row of counters has 16 bits. Row 0 is unused, and the last one belongs to the UDP transport.
	portLimit := math.MaxUint16 - 1 - c.Uplinks
	if c.Workers < 1 || c.MaxPorts < 1 || c.MaxPorts > portLimit {
		return fmt.Errorf("%w: %d workers, %d ports: at least one of each, at most %d ports", ErrConfig, c.Workers, c.MaxPorts, portLimit)
	}
	if c.Workers >= esp.MaxSenders {
		return fmt.Errorf("%w: %d workers: at most %d", ErrConfig, c.Workers, esp.MaxSenders-1)
	}
	if c.CPUs != nil && len(c.CPUs) != c.Workers {
		return fmt.Errorf("%w: %d CPUs for %d workers: name one each", ErrConfig, len(c.CPUs), c.Workers)
	}
	if c.Uplinks < 0 || c.ShardsPerUplink < 0 {
		return fmt.Errorf("%w: %d uplinks of %d shards: neither may be negative", ErrConfig, c.Uplinks, c.ShardsPerUplink)
	}
	return nil
}

// workloadShards returns how many regions (shards) of the frame memory the workload ports need. It rounds up
// to a multiple of the number of workers, so that all workers get equally many shards.
func (c *Config) workloadShards() int {
	perWorker := (c.MaxPorts + c.PortsPerShard*c.Workers - 1) / (c.PortsPerShard * c.Workers)
	return perWorker * c.Workers
}

// uplinkShards returns how many regions (shards) of the frame memory the uplinks need: those of each native uplink,
// followed by one per worker for the UDP transport.
func (c *Config) uplinkShards() int { return c.Uplinks*c.shardsOfUplink() + c.Workers }

// shardsOfUplink returns the number of shards of each uplink. All workers get equally many.
func (c *Config) shardsOfUplink() int {
	if c.ShardsPerUplink == 0 {
		return 0
	}
	perWorker := (c.ShardsPerUplink + c.Workers - 1) / c.Workers
	return max(2, perWorker) * c.Workers
}

// MemoryOptions returns the options for the frame memory of an Engine with configuration c. During an
// upgrade, the new process needs them to map the old process's memory.
func (c Config) MemoryOptions() (xsk.MemoryOptions, error) {
	if err := c.validate(); err != nil {
		return xsk.MemoryOptions{}, err
	}
	return xsk.MemoryOptions{
		Shards: c.workloadShards() + c.uplinkShards(), ChunksPerShard: c.ChunksPerShard,
		HugePages: c.HugePages,
	}, nil
}

// Geometry describes the settings that must be equal in both processes for a takeover.
func (c Config) Geometry() string {
	return fmt.Sprintf("%d workers, %d ports, shards of %d ports and %d chunks of %d bytes, %d uplinks of %d shards",
		c.Workers, c.MaxPorts, c.PortsPerShard, c.ChunksPerShard, xsk.ChunkSize, c.Uplinks, c.shardsOfUplink())
}

// numaNodes returns a NUMA node for each region (shard) of the frame memory: the node on which the shard's
// worker runs. sys is the directory /sys/devices/system/node. The result is nil if the workers are not pinned
// to CPUs, or the machine has only one NUMA node.
func (c *Config) numaNodes(sys fs.FS) (nodes []int) {
	if all, _ := fs.Glob(sys, "node[0-9]*"); len(all) < 2 || c.CPUs == nil {
		return nil
	}
	for _, cpu := range c.CPUs {
		var node int
		found, _ := fs.Glob(sys, fmt.Sprint("node*/cpu", cpu))
		if len(found) != 1 {
			return nil // no NUMA node has the worker's CPU; Engine.Start will report the invalid CPU number
		}
		_, _ = fmt.Sscanf(found[0], "node%d", &node)
		nodes = append(nodes, node)
	}
	// The list "nodes" has the NUMA node of each worker. The regions (shards) of the frame memory are
	// assigned to the workers round-robin, so repeating the list gives the NUMA node of each region.
	shards := c.workloadShards() + c.uplinkShards()
	return slices.Repeat(nodes, shards/len(nodes)+1)[:shards]
}

// MaxMTU is the largest device MTU that picot supports. The limit exists because the kernel sends at most 18
// AF_XDP buffers as one frame (xsk_build_skb in net/xdp/xsk.c, MAX_SKB_FRAGS).
const MaxMTU = 32000

// ChunkMTU is the largest MTU at which a frame with two VLAN tags fits into one AF_XDP buffer (a chunk).
const ChunkMTU = xsk.MaxFrame - packet.EthernetLen - 2*4

// KernelMTU returns the largest MTU that picot can use on the running kernel. That is MaxMTU if AF_XDP
// supports frames of several buffers, and ChunkMTU otherwise.
func KernelMTU() int {
	if xsk.HasMultiBuffer() {
		return MaxMTU
	}
	return ChunkMTU
}
