// SPDX-License-Identifier: Apache-2.0

package policies

import (
	"compress/gzip"
	"encoding/json"
	"os"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

// recorded is one test case in the output of the program in the folder cyclonus.
type recorded struct {
	Name     string
	Services []service
	Steps    []struct {
		objects
		Verdicts [][]string // indexed by sender and receiver; one character per service: "+" allowed, "-" denied
	}
}

// picot allows and denies the same flows as Cyclonus, a test suite for network policies. The replies of allowed flows
// must pass too. Without PICOT_LONG each case runs only twice: on one node with one IP version, and on two nodes with
// the other IP version. make test replays only every seventh recording.
func TestCyclonusAgreesWithTheWalk(t *testing.T) {
	file, err := os.Open("testdata/cyclonus.json.gz")
	testkit.Must(t, err)
	defer file.Close()
	text, err := gzip.NewReader(file)
	testkit.Must(t, err)
	cache := frames{}
	generated := 0
	verdicts := map[bool]int{}
	for n, decoder := 0, json.NewDecoder(text); decoder.More(); n++ {
		var r recorded
		testkit.Must(t, decoder.Decode(&r))
		generated += strings.Count(r.Name, "/generated/")
		if n%testkit.CoreSize(7, 1) != 0 {
			continue
		}
		for i, l := range layouts() {
			if i == n%len(layouts()) || testkit.Long() {
				r.replay(t, newCluster(t, l), cache, verdicts)
			}
		}
	}
	t.Logf("%d flows allowed, %d denied", verdicts[true], verdicts[false])
	if generated != 2*230 {
		t.Errorf("%d generated cases, want 230 for each address family", generated)
	}
}

// replay sends the flows of the test case, and counts the allowed and the denied flows. At the first wrong verdict,
// replay fails the test and stops.
func (r *recorded) replay(t *testing.T, c *cluster, cache frames, verdicts map[bool]int) {
	for n, step := range r.Steps {
		c.set(&step.objects)
		for i, from := range step.Pods {
			for j, to := range step.Pods {
				if i == j {
					continue // a pod's packets to itself stay in its kernel
				}
				for k, v := range r.Services {
					want := step.Verdicts[i][j][k] == '+'
					verdicts[want]++
					if c.opens(cache, from, to, v) != want {
						t.Errorf("%s, step %d, %s: from %+v to %+v on %v: want allowed: %v\n%s", r.Name, n, c.name, *from, *to, v, want, step.Policies)
						return
					}
				}
			}
		}
	}
}
