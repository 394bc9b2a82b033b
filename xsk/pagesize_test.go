// SPDX-License-Identifier: Apache-2.0

package xsk

import (
	"testing"

	"picot.dev/picot/internal/testkit"
)

// largestPage is the page size of some arm64 kernels, such as that of Ubuntu 24.04 on a BlueField.
const largestPage = 65536

// The kernel refuses an address or offset that is not at the start of a page.
func TestOffsetsForTheKernelAreWholePagesOf64KiB(t *testing.T) {
	for name, offset := range map[string]int64{
		"shard":            DefaultChunksPerShard * ChunkSize,
		"step of Populate": populateAtOnce,
		"huge page":        hugePage,
	} {
		if offset%largestPage != 0 {
			t.Errorf("%s: %d is not a multiple of %d", name, offset, largestPage)
		}
	}
}

func TestShardIsPlacedFromThePageInWhichItBegins(t *testing.T) {
	const kib = 1 << 10
	for _, c := range []struct {
		shardSize, pageSize int
		huge                bool
		want                int
	}{
		{100 * kib, 4096, false, 100 * kib},
		{100 * kib, largestPage, false, 64 * kib},
		{4864 * kib, largestPage, false, 4864 * kib},
		{4864 * kib, largestPage, true, 4096 * kib},
	} {
		m := Memory{chunksPerShard: c.shardSize / ChunkSize, huge: c.huge}
		if got := m.firstPage(1, c.pageSize); got != c.want {
			t.Errorf("%+v: the second shard is placed from %d", c, got)
		}
	}
}

// A ring's mapping ends in the middle of a page.
func TestTouchReachesEveryPageOf64KiB(t *testing.T) {
	const pages = 4
	m, err := NewMemory(MemoryOptions{Shards: pages + 1, ChunksPerShard: largestPage / ChunkSize})
	testkit.Must(t, err)
	defer m.Close()
	touch(m.data[:(pages-1)*largestPage+8], largestPage)
	for page := range pages + 1 {
		if got := m.HasPages(m.Shard(page)); got != (page < pages) {
			t.Errorf("page %d was touched: %t, want the opposite", page, got)
		}
	}
}
