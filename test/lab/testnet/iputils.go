// SPDX-License-Identifier: Apache-2.0

package testnet

import (
	"context"
	"fmt"
	"maps"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Commander runs commands in a network namespace, such as that of a pod or a node.
type Commander interface {
	Command(ctx context.Context, name string, args ...string) *exec.Cmd
}

var answer = regexp.MustCompile(`bytes from .*icmp_seq=(\d+).*`)

// Echoes runs ping(8) with args until count replies have arrived, and returns how many of the first count
// requests were answered. The error names the requests that got no reply, or two replies. Tests use iputils
// instead of diag/ping because it shares no code with picot.
//
// Echoes passes the deadline -w 10, which args can override. Without a deadline, ping waits for the last
// reply only twice the longest round-trip time so far, so that a busy machine looks like packet loss
// (__schedule_exit in iputils).
func Echoes(ctx context.Context, from Commander, count int, args ...string) (int, error) {
	args = append([]string{"-n", "-c", strconv.Itoa(count), "-w", "10"}, args...)
	text, err := from.Command(ctx, "ping", args...).CombinedOutput()
	out := string(text)
	seen := map[int]bool{}
	for _, m := range answer.FindAllStringSubmatch(out, -1) {
		n, _ := strconv.Atoi(m[1])
		if seen[n] || strings.Contains(m[0], "DUP!") {
			return len(seen), fmt.Errorf("ping %v: answered twice: %s", args, m[0])
		}
		if n <= count {
			seen[n] = true
		}
	}
	if len(seen) == count {
		return count, nil
	}
	answered := slices.Sorted(maps.Keys(seen))
	if len(answered) > 20 {
		var missing []int
		for n := 1; n <= count && len(missing) < 20; n++ {
			if !seen[n] {
				missing = append(missing, n)
			}
		}
		return len(seen), fmt.Errorf("ping %v: %d of %d answered, not %v: %v", args, len(seen), count, missing, err)
	}
	return len(seen), fmt.Errorf("ping %v: answered %v of %d: %v\n%s", args, answered, count, err, out)
}
