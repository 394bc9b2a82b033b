// SPDX-License-Identifier: Apache-2.0

package xsk

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// DefaultChunksPerShard is the size of a shard if MemoryOptions.ChunksPerShard is 0. The kernel registers a shard
// only if it begins at a page, so this is a multiple of 64 KiB, the largest page of arm64.
const DefaultChunksPerShard = 2432

// maxMemory is the largest mapping in bytes. Its length must fit an int, and its chunks the kernel's 32-bit
// count.
const maxMemory = 1 << 40

// ErrMemoryGeometry reports that the number and size of the shards are invalid or do not match the mapping.
var ErrMemoryGeometry = errors.New("memory geometry does not fit")

// MemoryOptions sets the size and placement of a Memory. The zero value means one shard of
// DefaultChunksPerShard chunks, on normal pages of any NUMA node.
type MemoryOptions struct {
	Shards         int // the number of equal parts (shards) into which the memory is divided; 0 means 1
	ChunksPerShard int // the number of frame buffers in each shard; 0 means DefaultChunksPerShard
	// HugePages asks for 2 MiB pages. Where there are not enough of them the
	// Memory has normal pages and HugePagesError reports why.
	HugePages bool
	// NUMANodes has the preferred NUMA node of each shard, or is nil. If a NUMA node has no free memory, the
	// kernel uses another one without an error.
	NUMANodes []int
}

func (o MemoryOptions) withDefaults() (MemoryOptions, error) {
	if o.Shards == 0 {
		o.Shards = 1
	}
	if o.ChunksPerShard == 0 {
		o.ChunksPerShard = DefaultChunksPerShard
	}
	if o.Shards < 0 || o.ChunksPerShard < 0 || o.ChunksPerShard > maxMemory/ChunkSize/o.Shards {
		return o, fmt.Errorf("%d shards of %d chunks: %w: use positive numbers of at most %d chunks in all",
			o.Shards, o.ChunksPerShard, ErrMemoryGeometry, maxMemory/ChunkSize)
	}
	return o, nil
}

func (o MemoryOptions) size() int { return o.Shards * o.ChunksPerShard * ChunkSize }

// Memory holds the frames of all sockets. It is one shared mapping of a memfd.
type Memory struct {
	data           []byte // the part of the mapping that holds frames, without any padding to a whole huge page
	mapping        []byte
	fd             int
	shards         int
	chunksPerShard int
	huge           bool
	hugeErr        error
	numaErr        error
}

// NewMemory creates a Memory. The kernel allocates and pins its pages when a socket registers them.
func NewMemory(o MemoryOptions) (*Memory, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	if !o.HugePages {
		return createMemory(o, false)
	}
	m, hugeErr := createMemory(o, true)
	if hugeErr == nil {
		return m, nil
	}
	m, err = createMemory(o, false)
	if err != nil {
		return nil, err
	}
	m.hugeErr = hugeErr
	return m, nil
}

func createMemory(o MemoryOptions, huge bool) (*Memory, error) {
	size, flags := o.size(), unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING
	if huge {
		flags |= unix.MFD_HUGETLB | unix.MFD_HUGE_2MB
		size = (size + hugePage - 1) &^ (hugePage - 1)
	}
	fd, err := unix.MemfdCreate("picot-umem", flags)
	if err != nil {
		return nil, fmt.Errorf("create frame memory: %w", err)
	}
	m, err := setUpMemory(fd, size, o, huge)
	if err != nil {
		unix.Close(fd)
		return nil, err
	}
	return m, nil
}

const hugePage = 2 << 20

func setUpMemory(fd, size int, o MemoryOptions, huge bool) (*Memory, error) {
	if err := unix.Ftruncate(fd, int64(size)); err != nil {
		return nil, fmt.Errorf("resize frame memory to %d bytes: %w", size, err)
	}
	// Seal the size of the memfd, so that a process that inherits the memfd cannot shrink it while it is
	// mapped.
	const seals = unix.F_SEAL_SHRINK | unix.F_SEAL_GROW | unix.F_SEAL_SEAL
	if _, err := unix.FcntlInt(uintptr(fd), unix.F_ADD_SEALS, seals); err != nil {
		return nil, fmt.Errorf("seal frame memory: %w", err)
	}
	m, err := mapMemory(fd, size, o)
	if err != nil {
		return nil, err
	}
	m.huge = huge
	m.numaErr = m.place(o.NUMANodes, os.Getpagesize())
	if huge {
		// Allocate the huge pages now, so that a failure is an ordinary error. Although the pages are
		// reserved, a cgroup limit could otherwise kill the process with SIGBUS at the first access.
		if err := unix.Madvise(m.mapping, unix.MADV_POPULATE_WRITE); err != nil {
			unix.Munmap(m.mapping)
			return nil, fmt.Errorf("populate %d bytes of huge pages: %w", size, err)
		}
	}
	return m, nil
}

