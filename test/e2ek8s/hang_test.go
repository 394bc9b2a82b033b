// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/clientcmd"

	"picot.dev/picot/internal/netns"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// startInPod starts a node's agent as the agent's pod would: with --in-cluster, which runs the agent under a supervisor
// process. The returned function returns the agent's current PID.
func startInPod(c *kubelab.Cluster, n *lab.Node) (agent func() int) {
	c.T.Helper()
	return startProgramInPod(c, n, kubelab.Picot())
}

// startProgramInPod is startInPod for the given picot program, with further arguments.
func startProgramInPod(c *kubelab.Cluster, n *lab.Node, program string, more ...string) (agent func() int) {
	c.T.Helper()
	args := append(n.Args(), more...)
	i := slices.Index(args, "--kubeconfig")
	config, err := clientcmd.BuildConfigFromFlags("", args[i+1])
	testkit.Must(c.T, err)
	const script = `mount -t tmpfs secrets /var/run; dir=/var/run/secrets/kubernetes.io/serviceaccount; mkdir -p $dir
		printf %s "$TOKEN" >$dir/token; printf %s "$CA" >$dir/ca.crt; echo picot-system >$dir/namespace; exec "$@"`
	cmd := n.Command(c.T.Context(), "unshare", slices.Concat([]string{"-m", "sh", "-ec", script, "sh", program}, slices.Replace(args, i, i+2, "--in-cluster"))...)
	host, port, _ := strings.Cut(strings.TrimPrefix(config.Host, "https://"), ":")
	cmd.Env = append(os.Environ(), "KUBERNETES_SERVICE_HOST="+host, "KUBERNETES_SERVICE_PORT="+port, "TOKEN="+config.BearerToken, "CA="+string(config.CAData))
	cmd.Env = append(cmd.Env, "TMPDIR=/var/run") // each pod has its own
	log, err := os.OpenFile(n.LogFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	testkit.Must(c.T, err)
	defer log.Close()
	cmd.Stdout = log
	cmd.Stderr = log
	testkit.Must(c.T, cmd.Start())
	c.T.Cleanup(func() { _ = cmd.Wait() }) // Wait only reports that the process was killed
	return func() (pid int) {
		out, _ := netns.Output(n.Command(c.T.Context(), "pgrep", "-P", strconv.Itoa(cmd.Process.Pid)))
		pid, _ = strconv.Atoi(strings.TrimSpace(out))
		return pid
	}
}

// stopWorker suspends the agent's first worker thread with ptrace, until the agent exits. Other threads keep running.
func stopWorker(t *testing.T, pid int) {
	t.Helper()
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid))
	i := slices.IndexFunc(threads, func(dir string) bool {
		name, _ := os.ReadFile(dir + "/comm")
		return string(name) == "picot-work-0\n"
	})
	tid, err := strconv.Atoi(filepath.Base(threads[i]))
	testkit.Must(t, err)
	attached := make(chan error)
	go func() {
		// This thread becomes the ptrace tracer. The thread stays locked to the goroutine, so both end together.
		runtime.LockOSThread()
		attached <- unix.PtraceAttach(tid)
		for status := unix.WaitStatus(0x7f); status.Stopped(); {
			if _, err := unix.Wait4(tid, &status, unix.WALL, nil); err != nil && err != unix.EINTR { //nolint:errorlint // a plain errno
				return
			}
		}
	}()
	testkit.Must(t, <-attached)
}

// The supervisor replaces an agent that is suspended, and an agent whose worker thread hangs. This test has no kubelet
// that could restart the agent instead. Each replacement is one Event on the Node, and so is the restart of a
// killed agent. TestOnlyAHungAgentIsReplaced checks the exact timing.
func TestHungAgentIsReplaced(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	c.AddRed()
	a, b := c.NewPod(c.N1, "a"), c.NewPod(c.N2, "b")
	testkit.Must(t, c.N1.Controller.Launch(t.Context()))
	first, second := startInPod(c, c.N1), startInPod(c, c.N2)
	testkit.Until(t, "both agents to be ready", func() bool {
		x, _ := c.N1.Status(t.Context())
		y, _ := c.N2.Status(t.Context())
		return x.Ready && y.Ready
	})
	c.Reaches(a, b)

	stopped := first()
	stuck := second()
	name, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", stuck))
	if string(name) != "picot\n" {
		t.Errorf("ps shows the agent as %q, want picot (error: %v)", name, err)
	}
	began := time.Now()
	testkit.Pause(t, stopped)
	stopWorker(t, stuck)
	testkit.Until(t, "two new agents", func() bool {
		x, y := first(), second()
		return x != 0 && y != 0 && x != stopped && y != stuck
	})
	t.Logf("both were replaced after %v", time.Since(began).Round(100*time.Millisecond))
	c.Reaches(a, b)
	if log := c.N2.Log(); !strings.Contains(log, "made no progress") {
		t.Errorf("the log does not name the cause:\n%s", kubelab.LastLines(log, 20))
	}
	wantRestarts(c, c.N1, "hung")
	wantRestarts(c, c.N2, "hung")

	testkit.Must(t, unix.Kill(first(), unix.SIGKILL))
	wantRestarts(c, c.N1, "hung", "signal: killed")
	wantRestarts(c, c.N2, "hung")
	testkit.Until(t, "node1 to count two failures", func() bool {
		s, _ := c.N1.Status(t.Context())
		return s.Restarts.AfterFailure == 2 && s.Restarts.AfterStop == 0
	})
}

// wantRestarts waits until a Node has exactly one Event about a restart for each of the causes.
func wantRestarts(c *kubelab.Cluster, n *lab.Node, causes ...string) {
	c.T.Helper()
	c.Eventually("the Events of "+n.Name, func() error {
		var list corev1.EventList
		c.Read("/api/v1/events?fieldSelector=reason=AgentRestarted,involvedObject.kind=Node,involvedObject.uid="+n.Name, &list)
		ok := len(list.Items) == len(causes)
		for _, cause := range causes {
			ok = ok && slices.ContainsFunc(list.Items, func(e corev1.Event) bool {
				return e.Count == 1 && e.Type == corev1.EventTypeWarning && strings.Contains(e.Message, cause)
			})
		}
		if !ok {
			return fmt.Errorf("got %+v, want one for each of %q", list.Items, causes)
		}
		return nil
	})
}
