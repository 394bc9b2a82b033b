// SPDX-License-Identifier: Apache-2.0

package xdp

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// Every valid node name maps to a directory name that a bpffs accepts. No two nodes get the same directory, and a name
// without dots is unchanged.
func TestEveryNodeNameHasADirectory(t *testing.T) {
	w := newWire(t, 1500, 1)
	longest := strings.Repeat("a.", 126) + "a" // 253 bytes, the longest name that RFC 1123 allows
	seen := map[string]string{}
	for _, node := range []string{"node1", "ip-10-0-0-1.ec2.internal", "ip-10-0-0-1-ec2-internal", "a.b", "a%2eb", "a%b", longest, longest[:252] + "b", strings.Repeat("n", 253)} {
		dir := DirName(node)
		if other, twice := seen[dir]; twice {
			t.Errorf("the nodes %q and %q have the same directory %q", node, other, dir)
		}
		seen[dir] = node
		if !strings.ContainsAny(node, ".%") && dir != node {
			t.Errorf("the name %q without dots became %q, want it unchanged", node, dir)
		}
		if err := os.MkdirAll(filepath.Join(w.pinDir, dir), 0o700); err != nil {
			t.Errorf("create the directory of node %q: %v", node, err)
		}
	}
}

// A renamed node keeps its XDP programs, because MoveHere moves the pins of the node's devices to the new directory.
// MoveHere does not move the pins of another network namespace, or pins that a running agent has locked.
func TestRenamedNodeTakesItsPins(t *testing.T) {
	for _, locked := range []bool{false, true} {
		w := newWire(t, 1500, 1)
		root := w.pinDir
		before := filepath.Join(root, DirName("old"))
		after := filepath.Join(root, DirName("new.ec2.internal"))
		o := w.options(Workload)
		o.PinDir = before
		first := w.attach(t, o)
		link, program := ids(t, first)
		if err := first.Close(); err != nil {
			t.Fatal(err)
		}
		if err := os.MkdirAll(after, 0o700); err != nil {
			t.Fatal(err)
		}
		move := func() (from []string, err error) {
			w.hostNS.Run(t, func() { from, err = MoveHere(after) })
			return from, err
		}
		w.podNS.Run(t, func() {
			if from, err := MoveHere(after); err != nil || len(from) > 0 {
				t.Errorf("MoveHere in another network namespace moved %q, %v; want nothing", from, err)
			}
		})
		if locked {
			d, err := os.Open(before)
			if err == nil {
				err = unix.Flock(int(d.Fd()), unix.LOCK_EX)
			}
			if err != nil {
				t.Fatal(err)
			}
			if from, err := move(); err != nil || len(from) > 0 {
				t.Errorf("MoveHere beside a running agent moved %q, %v; want nothing", from, err)
			}
			_ = d.Close()
			continue
		}
		from, err := move()
		if err != nil || !slices.Equal(from, []string{before}) {
			t.Fatalf("MoveHere moved pins from %q, %v; want the former directory", from, err)
		}
		if _, err := os.Stat(before); !os.IsNotExist(err) {
			t.Errorf("the former directory still exists: %v", err)
		}
		o.PinDir = after
		second := w.attach(t, o)
		if l, p := ids(t, second); l != link || p != program || !second.Reused() {
			t.Errorf("link %d -> %d, program %d -> %d; want both reused", link, l, program, p)
		}
		pins, err := List(after)
		if err != nil || len(pins) != 1 || !pins[0].Alive || pins[0].Name != portDev {
			t.Errorf("List = %+v, %v; want the port's live pin", pins, err)
		}
	}
}
