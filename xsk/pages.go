// SPDX-License-Identifier: Apache-2.0

package xsk

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// This file allocates and frees the pages of a Memory. The memfd is a sparse file: a page costs memory only from
// its first use until Release.

// populateAtOnce is the number of bytes that are mapped per system call. It is small because the kernel
// holds the address space's lock meanwhile, which blocks new threads and heap growth.
const populateAtOnce = hugePage

// Populate allocates and maps every page now, so that the first use of a chunk causes no page fault.
func (m *Memory) Populate() error {
	for rest := m.mapping; len(rest) > 0; {
		n := min(populateAtOnce, len(rest))
		if err := unix.Madvise(rest[:n], unix.MADV_POPULATE_WRITE); err != nil {
			return fmt.Errorf("populate %d bytes of frame memory: %w", len(m.mapping), err)
		}
		rest = rest[n:]
	}
	return nil
}

// Touch allocates and accesses every page of the region r, so that the first frame in a page is not delayed. It
// changes no data, so it is safe while frames are in use. [Memory.Populate] alone is not sufficient on some
// virtual machines, where the first access to a populated page still takes about 20 µs.
func (m *Memory) Touch(r Region) { touch(m.data[r.base:][:r.size], os.Getpagesize()) }

// TouchAllocated is Touch for the pages that another process has already allocated. It allocates no others.
//
// A new agent calls it while the old one still forwards, because the first accesses would otherwise lose thousands of
// frames in each upgrade. Its CPU time grows with the number of ports.
func (m *Memory) TouchAllocated() {
	for at := m.seek(0, unix.SEEK_DATA); at < len(m.data); at = m.seek(at, unix.SEEK_DATA) {
		// Check before each step that the other process has not released the pages meanwhile.
		for end := m.seek(at, unix.SEEK_HOLE); at < end && m.seek(at, unix.SEEK_DATA) == at; {
			pages := m.data[at:min(at+populateAtOnce, end)]
			// An error is ignored, because this call only saves the page faults of the next one.
			_ = unix.Madvise(pages, unix.MADV_POPULATE_WRITE)
			touch(pages, os.Getpagesize())
			at += len(pages)
		}
	}
}

// seek returns the offset of the next allocated byte (SEEK_DATA) or unallocated byte (SEEK_HOLE), or Len if there
// is none.
func (m *Memory) seek(from, whence int) int {
	at, err := unix.Seek(m.fd, int64(from), whence)
	if err != nil {
		return len(m.data)
	}
	return min(int(at), len(m.data))
}

// HasPages reports whether any page of the region r is allocated.
func (m *Memory) HasPages(r Region) bool {
	return r.Contains(Addr(m.seek(int(r.base), unix.SEEK_DATA)))
}

// Allocated returns the number of bytes for which this or another process has allocated pages.
func (m *Memory) Allocated() int {
	var st unix.Stat_t
	if m.huge || unix.Fstat(m.fd, &st) != nil {
		return len(m.data)
	}
	const blockSize = 512 // the unit of st_blocks, see stat(2)
	return min(int(st.Blocks)*blockSize, len(m.data))
}

// Release frees the pages of the region r in all processes. No socket that is still in use may have registered any
// part of r: the kernel would keep using the old pages, while the processes would get new ones.
func (m *Memory) Release(r Region) error {
	if err := unix.Fallocate(m.fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, int64(r.base), int64(r.size)); err != nil {
		return fmt.Errorf("release %d bytes of frame memory: %w", r.size, err)
	}
	return nil
}
