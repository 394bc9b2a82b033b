// SPDX-License-Identifier: Apache-2.0

package cpus

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"picot.dev/picot/internal/finding"
)

func TestWorkersFollowFromTheCPUsThatThePodOwns(t *testing.T) {
	// The CPUs 2 and 3 are the two hardware threads of one core, and so are 4 and 5.
	root := fstest.MapFS{}
	for cpu, siblings := range map[int]string{2: "2-3", 3: "2-3", 4: "4-5", 5: "4-5"} {
		root[fmt.Sprintf("sys/devices/system/cpu/cpu%d/topology/thread_siblings_list", cpu)] = &fstest.MapFile{Data: []byte(siblings)}
	}
	var large []int
	for cpu := range 128 {
		large = append(large, 10+cpu)
	}
	auto, four := Settings{Workers: Auto}, []int{2, 3, 4, 5}
	for name, c := range map[string]struct {
		config  Settings
		cpuset  []int
		request string
		workers int
		cpus    []int
	}{
		"no pod":                      {auto, large, "", 8, nil},
		"the default pod":             {auto, large, "500", 8, nil},
		"no static CPU manager":       {auto, large, "4000", 8, nil},
		"a fraction of a CPU":         {auto, four, "4500", 1, nil},
		"one exclusive CPU":           {auto, []int{7}, "1000", 1, nil},
		"four exclusive CPUs":         {auto, four, "4000", 3, []int{4, 3, 5}},
		"four CPUs without siblings":  {auto, []int{6, 7, 8, 9}, "4000", 3, []int{7, 8, 9}},
		"more CPUs than the maximum":  {auto, large, "128000", 64, large[1:65]},
		"one worker gets a core":      {Settings{Workers: 1}, four, "4000", 1, []int{4}},
		"too many workers to pin":     {Settings{Workers: 4}, four, "4000", 4, nil},
		"the listed CPUs come first":  {Settings{Workers: Auto, CPUs: []int{2, 5}}, four, "4000", 2, []int{2, 5}},
		"a number and no CPUs to own": {Settings{Workers: 2}, large, "500", 2, nil},
	} {
		got := c.config.place(root, c.cpuset, len(c.cpuset), c.request)
		if want := c.config.Workers == Auto && c.cpus == nil; got.Flexible != want {
			t.Errorf("%s: a takeover may keep another number: %t, want %t", name, got.Flexible, want)
		}
		if got.Workers != c.workers || !slices.Equal(got.CPUs, c.cpus) {
			t.Errorf("%s: got %+v, want %d workers on the CPUs %v", name, got, c.workers, c.cpus)
		}
	}
}

func TestAutoIsAQuarterOfTheSharedCPUsWithinTheLimits(t *testing.T) {
	for name, c := range map[string]struct {
		cpus        int
		file, limit string
		polling     bool
		want        int
	}{
		"1 CPU":                     {cpus: 1, want: 1},
		"7 CPUs":                    {cpus: 7, want: 1},
		"8 CPUs":                    {cpus: 8, want: 2},
		"16 CPUs":                   {cpus: 16, want: 4},
		"128 CPUs":                  {cpus: 128, want: 8},
		"a limit of half a CPU":     {128, "pod/agent/cpu.max", "50000 100000", false, 1},
		"a limit of 3.5 CPUs":       {128, "pod/agent/cpu.max", "350000 100000", false, 3},
		"that limit and polling":    {128, "pod/agent/cpu.max", "350000 100000", true, 2},
		"a limit above the quarter": {16, "pod/agent/cpu.max", "600000 100000", false, 4},
		"no memory limit":           {128, "pod/agent/memory.max", "max", false, 8},
		"100 MiB":                   {128, "pod/agent/memory.max", fmt.Sprint(100 << 20), false, 1},
		"450 MiB for the whole pod": {128, "pod/memory.max", fmt.Sprint(450 << 20), false, 3},
		"1 GiB":                     {128, "pod/agent/memory.max", fmt.Sprint(1 << 30), false, 8},
	} {
		root := fstest.MapFS{
			"proc/self/cgroup":                    {Data: []byte("0::/pod/agent\n")},
			"sys/fs/cgroup/pod/memory.stat":       {},
			"sys/fs/cgroup/pod/agent/memory.stat": {},
		}
		if c.file != "" {
			root["sys/fs/cgroup/"+c.file] = &fstest.MapFile{Data: []byte(c.limit)}
		}
		// The cpuset also has the CPUs that isolcpus or taskset withholds from threads that are not pinned.
		cpuset := make([]int, 128)
		got := Settings{Workers: Auto, Polling: c.polling}.place(root, cpuset, c.cpus, "500")
		if got.Workers != c.want || got.CPUs != nil || len(got.Findings.AtLeast(finding.Problem)) > 0 {
			t.Errorf("%s: got %+v, want %d workers, not pinned and without problems", name, got, c.want)
		}
	}
}

