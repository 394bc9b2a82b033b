// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"picot.dev/picot/internal/testkit"
)

// The agent survives SIGUSR1, SIGUSR2, SIGPIPE, SIGHUP and a log pipe without a reader. When the agent exits normally,
// it logs the reason. It also logs that the workload ports now drop all frames.
func TestSignalsThatEndNoAgent(t *testing.T) {
	t.Parallel()
	s := newSite(t, defaults)
	s.reachAll()
	pid := s.n1.PID()
	says := func(text string) {
		t.Helper()
		testkit.Eventually(t, "the log says "+text, func() error {
			if !strings.Contains(s.n1.Log(), text) {
				return errNone
			}
			return nil
		})
	}
	for _, x := range []struct {
		signal syscall.Signal
		says   string
	}{
		{syscall.SIGUSR1, "user defined signal 1"}, {syscall.SIGUSR2, "user defined signal 2"}, {syscall.SIGPIPE, ""}, {syscall.SIGHUP, "resyncing devices"},
	} {
		s.must(syscall.Kill(pid, x.signal))
		says(x.says)
		s.reachAll()
		if s.n1.PID() != pid {
			t.Fatalf("%v ended the agent", x.signal)
		}
	}
	s.must(s.n1.TakeOver(s.ctx))
	says("reason=\"a new agent took over\"")
	s.ready()
	s.must(s.n1.Stop(s.ctx))
	says("reason=\"terminated signal received\"")
	says("workload ports are closed")

	read, write, err := os.Pipe()
	s.must(err)
	cmd := s.n1.Command(s.ctx, picot, s.n1.Args()...)
	cmd.Stdout = write
	cmd.Stderr = write
	s.must(cmd.Start())
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	s.must(write.Close())
	s.must(read.Close()) // from now on, each write to the log fails with EPIPE
	s.reachAll()
	s.must(cmd.Process.Signal(syscall.SIGTERM))
	if err := <-ended; err != nil {
		t.Errorf("the agent with a broken log pipe: %v", err)
	}
	s.must(s.n1.Start(s.ctx))
	s.ready()
}
