// SPDX-License-Identifier: Apache-2.0

package memlimit

import (
	"errors"
	"fmt"
	"testing"
	"testing/fstest"
)

// The available memory is the smallest amount that any visible cgroup still allows. This test simulates both cgroup v1
// and v2, because test/e2e can use only the version that the machine runs.
func TestRoomIsTheLeastOfAllVisibleCgroups(t *testing.T) {
	const mib = 1 << 20
	// Each cgroup uses 100 MiB, of which 30 are caches and 20 are shared memory.
	usage := fmt.Sprintln(100 * mib)
	v1 := func(limit int) map[string]string {
		return map[string]string{"memory.usage_in_bytes": usage, "memory.stat": fmt.Sprintf(
			"shmem 0\nhierarchical_memory_limit %d\ntotal_shmem %d\ntotal_active_file %[2]d\ntotal_inactive_file %d\n", limit, 20*mib, 10*mib)}
	}
	v2 := func(limit, high any) map[string]string {
		return map[string]string{"memory.current": usage, "memory.max": fmt.Sprintln(limit), "memory.high": fmt.Sprintln(high),
			"memory.stat": fmt.Sprintf("shmem %d\nactive_file %d\ninactive_file %[2]d\nslab_reclaimable %[2]d\n", 20*mib, 10*mib)}
	}
	type dirs map[string]map[string]string
	for name, c := range map[string]struct {
		self         string
		dirs         dirs
		shared, room int // both are in MiB; room is the expected available memory, or 0 if there is no limit
	}{
		"no cgroups":           {},
		"v1 without a limit":   {"4:memory:/", dirs{"memory/": v1(9223372036854771712)}, 20, 0},
		"v1 in a container":    {"5:cpu:/\n4:memory:/pod/agent\n0::/", dirs{"memory/": v1(200 * mib)}, 20, 114},
		"v1 after an upgrade":  {"4:memory:/", dirs{"memory/": v1(200 * mib)}, 50, 84},
		"v2 without a limit":   {"0::/", dirs{"": v2("max", "max")}, 20, 0},
		"v2 in a container":    {"0::/", dirs{"": v2(200*mib, "max")}, 0, 114},
		"v2 after an upgrade":  {"0::/", dirs{"": v2(200*mib, "max")}, 50, 84},
		"v2 with memory.high":  {"0::/", dirs{"": v2(200*mib, 150*mib)}, 20, 64},
		"v2 with a low parent": {"0::/a/b", dirs{"a/": v2(200*mib, "max"), "a/b/": v2(300*mib, "max")}, 20, 130},
	} {
		t.Run(name, func(t *testing.T) {
			root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(c.self + "\n")}}
			for dir, files := range c.dirs {
				for file, text := range files {
					root["sys/fs/cgroup/"+dir+file] = &fstest.MapFile{Data: []byte(text)}
				}
			}
			if err := check(root, c.room*mib, c.shared*mib); err != nil {
				t.Errorf("check refused %d MiB, which should fit: %v", c.room, err)
			}
			if err := check(root, c.room*mib+1, c.shared*mib); errors.Is(err, ErrNoRoom) != (c.room > 0) {
				t.Errorf("for one byte more than %d MiB, check returned the wrong result %v", c.room, err)
			}
		})
	}
}
