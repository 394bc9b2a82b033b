// SPDX-License-Identifier: Apache-2.0

package samples

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

func TestOnlyVaryingTextIsIgnored(t *testing.T) {
	const recorded = "14:02:11.204 node1 web-5d8f7c9b6-x7k2p (10.0.0.5:22) at 02:00:00:00:00:01 DROPPED spoofed_ip 6 frames 2m3s 0.4 ms"
	s := Sample{Varies: `\d+ frames`}
	for _, x := range []struct {
		from, to string
		same     bool
	}{
		{"14:02:11.204", "09:00:00.000", true},
		{"5d8f7c9b6-x7k2p", "77bc4d5f-qq9zw", true},
		{"10.0.0.5", "10.0.0.123", true},
		{"00:01 ", "a0:ff\n  ", true},
		{"6 frames 2m3s 0.4 ms", "17 frames 9s 466µs", true},
		{"node1", "node2", false},
		{"web", "app", false},
		{":22", ":23", false},
		{"spoofed_ip", "spoofed_mac", false},
		{"frames", "packets", false},
		{" DROPPED", "", false},
	} {
		if got := s.same(recorded, strings.Replace(recorded, x.from, x.to, 1)); got != x.same {
			t.Errorf("with %q for %q, same = %t", x.to, x.from, got)
		}
	}
}

func TestUpdateRewritesOnlyTheOutputInItsSection(t *testing.T) {
	const other = "```console\n$ echo new\nold\n```\n\n"
	const before = other + "## A task\n\n1. Run:\n\n   ```console\n   $ word=new\n   $ printf $word; false\n"
	const after = "   ```\n\nText.\n\n## Another task\n\n" + other
	page := Page{Path: filepath.Join(t.TempDir(), "page.md"), Section: "a-task", Samples: []Sample{{}}}
	testkit.Must(t, os.WriteFile(page.Path, []byte(before+"   old\n"+after), 0o644))
	t.Setenv("PICOT_UPDATE", "1")
	page.Replay(t, func(script string) (string, error) {
		out, err := exec.Command("bash", "-ec", script).CombinedOutput()
		return string(out), err
	})
	got, err := os.ReadFile(page.Path)
	testkit.Must(t, err)
	if want := before + "   new\n" + after; string(got) != want {
		t.Errorf("the page is\n%s\nwant\n%s", got, want)
	}
}