func TestPollingWorkersThatAreNotPinnedAreANote(t *testing.T) {
	polling := Settings{Workers: Auto, Polling: true}
	for name, c := range map[string]struct {
		config  Settings
		request string
		remedy  string // empty if there must be no finding
	}{
		"exclusive CPUs":        {polling, "4000", ""},
		"listed CPUs":           {Settings{Workers: Auto, Polling: true, CPUs: []int{2}}, "", ""},
		"sleeping workers":      {Settings{Workers: Auto}, "2000", ""},
		"no static CPU manager": {polling, "2000", "cpuManagerPolicy"},
		"a fraction of a CPU":   {polling, "2500", "whole CPUs"},
		"one CPU":               {polling, "1000", "two or more"},
		"too many workers":      {Settings{Workers: 4, Polling: true}, "4000", "workers to auto"},
		"no pod":                {polling, "", "--cpus"},
	} {
		got := c.config.place(fstest.MapFS{}, []int{2, 3, 4, 5}, 4, c.request).Findings
		noted := len(got) == 1 && got[0].Code == finding.WorkersNotPinned && got[0].Severity == finding.Note
		switch {
		case c.remedy == "" && len(got) > 0:
			t.Errorf("%s: got %v, want no finding", name, got)
		case c.remedy != "" && (!noted || !strings.Contains(got[0].Remedy, c.remedy)):
			t.Errorf("%s: got %v, want a note with the remedy %q", name, got, c.remedy)
		}
	}
}

func TestCPULimitThatPausesPollingWorkersIsReported(t *testing.T) {
	const v2, v1 = "0::/a/b\n", "3:cpuset:/\n2:cpu,cpuacct:/a/b\n0::/\n"
	for name, c := range map[string]struct {
		cgroup    string
		files     map[string]string
		cpus      int
		throttled bool
	}{
		"no limit":              {v2, map[string]string{"a/b/cpu.max": "max 100000\n"}, 8, false},
		"no CPU for the agent":  {v2, map[string]string{"a/b/cpu.max": "200000 100000\n"}, 8, true},
		"one CPU for the agent": {v2, map[string]string{"a/b/cpu.max": "300000 100000\n"}, 8, false},
		"a limit of all CPUs":   {v2, map[string]string{"a/b/cpu.max": "200000 100000\n"}, 2, false},
		"the parent's limit":    {v2, map[string]string{"a/b/cpu.max": "max 100000\n", "a/cpu.max": "50000 100000\n"}, 8, true},
		"a container":           {"0::/\n", map[string]string{"cpu.max": "50000 100000\n"}, 8, true},
		"version 1":             {v1, map[string]string{"cpu/cpu.cfs_quota_us": "50000\n", "cpu/cpu.cfs_period_us": "100000\n"}, 8, true},
		"version 1, no limit":   {v1, map[string]string{"cpu/cpu.cfs_quota_us": "-1\n", "cpu/cpu.cfs_period_us": "100000\n"}, 8, false},
	} {
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(c.cgroup)}}
		for file, text := range c.files {
			root["sys/fs/cgroup/"+file] = &fstest.MapFile{Data: []byte(text)}
		}
		for _, polling := range []bool{true, false} {
			config := Settings{Workers: 2, Polling: polling}
			if got := config.place(root, make([]int, c.cpus), c.cpus, ""); (len(got.Findings.WithCode(finding.CPULimitTooLow)) > 0) != (c.throttled && polling) {
				t.Errorf("%s, polling %t: wrong findings in %+v", name, polling, got)
			}
		}
	}
}

// An agent that restarts itself inherits a CPU affinity without the workers' CPUs. The restarted agent must still find
// the workers' CPUs.
func TestOwnedCPUsAreFoundAfterTheyWereReserved(t *testing.T) {
	if inChild(t) {
		return
	}
	before := cpusetCPUs()
	if err := Try(before); err != nil {
		t.Errorf("found a CPU that the process cannot use: %v", err)
	}
	_, last := ownCPUs(t)
	if err := Reserve(1, []int{last}); err != nil {
		t.Fatal(err)
	}
	if after := cpusetCPUs(); !slices.Equal(after, before) || !slices.Contains(after, last) {
		t.Errorf("found the CPUs %v, and %v after CPU %d was reserved", before, after, last)
	}
}

func TestDaemonSetPassesTheCPURequest(t *testing.T) {
	manifest, err := os.ReadFile("../../../deploy/chart/templates/daemonset.yaml")
	if !regexp.MustCompile(cpuRequestKey + `.*\n.*resource: requests.cpu, divisor: 1m`).Match(manifest) {
		t.Errorf("the DaemonSet does not set %s to the CPU request in thousandths (%v)", cpuRequestKey, err)
	}
}
