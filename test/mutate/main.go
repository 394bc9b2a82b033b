// SPDX-License-Identifier: Apache-2.0

// Command mutate runs mutation tests on twelve packages. It injects small faults, one at a time, and checks
// whether the package's unit tests fail. It injects each fault through a build overlay, so no file in the
// checkout changes.
//
//	scripts/mutate [-n 60] [-seed N] [-areas walk,learning] [-at FILE:LINE]
//
// A fault that does not compile is replaced by the next one in the seed's order. Faults that do not change
// the program's behaviour are listed in equivalent.txt with a reason; they are printed but not counted.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// An area is a package into which faults are injected. If user is set, it names a second package that uses
// the first, and whose unit tests may also catch the fault.
type area struct{ name, dir, user string }

var areas = []area{
	{"arpnd", "arpnd", ""},
	{"icmperr", "fastpath/icmperr", ""},
	{"srv6", "fastpath/srv6", ""},
	{"walk", "fastpath/walk", ""},
	{"table", "fastpath/table", "fastpath/walk"},
	{"learning", "learning", ""},
	{"reclaim", "k8s/controller/reclaim", ""},
	{"resolve", "k8s/resolve", "k8s/source"},
	{"source", "k8s/source", "k8s/bindings"},
	{"writer", "k8s/writer", "k8s/bindings"},
	{"bindings", "k8s/bindings", ""},
	{"mirror", "gateway/mirror", ""},
	{"flows", "gateway/flows", ""},
}

func main() {
	n := flag.Int("n", 60, "faults to plant, the same number in each area")
	seed := flag.Uint64("seed", uint64(time.Now().Unix()), "which faults")
	only := flag.String("areas", "", "comma-separated areas; empty: all")
	at := flag.String("at", "", "plant all faults of this FILE:LINE instead of a sample")
	tests := flag.String("run", "", "run only the tests that match, to be quicker")
	share := flag.Float64("share", 85, "exit with 1 if fewer percent are caught")
	flag.Parse()
	r := &run{seed: *seed, at: *at, tests: *tests, caught: map[string]int{}, planted: map[string]int{}}
	if err := r.all(*only, *n); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	if !r.report(*share) {
		os.Exit(1)
	}
}

type run struct {
	seed      uint64
	at, tests string
	dir       string // the directory for temporary files
	// equivalent holds the faults that equivalent.txt lists as harmless. It maps each fault's key to the
	// reason.
	equivalent map[string]string
	// For each tested package, the map "planted" counts the injected faults, and the map "caught" counts
	// those that the tests detected.
	caught, planted map[string]int
}

func (r *run) all(only string, n int) (err error) {
	if r.equivalent, err = readEquivalent("test/mutate/equivalent.txt"); err != nil {
		return err
	}
	if r.dir, err = os.MkdirTemp("", "mutate"); err != nil {
		return err
	}
	defer os.RemoveAll(r.dir)
	var chosen []area
	for _, a := range areas {
		if only == "" || slices.Contains(strings.Split(only, ","), a.name) {
			chosen = append(chosen, a)
		}
	}
	if len(chosen) == 0 {
		return fmt.Errorf("invalid areas %q: want names from the list in test/mutate/main.go", only)
	}
	fmt.Printf("seed %d\n", r.seed)
	for i, a := range chosen {
		if err := r.area(a, (n*(i+1))/len(chosen)-(n*i)/len(chosen)); err != nil {
			return err
		}
	}
	return nil
}

// area tests one package: it injects up to the wanted number of faults, one at a time, and prints whether the
// package's tests caught each.
func (r *run) area(a area, want int) error {
	all, err := faults(a)
	if err != nil {
		return err
	}
	if r.at != "" {
		all = slices.DeleteFunc(all, func(f fault) bool { return fmt.Sprintf("%s:%d", f.file, f.line) != r.at })
		want = len(all)
	} else {
		rand.New(rand.NewPCG(r.seed, 0)).Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	}
	if want == 0 {
		return nil
	}
	begin := time.Now()
	if result, out := r.try(a, fault{}, time.Hour); result != survived {
		return fmt.Errorf("test %s without a fault: %s\n%s\nfix the tests first", a.dir, result, out)
	}
	// Limit the time of each test run, because an injected fault may cause an endless loop.
	limit := 3*time.Since(begin) + 15*time.Second
	for _, f := range all {
		if r.planted[a.name] == want {
			break
		}
		if reason := r.equivalent[f.key()]; reason != "" {
			fmt.Printf("%-10s %s: %s\n", "equivalent", f, reason)
			continue
		}
		result, _ := r.try(a, f, limit)
		if result == invalid {
			continue
		}
		r.planted[a.name]++
		if result != survived {
			r.caught[a.name]++
		}
		fmt.Printf("%-10s %s\n", result, f)
	}
	return nil
}

func (r *run) report(share float64) bool {
	planted, caught := 0, 0
	for _, name := range slices.Sorted(maps.Keys(r.planted)) {
		fmt.Printf("%-10s %d of %d caught\n", name, r.caught[name], r.planted[name])
		planted += r.planted[name]
		caught += r.caught[name]
	}
	percent := 100 * float64(caught) / float64(max(planted, 1))
	fmt.Printf("%-10s %d of %d caught, %.0f %%\n", "all", caught, planted, percent)
	return planted > 0 && percent >= share
}

// These are the possible results of injecting a fault.
const (
	caught   = "caught"
	hung     = "hung" // the tests exceeded their time limit, which counts as detecting the fault
	survived = "SURVIVED"
	invalid  = "does not compile"
)

// try builds a package's tests with one fault injected, runs them with a time limit, and returns the result
// and the output.
func (r *run) try(a area, f fault, limit time.Duration) (result, output string) {
	binary, args := filepath.Join(r.dir, "test"), []string{"test", "-c", "-vet=off", "-ldflags=-s -w"}
	if f.file != "" {
		changed, overlay := filepath.Join(r.dir, "changed.go"), filepath.Join(r.dir, "overlay.json")
		original, _ := filepath.Abs(f.file)
		text, _ := json.Marshal(map[string]map[string]string{"Replace": {original: changed}})
		if err := errors.Join(os.WriteFile(changed, f.source, 0o600), os.WriteFile(overlay, text, 0o600)); err != nil {
			return invalid, err.Error()
		}
		args = append(args, "-overlay", overlay)
	}
	if out, err := exec.Command("go", append(args, "-o", binary, "./"+a.dir)...).CombinedOutput(); err != nil {
		return invalid, string(out)
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	test := exec.CommandContext(ctx, binary, "-test.short", "-test.failfast", "-test.timeout=0", "-test.run="+r.tests)
	test.Dir = a.dir
	// Have the kernel kill the test process when this program exits, because the test may be in an endless
	// loop.
	test.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	test.WaitDelay = time.Second
	out, err := test.CombinedOutput()
	switch {
	case ctx.Err() != nil:
		return hung, ""
	case err != nil:
		return caught, string(out)
	case a.user != "":
		return r.try(area{dir: a.user}, f, limit)
	}
	return survived, ""
}

// readEquivalent reads the list of faults that do not change the behaviour. Each line has a fault's key, a
// tab and the reason.
func readEquivalent(path string) (map[string]string, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	reasons := map[string]string{}
	for i, line := range strings.Split(string(text), "\n") {
		key, reason, ok := strings.Cut(line, "\t")
		switch {
		case line == "" || line[0] == '#':
		case !ok:
			return nil, fmt.Errorf("parse %s:%d: want a fault, a tab and the reason", path, i+1)
		default:
			reasons[key] = reason
		}
	}
	return reasons, nil
}