// place sets the preferred NUMA node of each shard of the memory. A page that spans two shards gets the NUMA
// node of the second shard.
func (m *Memory) place(nodes []int, pageSize int) error {
	for shard, node := range nodes[:min(len(nodes), m.shards)] {
		if err := preferNode(m.mapping[m.firstPage(shard, pageSize):], node); err != nil {
			return err
		}
	}
	return nil
}

// firstPage returns the offset of the page in which a shard begins. pageSize is the size of a normal page.
func (m *Memory) firstPage(shard, pageSize int) int {
	if m.huge {
		pageSize = hugePage
	}
	return int(m.ShardBase(shard)) &^ (pageSize - 1)
}

func mapMemory(fd, size int, o MemoryOptions) (*Memory, error) {
	mapping, err := unix.Mmap(fd, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("map %d bytes of frame memory: %w", size, err)
	}
	// Transparent huge pages would span shards, which could then not be allocated and released one by one. The call
	// fails only if the kernel has no such pages.
	_ = unix.Madvise(mapping, unix.MADV_NOHUGEPAGE)
	n := o.size()
	return &Memory{
		data:           mapping[:n:n],
		mapping:        mapping,
		fd:             fd,
		shards:         o.Shards,
		chunksPerShard: o.ChunksPerShard,
	}, nil
}

// MemoryFromFD adopts the memfd of another process's Memory. o must have the same number and size of shards;
// its other fields are ignored. On success the Memory owns fd; on error the caller still does.
func MemoryFromFD(fd int, o MemoryOptions) (*Memory, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return nil, fmt.Errorf("adopt frame memory fd %d: %w", fd, err)
	}
	var fs unix.Statfs_t
	if err := unix.Fstatfs(fd, &fs); err != nil {
		return nil, fmt.Errorf("adopt frame memory fd %d: %w", fd, err)
	}
	huge := uint32(fs.Type) == unix.HUGETLBFS_MAGIC
	size := o.size()
	if huge {
		size = (size + hugePage - 1) &^ (hugePage - 1)
	}
	if st.Size != int64(size) {
		return nil, fmt.Errorf("adopt frame memory fd %d of %d bytes as %d shards of %d chunks: %w",
			fd, st.Size, o.Shards, o.ChunksPerShard, ErrMemoryGeometry)
	}
	m, err := mapMemory(fd, size, o)
	if err != nil {
		return nil, err
	}
	m.huge = huge
	unix.CloseOnExec(fd)
	return m, nil
}

// Close unmaps the memory. Close every socket first, and do not use slices from Frame or Chunk afterwards.
// The pages stay allocated while another process has sockets on them.
func (m *Memory) Close() error {
	if m.mapping == nil {
		return os.ErrClosed
	}
	err := errors.Join(unix.Munmap(m.mapping), unix.Close(m.fd))
	m.mapping, m.data = nil, nil
	return err
}

// FD returns the memfd, so that it can be passed to another process. The caller must not close it.
func (m *Memory) FD() int { return m.fd }

// ChunksPerShard is the number of chunks of each shard.
func (m *Memory) ChunksPerShard() int { return m.chunksPerShard }

// Len is the size of all shards in bytes.
func (m *Memory) Len() int { return len(m.data) }

// HugePages reports whether the memory is on huge pages.
func (m *Memory) HugePages() bool { return m.huge }

// HugePagesError returns the reason why requested huge pages could not be used, or nil.
func (m *Memory) HugePagesError() error { return m.hugeErr }

// NUMAError returns the reason why a requested NUMA node could not be set, or nil.
func (m *Memory) NUMAError() error { return m.numaErr }

// Frame returns the n bytes at address a. The slice's capacity reaches to the end of the chunk. Frame panics
// if the bytes are not all in one chunk of the mapping, which cannot happen with a Desc from Receive.
func (m *Memory) Frame(a Addr, n int) []byte {
	return m.data[a : a+Addr(n) : a|(ChunkSize-1)+1]
}

// Chunk returns the bytes of the whole chunk that contains the address a.
func (m *Memory) Chunk(a Addr) []byte {
	a &^= ChunkSize - 1
	return m.data[a : a+ChunkSize : a+ChunkSize]
}

// ShardBase is the address of the first byte of shard i.
func (m *Memory) ShardBase(i int) Addr {
	return Addr(i) * Addr(m.chunksPerShard) * ChunkSize
}

// ShardOf returns the index of the shard that contains the address a.
func (m *Memory) ShardOf(a Addr) int {
	return int(uint64(a) / (uint64(m.chunksPerShard) * ChunkSize))
}

// Shard returns the region that covers shard i, or an empty region if there is no such shard.
func (m *Memory) Shard(i int) Region {
	if i < 0 || i >= m.shards {
		return Region{}
	}
	return Region{base: m.ShardBase(i), size: uint64(m.chunksPerShard) * ChunkSize}
}

// Whole returns the region that covers the whole memory.
func (m *Memory) Whole() Region { return Region{size: uint64(len(m.data))} }
