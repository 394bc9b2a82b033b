// SPDX-License-Identifier: Apache-2.0

package goruntime

import (
	"runtime"
	"testing"
)

func TestRuntimeDoesNotGrowWithTheServer(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	for cpus, want := range map[int]int{2: 2, 64: maxProcs} {
		runtime.GOMAXPROCS(cpus)
		LimitProcs()
		if got := runtime.GOMAXPROCS(0); got != want {
			t.Errorf("GOMAXPROCS is %d with %d CPUs, want %d", got, cpus, want)
		}
	}
}
