// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/testkit"
)

// These are the test's bounds; docs/scale.md#an-idle-pod has the typical figures. Memory is in MiB.
const (
	maxWithoutPorts = 120
	maxPerPort      = 6
	maxWith110Ports = 450
	// maxKept is the memory that the Go runtime and the kernel's caches may keep after all ports have closed.
	maxKept = 30

	portsPerPod = 5 // the number of interfaces per pod in testdata/idle.yaml
)

// With the default settings, the agent's pod uses memory only for its open ports, and rarely wakes up. This is
// true even with 64 queues and a GOMAXPROCS of 64. The test measures the pod's cgroup, which also counts install-cni,
// the kubelet's probes and the kernel's memory.
func TestCostFollowsUse(t *testing.T) {
	c := startOn(t, "many-queues")
	// Delete the agents' pods with --now instead of starting a rollout. In a takeover the new agent inherits memory from the
	// old agent, and that memory stays charged to the old pod's cgroup.
	c.run(t, `kubectl apply -f deploy/data.yaml -f deploy/install.yaml
		kubectl -n picot-system set env daemonset/picot-agent GOMAXPROCS=64
		kubectl -n picot-system delete pods -l app.kubernetes.io/name=picot-agent --now
		kubectl -n picot-system rollout status daemonset/picot-agent --timeout=3m
		kubectl apply -f test/e2ecluster/testdata/idle.yaml`)
	pod := c.agentCgroup(t, "node1")

	c.checkIdle(t, pod, "without ports")
	base := pod.checkMemory(t, "without ports", maxWithoutPorts)
	c.openPorts(t, 20)
	pod.checkMemory(t, "with 20 ports", base+20*maxPerPort)
	c.openPorts(t, 110)
	c.checkIdle(t, pod, "with 110 ports")
	pod.checkMemory(t, "with 110 ports", min(maxWith110Ports, pod.requested))
	c.openPorts(t, 0)
	pod.checkMemory(t, "after the ports have closed", min(maxWithoutPorts, base+maxKept))

	t.Run("a takeover fails no probe", func(t *testing.T) {
		events := c.run(t, `kubectl -n picot-system delete events --all >/dev/null
			old=$(kubectl -n picot-system get pods -l app.kubernetes.io/name=picot-agent -o name)
			kubectl -n picot-system rollout restart daemonset/picot-agent
			kubectl -n picot-system wait --for=delete $old --timeout=3m
			kubectl -n picot-system get events --field-selector reason=Unhealthy`)
		t.Log(events)
		// Count only probe failures that contain picot's output. The kubelet may also probe a container that has just
		// ended.
		if regexp.MustCompile(`probe failed: .*(agent|install-cni)`).MatchString(events) {
			t.Error("a probe failed")
		}
	})
}

// openPorts starts or deletes idle pods on node1, and waits until node1's agent has the given number of ports.
func (c *cluster) openPorts(t *testing.T, ports int) {
	t.Helper()
	c.run(t, fmt.Sprintf("kubectl scale deployment/idle --replicas=%d; kubectl rollout status deployment/idle --timeout=5m", ports/portsPerPod))
	testkit.Eventually(t, "the agent's ports", func() error {
		s, err := c.agentStatus("node1")
		if err == nil && len(s.Ports) != ports {
			return fmt.Errorf("node1 has %d ports, want %d", len(s.Ports), ports)
		}
		return err
	})
}

// podCgroup is the cgroup of a pod, in version 1 or 2.
type podCgroup struct {
	path      string // the cgroup's path, relative to the root of a cgroup hierarchy
	v2        bool
	requested float64 // the memory requests of all containers, in MiB
}

func (c *cluster) agentCgroup(t *testing.T, node string) podCgroup {
	t.Helper()
	var pods corev1.PodList
	c.get(t, "-n picot-system pods -l app.kubernetes.io/name=picot-agent --field-selector spec.nodeName="+node, &pods)
	if len(pods.Items) != 1 {
		t.Fatalf("%s has %d pods of the agent, want 1", node, len(pods.Items))
	}
	pod := pods.Items[0]
	_, err := os.Stat("/sys/fs/cgroup/cgroup.controllers")
	g := podCgroup{path: fmt.Sprintf("picot-%s-%s/kubepods/burstable/pod%s", c.name, node, pod.UID), v2: err == nil}
	for _, container := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		if container.Name == "mount-bpffs" {
			continue // it ends before the agent starts
		}
		g.requested += container.Resources.Requests.Memory().AsApproximateFloat64() / (1 << 20)
	}
	return g
}

// dir returns the cgroup's directory. Only version 1 has several hierarchies.
func (g podCgroup) dir(hierarchy string) string {
	if g.v2 {
		hierarchy = ""
	}
	return filepath.Join("/sys/fs/cgroup", hierarchy, g.path)
}

// read returns the number that follows key in a file of the cgroup, or the file's only number if key is empty.
func (g podCgroup) read(t *testing.T, file, key string) float64 {
	t.Helper()
	hierarchy, _, _ := strings.Cut(file, ".")
	text, err := os.ReadFile(filepath.Join(g.dir(hierarchy), file))
	testkit.Must(t, err)
	words := strings.Fields(string(text))
	n, err := strconv.ParseFloat(words[slices.Index(words, key)+1], 64)
	testkit.Must(t, err)
	return n
}

// memory returns the pod's memory in MiB, without the page cache but with shared memory. The kernel counts shared
// memory as page cache, although shared memory cannot be reclaimed.
func (g podCgroup) memory(t *testing.T) float64 {
	t.Helper()
	usage := "memory.usage_in_bytes"
	cache := "total_cache"
	shared := "total_shmem"
	if g.v2 {
		usage = "memory.current"
		cache = "file"
		shared = "shmem"
	}
	return (g.read(t, usage, "") - g.read(t, "memory.stat", cache) + g.read(t, "memory.stat", shared)) / (1 << 20)
}

func (g podCgroup) cpuTime(t *testing.T) time.Duration {
	t.Helper()
	if g.v2 {
		return time.Duration(g.read(t, "cpu.stat", "usage_usec")) * time.Microsecond
	}
	return time.Duration(g.read(t, "cpuacct.usage", ""))
}

// checkMemory waits until the pod's memory use is within the bound, and returns that memory use.
func (g podCgroup) checkMemory(t *testing.T, when string, bound float64) (used float64) {
	t.Helper()
	testkit.Eventually(t, "the pod's memory "+when, func() error {
		used = g.memory(t)
		if used > bound {
			return fmt.Errorf("%.0f MiB, want at most %.0f", used, bound)
		}
		return nil
	})
	t.Logf("%s: %.0f MiB", when, used)
	return used
}
