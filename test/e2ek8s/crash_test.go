// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// agentPod is the supervisor of an agent's pod, and the agent that it currently runs.
type agentPod struct {
	supervisor int
	agent      func() int
}

func startAgentPod(c *kubelab.Cluster, n *lab.Node, program string, args ...string) agentPod {
	c.T.Helper()
	p := agentPod{agent: startProgramInPod(c, n, program, args...)}
	c.Eventually("the supervisor to start its agent", func() error {
		stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.agent()))
		var pid int
		var name, state string
		_, err := fmt.Sscan(string(stat), &pid, &name, &state, &p.supervisor)
		if err == nil && name != "(picot)" {
			return fmt.Errorf("the child is %s", name) // the script that prepares the pod still runs
		}
		return err
	})
	return p
}

// slowSockets returns the AF_XDP and packet sockets of a process, whose last close waits for an RCU grace period.
func slowSockets(pid int) (sockets []string) {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	for _, file := range files {
		protocol := make([]byte, 32)
		_, _ = unix.Getxattr(file, "system.sockprotoname", protocol) // other files have no such attribute
		if name := unix.ByteSliceToString(protocol); name == "XDP" || name == "PACKET" {
			inode, _ := os.Readlink(file)
			sockets = append(sockets, name+" "+inode)
		}
	}
	slices.Sort(sockets)
	return sockets
}

// wantCopies waits until the supervisor has a copy of each of its agent's slow sockets, and no others.
func (p agentPod) wantCopies(c *kubelab.Cluster, after string, ports int) {
	c.T.Helper()
	c.Eventually("copies of exactly the agent's sockets after "+after, func() error {
		own, copies := slowSockets(p.agent()), slowSockets(p.supervisor)
		if len(own) < ports || !slices.Equal(own, copies) {
			return fmt.Errorf("the agent of %d ports has %q, and its supervisor %q", ports, own, copies)
		}
		return nil
	})
}

// wantStandby waits until the pod's agent has handed over, and neither of its processes has a socket of a port.
func (p agentPod) wantStandby(c *kubelab.Cluster) {
	c.T.Helper()
	c.Eventually("the replaced pod to close its sockets", func() error {
		if left := slices.Concat(slowSockets(p.agent()), slowSockets(p.supervisor)); len(left) > 0 {
			return fmt.Errorf("it still has %q", left)
		}
		return nil
	})
}

// crash sends the agent a signal, and waits for the next agent. By then the supervisor must have closed the old sockets.
func (p agentPod) crash(c *kubelab.Cluster, signal unix.Signal) {
	c.T.Helper()
	dead := p.agent()
	old := slowSockets(dead)
	testkit.Must(c.T, unix.Kill(dead, signal))
	testkit.Until(c.T, "the next agent", func() bool {
		next := p.agent()
		return next != 0 && next != dead
	})
	for _, s := range slowSockets(p.supervisor) {
		if slices.Contains(old, s) {
			c.T.Errorf("after %v, the next agent runs while the supervisor still has %s", signal, s)
		}
	}
}

// end ends the pod as the kubelet does.
func (p agentPod) end(c *kubelab.Cluster) {
	c.T.Helper()
	testkit.Must(c.T, unix.Kill(p.supervisor, unix.SIGTERM))
	testkit.Until(c.T, "the pod to end", func() bool {
		files, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fd", p.supervisor))
		return len(files) == 0
	})
}

