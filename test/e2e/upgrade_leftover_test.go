// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// A new agent does not inherit a port whose endpoint has another name, and gives the port's chunks to the other ports
// of its shard. The pod must not write into them, even if another process still has the port's socket open.
func TestPortThatIsNotInheritedFillsNoChunk(t *testing.T) {
	requireAFXDP(t)
	t.Parallel()
	s := newSite(t, defaults, lab.NodeOptions{Workers: 1, Args: []string{"--max-ports", "4"}}) // one shard for all ports
	memory := s.openFrameMemory()
	reachesMemory := func(text string) bool {
		payload := bytes.Repeat([]byte(text), 50) // so long that a ping in the same chunk overwrites only a part
		sendRaw(t, s.a1.Netns(), lab.PodDevice, ether(t, s.a1, s.a2, 0x88b5, payload))
		// The kernel handles the frame long before this ping ends.
		testkit.Eventually(t, "the other pod of the shard has traffic", func() error { return pingBoth(s.ctx, s.a2, s.b1, "-c1", "-W1") })
		content, err := io.ReadAll(io.NewSectionReader(memory, 0, math.MaxInt64))
		s.must(err)
		return bytes.Contains(content, []byte(text))
	}
	testkit.Until(t, "a frame of an open port is in the memory", func() bool { return reachesMemory("before the takeover") })

	s.breakOff(1) // from now on this process has all sockets open, like an old agent that is slow to exit
	renamed := s.manifestsWithRenamed(s.a1)
	s.startWith(func(x status.Status) bool {
		return !s.n1.Running() && slices.ContainsFunc(x.Ports, func(p status.Port) bool { return p.Device == s.a2.Device })
	}, "--manifests", renamed)
	if reachesMemory("after the takeover") {
		t.Error("the pod has written a frame into a chunk that belongs to other ports")
	}
}

// openFrameMemory opens the frame memory of node1's agent. A takeover keeps that memory.
func (s *site) openFrameMemory() *os.File {
	s.t.Helper()
	paths, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", s.n1.PID()))
	for _, path := range paths {
		if target, _ := os.Readlink(path); strings.HasPrefix(target, "/memfd:picot-umem") {
			f, err := os.Open(path)
			s.must(err)
			s.t.Cleanup(func() { _ = f.Close() })
			return f
		}
	}
	s.t.Fatal("the agent has no frame memory")
	return nil
}

// manifestsWithRenamed returns a copy of the lab's manifests in which the pod's endpoint has another name.
func (s *site) manifestsWithRenamed(p *lab.Pod) (dir string) {
	s.t.Helper()
	dir = s.t.TempDir()
	s.must(os.CopyFS(dir, os.DirFS(s.Manifests())))
	path := filepath.Join(dir, "endpoint-"+p.Name+".yaml")
	text, err := os.ReadFile(path)
	s.must(err)
	s.must(os.WriteFile(path, bytes.Replace(text, []byte("name: "+p.Name), []byte("name: renamed"), 1), 0o600))
	return dir
}
