// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"errors"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/optiontest"
)

// A new agent with invalid CPU settings must fail before it asks the old agent for a takeover.
func TestCPUsAreTriedBeforeAnythingElse(t *testing.T) {
	var set unix.CPUSet
	if err := unix.SchedGetaffinity(0, &set); err != nil {
		t.Fatal(err)
	}
	good := 0
	for !set.IsSet(good) {
		good++
	}
	for name, test := range map[string]struct {
		cpus []int
		ok   bool
	}{
		"none":        {nil, true},
		"one":         {[]int{good}, true},
		"twice":       {[]int{good, good}, true},
		"negative":    {[]int{-100}, false},
		"too large":   {[]int{1024}, false},
		"missing CPU": {[]int{good, 1023}, set.IsSet(1023)},
	} {
		c := optiontest.Override(DefaultConfig(), Config{NodeName: "node1", Manifests: "m", CPUs: test.cpus, Workers: max(1, len(test.cpus))})
		err := c.Validate()
		if test.ok && err != nil {
			t.Errorf("%s: Validate returned %v, want no error", name, err)
		}
		if !test.ok && (!errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), "--cpus")) {
			t.Errorf("%s: %v, want ErrConfig naming --cpus", name, err)
		}
	}
}
