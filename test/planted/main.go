// SPDX-License-Identifier: Apache-2.0

// Command planted shows that the tests catch known bugs. Each file NAME.patch in this folder is one bug. The
// command applies one patch at a time through a build overlay, so no file in the checkout changes.
//
//	scripts/planted [-v] [NAME...]
//
// A NAME selects the patches whose names contain it. The exit status is 0 only if every test that a patch
// names fails with the patch and passes without it.
//
// A patch begins with a description of the bug and at least one line that names a test:
//
//	Test: ./PACKAGE TestName[/SUBTEST] [FLAG...]
//
// The output of `git diff -U1` follows. With so little context, a patch survives changes to nearby lines.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
)

func main() {
	verbose := flag.Bool("v", false, "print the whole output of each test with its patch")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := plantAll(ctx, flag.Args(), *verbose)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// plantAll tries the bugs that the names select, or all bugs, and prints a line for each of their tests.
func plantAll(ctx context.Context, names []string, verbose bool) error {
	bugs, err := readBugs("test/planted")
	if err != nil {
		return err
	}
	bugs, err = choose(bugs, names)
	if err != nil {
		return err
	}
	c, err := newCheckout(".")
	if err != nil {
		return err
	}
	var missed []string
	for _, b := range bugs {
		for _, test := range b.tests {
			begin := time.Now()
			r := c.try(ctx, b, test)
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if verbose {
				fmt.Print(r.output)
			}
			fmt.Printf("%s: %s, %s, %.0f s: %s\n", r.verdict, b.name, test.name, time.Since(begin).Seconds(), r.detail)
			if r.verdict != caught {
				missed = append(missed, b.name)
			}
		}
	}
	missed = slices.Compact(missed)
	fmt.Printf("%d of %d bugs caught\n", len(bugs)-len(missed), len(bugs))
	if len(missed) > 0 {
		return fmt.Errorf("see the output of the others with: scripts/planted -v %s", strings.Join(missed, " "))
	}
	return nil
}

// choose returns the bugs whose names contain one of the given names. Without names it returns all bugs.
func choose(bugs []bug, names []string) ([]bug, error) {
	for _, name := range names {
		if !slices.ContainsFunc(bugs, func(b bug) bool { return strings.Contains(b.name, name) }) {
			return nil, fmt.Errorf("no patch is named %q: give a part of a file name in test/planted", name)
		}
	}
	return slices.DeleteFunc(bugs, func(b bug) bool {
		return len(names) > 0 && !slices.ContainsFunc(names, func(name string) bool { return strings.Contains(b.name, name) })
	}), nil
}
