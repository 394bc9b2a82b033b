// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

// build makes a picot binary for the test.
func build(t *testing.T) string {
	t.Helper()
	testkit.RequireRoot(t)
	testkit.RequireTool(t, "ip", "nsenter", "sysctl", "ping", "go")
	bin, err := testkit.Build(t.TempDir(), "picot")
	testkit.Must(t, err)
	return bin
}

func newLab(t *testing.T, o Options) *Lab {
	t.Helper()
	testkit.RequireRoot(t)
	o.PatientPods = true
	l, err := New(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
		if left := remains(t, l); len(left) > 0 {
			t.Errorf("left behind: %q", left)
		}
	})
	return l
}

// remains lists the namespaces, mounts and directories of a lab that still exist.
func remains(t *testing.T, l *Lab) []string {
	t.Helper()
	var left []string
	all, err := found(func(int) bool { return true })
	if err != nil {
		t.Fatal(err)
	}
	for _, x := range all {
		if x.Tag == l.Tag() {
			left = slices.Concat(left, x.Netns, x.Mounts, x.Dirs)
		}
	}
	return left
}

// twoNodes adds two nodes with a pod each in network red.
func twoNodes(t *testing.T, l *Lab, o NodeOptions) (nodes [2]*Node, pods [2]*Pod) {
	t.Helper()
	testkit.Must(t, l.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, ""))
	for i := range nodes {
		var err error
		nodes[i], err = l.AddNode(o)
		testkit.Must(t, err)
		n := string(rune('1' + i))
		pods[i], err = l.AddPod(PodOptions{
			Name: "pod" + n, Node: nodes[i], Network: "red", MAC: "02:00:00:00:00:0" + n,
			Addresses: []string{"10.0.0.1" + n, "fd00:10::1" + n},
		})
		testkit.Must(t, err)
	}
	return nodes, pods
}

func TestRoutedAndSharedUnderlay(t *testing.T) {
	bin := build(t)
	for name, u := range map[string]Underlay{"routed": Routed, "shared": Shared} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t, Options{Picot: bin, Underlay: u})
			nodes, pods := twoNodes(t, l, NodeOptions{})
			ctx := testkit.Context(t)
			for _, n := range nodes {
				testkit.Must(t, n.Start(ctx))
			}
			for _, n := range nodes {
				testkit.Must(t, n.WaitReady(ctx, 1))
			}
			for _, to := range pods[1].Addresses {
				if _, err := pods[0].Run(ctx, "ping", "-c3", "-i0.1", "-W60", to.String()); err != nil {
					t.Fatalf("%s: %v\n%s", to, err, nodes[0].Log())
				}
			}
			for _, n := range nodes {
				testkit.Must(t, n.Stop(ctx))
				if n.Running() || n.PID() != 0 {
					t.Error("the agent still runs after Stop")
				}
				if !strings.Contains(n.Log(), "picot agent started") {
					t.Errorf("log: %s", n.Log())
				}
			}
		})
	}
}
