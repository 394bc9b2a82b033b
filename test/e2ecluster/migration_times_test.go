// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"bufio"
	"flag"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
)

var migrations = flag.Int("migrations", 0, "the number of migrations in TestMigrationTimes, at most 40")

// A guest migrates between two nodes repeatedly, while a pod on node1 sends to the guest. For each migration, the test
// logs how long each step of moving the traffic took. It is a measurement: TestVirtualMachine has its assertions.
func TestMigrationTimes(t *testing.T) {
	if *migrations == 0 {
		t.Skip("this is a measurement: pass -migrations 20")
	}
	// Limit the number of migrations, because the pings run out of sequence numbers after ten minutes.
	if *migrations < 1 || *migrations > 40 {
		t.Fatalf("invalid -migrations %d: want 1..40", *migrations)
	}
	k := start(t).installKubeVirt(t)
	client := k.createVM(t, "managedTap")
	k.start(t, "node2")
	vm := k.endpoint(t)
	k.checkGuest(t, client, vm)
	tr := startTraffic(t, client, string(vm.Addresses[0]))
	reported := k.c.watchFDB(t)

	var paused, added, switched []time.Duration
	for i := range *migrations {
		target := k.beginMigration(t, tr)
		first := tr.settle(t)
		p := k.switchTo(t, tr, target)
		last := tr.settle(t)

		o := tr.checkMigration(t, fmt.Sprintf("migration %d, to %s", i+1, target.Node), first, last, p)
		seen := tr.seenAt(target.veth)
		at := func(event time.Time) string {
			if event.IsZero() {
				return "none"
			}
			return fmt.Sprintf("%+.1f", event.Sub(p.to).Seconds()*1000)
		}
		t.Logf("  ms after the guest resumed: first lost ping %s, pause %s, announcement on the veth %s, FDBEntry in a watch %s, "+
			"first frame delivered %s, first answer %s",
			at(o.firstLost), at(p.from), at(seen.announced), at(reported(t, target.Name+"."+podInterface)),
			at(seen.delivered), at(o.answeredAgain))
		paused = append(paused, p.to.Sub(p.from))
		added = append(added, o.added)
		switched = append(switched, seen.delivered.Sub(seen.announced))
		k.endMigration(t, target)
	}
	logRange(t, "QEMU's pause", paused)
	logRange(t, "added by the network", added)
	logRange(t, "from the announcement to the first frame delivered", switched)
}

func logRange(t *testing.T, name string, times []time.Duration) {
	t.Helper()
	slices.Sort(times)
	n := len(times)
	t.Logf("%s, in %d migrations: min %d ms, median %d ms, max %d ms",
		name, n, times[0].Milliseconds(), ((times[(n-1)/2] + times[n/2]) / 2).Milliseconds(), times[n-1].Milliseconds())
}

// watchFDB starts a watch of the FDBEntries, like the agents' own watch. The returned function returns the time at
// which an FDBEntry first pointed to the given endpoint.
func (c *cluster) watchFDB(t *testing.T) func(t *testing.T, endpoint string) time.Time {
	t.Helper()
	cmd := c.command(`exec kubectl get fdb --watch -o jsonpath='{.status.endpoint.name}{"\n"}'`)
	out, err := cmd.StdoutPipe()
	testkit.Must(t, err)
	testkit.Must(t, cmd.Start())
	var times sync.Map
	var reader sync.WaitGroup
	reader.Go(func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			times.LoadOrStore(lines.Text(), time.Now())
		}
	})
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		reader.Wait()
		_ = cmd.Wait()
	})
	return func(t *testing.T, endpoint string) time.Time {
		t.Helper()
		stored, _ := times.Load(endpoint)
		at, ok := stored.(time.Time)
		if !ok {
			t.Fatalf("no FDBEntry has named endpoint %s", endpoint)
		}
		return at
	}
}

// writesPerSwitch is the number of API writes that traffic waits for: the target's node takes over the FDBEntry. The
// Neighbors keep their MAC, and follow later.
const writesPerSwitch = 1

// switchTo finishes a migration, and checks that one write moves the FDBEntry and the traffic while the source pod still
// runs.
func (k *kubeVirt) switchTo(t *testing.T, tr *traffic, target *launcher) (p pause) {
	t.Helper()
	k.c.checkWrites(t, tr, writesPerSwitch, func() { p = k.running.finishMigration(t, target.qemu) })
	k.c.run(t, "kubectl get fdb -o jsonpath={..status.endpoint.name} | grep -wF "+target.Name+"."+podInterface)
	if seen := tr.seenAt(target.veth); seen.announced.IsZero() || seen.delivered.IsZero() {
		t.Fatalf("the target's veth lacks the guest's announcement or a frame for the guest: %+v", seen)
	}
	return p
}

// checkWrites calls resume, and counts the writes of FDBEntries until traffic flows. Refused writes count too.
func (c *cluster) checkWrites(t *testing.T, tr *traffic, want int, resume func()) {
	t.Helper()
	before, busyBefore := c.fdbWrites(t)
	resume()
	tr.settle(t)
	after, busyAfter := c.fdbWrites(t)
	got := int(after - before)
	t.Logf("the API server answered %d FDBEntry writes in %.1f ms", got, (busyAfter-busyBefore)*1000)
	if got != want {
		t.Errorf("the switch took %d FDBEntry writes, want %d", got, want)
	}
}

var fdbWriteMetric = regexp.MustCompile(`(?m)^apiserver_request_duration_seconds_(count|sum)\{.*resource="fdbentries".*verb="(?:APPLY|PATCH|PUT|POST|DELETE)".*\} (\S+)$`)

// fdbWrites returns how many writes of FDBEntries the API server has answered, and the total duration of these writes
// in seconds.
func (c *cluster) fdbWrites(t *testing.T) (count, seconds float64) {
	t.Helper()
	totals := map[string]float64{}
	for _, m := range fdbWriteMetric.FindAllStringSubmatch(c.run(t, "kubectl get --raw /metrics | grep -F fdbentries"), -1) {
		value, err := strconv.ParseFloat(m[2], 64)
		testkit.Must(t, err)
		totals[m[1]] += value
	}
	return totals["count"], totals["sum"]
}