// An agent whose supervisor has all its sockets closes none of them for good when it dies, and so ends at once. But a
// copy that is left over would keep the next socket from binding to its device.
//
// If PICOT_PREVIOUS_BUILD is set, the first and the last pod run that program.
func TestNoCopyOutlivesItsPort(t *testing.T) {
	t.Parallel()
	for name, variant := range map[string]struct {
		transport model.Transport
		spec      string
	}{
		"af_xdp and native": {model.Native, ""},
		"af_packet and udp": {model.UDP, "portDriver: AFPacket"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := kubelab.NewOn(t, lab.Options{Transport: variant.transport}, apitest.Options{})
			testkit.Must(t, c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, variant.spec))
			a, b := c.NewPod(c.N1, "a"), c.NewPod(c.N1, "b")
			far := c.NewPod(c.N2, "c")
			testkit.Must(t, c.N1.Controller.Launch(t.Context()))
			startInPod(c, c.N2)
			forwards := func() {
				t.Helper()
				c.Reaches(a, b)
				c.Reaches(b, far)
			}
			other := cmp.Or(os.Getenv("PICOT_PREVIOUS_BUILD"), kubelab.Picot())
			first := startAgentPod(c, c.N1, other)
			forwards()
			first.wantCopies(c, "the start", 2)

			second := startAgentPod(c, c.N1, kubelab.Picot(), "--takeover")
			first.wantStandby(c)
			second.wantCopies(c, "a takeover", 2)
			// The first pod must not start again if the machine stalls during the crashes.
			resume := testkit.Pause(t, first.agent())
			for _, signal := range []unix.Signal{unix.SIGKILL, unix.SIGQUIT} {
				second.crash(c, signal)
				forwards()
				second.wantCopies(c, signal.String(), 2)
			}
			resume()
			first.end(c)

			// The endpoint goes and returns while its device stays, so the new socket binds to the same queue.
			before := len(slowSockets(second.supervisor))
			testkit.Must(t, b.RemoveEndpoint())
			c.WantGone("b")
			testkit.Until(t, "fewer copies", func() bool { return len(slowSockets(second.supervisor)) < before })
			second.wantCopies(c, "the deletion of a port", 1)
			testkit.Must(t, b.WriteEndpoint())
			forwards()
			second.wantCopies(c, "the return of the port", 2)

			third := startAgentPod(c, c.N1, other, "--takeover")
			second.wantStandby(c)
			third.wantCopies(c, "the second takeover", 2)
			forwards()

			// The successor's whole container dies, so the replaced agent starts again under its old supervisor.
			testkit.Must(t, unix.Kill(third.supervisor, unix.SIGKILL))
			second.wantCopies(c, "the end of the successor", 2)
			forwards()
		})
	}
}

// With one worker, a port with native XDP opens its packet socket only when it first gets a series of TCP segments.
func TestSupervisorGetsASocketThatAWorkerOpens(t *testing.T) {
	t.Parallel()
	c := kubelab.NewOn(t, lab.Options{Transport: model.UDP}, apitest.Options{}, "--workers=1")
	if c.AFPacket() {
		t.Skip("an af_packet port opens all its sockets at once")
	}
	c.AddRed()
	plain := func(o *lab.PodOptions) { o.PlainVeth = true }
	a, b := c.NewPod(c.N1, "a", plain), c.NewPod(c.N1, "b", plain)
	testkit.Must(t, c.N1.Controller.Launch(t.Context()))
	pod := startAgentPod(c, c.N1, kubelab.Picot())
	c.Reaches(a, b)
	var listener net.Listener
	var stream kubelab.Stream
	testkit.Must(t, b.Do(func() (err error) {
		listener, err = net.Listen("tcp4", net.JoinHostPort(b.IP4().String(), "0"))
		return err
	}))
	defer listener.Close()
	testkit.Must(t, a.Do(func() (err error) {
		stream.Client, err = net.DialTimeout("tcp4", listener.Addr().String(), testkit.Patience)
		return err
	}))
	defer stream.Client.Close()
	server, err := listener.Accept()
	testkit.Must(t, err)
	defer server.Close()
	stream.Server = server
	testkit.Until(t, "a packet socket for each port", func() bool {
		stream.Exchange(t)
		return len(slowSockets(pod.agent())) == 4
	})
	pod.wantCopies(c, "TCP traffic", 2)
}
