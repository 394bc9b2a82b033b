// SPDX-License-Identifier: Apache-2.0

package supervise

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"syscall"
	"time"

	"picot.dev/picot/internal/retry"
)

const (
	// childKey is the environment variable that marks the child process, which runs the actual agent in a
	// pod.
	childKey = "PICOT_AGENT_CHILD"
	// failureKey is the environment variable that tells a restarted agent how the one before it ended.
	failureKey = "PICOT_AGENT_FAILED"
	// maxCrashes is the number of consecutive crashes after which the agent is still restarted. One more
	// crash ends the container, so that Kubernetes shows the failure.
	maxCrashes = 5
	// stableAfter is the run time after which the count of consecutive crashes is reset.
	stableAfter = 10 * time.Minute
)

// ErrPrinted means that the child process has already printed its error. The parent must print nothing more,
// so that the log ends with the cause.
var ErrPrinted = errors.New("see the line above")

// IsChild reports whether [Run] started this process.
func IsChild() bool { return os.Getenv(childKey) != "" }

// RestoreName names the threads of this process after its program. The kernel names them "exe" if this package
// has started the process. Call it before the workers name their threads.
func RestoreName() {
	names, _ := filepath.Glob("/proc/self/task/*/comm") // the pattern is valid
	for _, name := range names {
		_ = os.WriteFile(name, []byte(filepath.Base(os.Args[0])), 0) // a wrong name is harmless
	}
}

// LastFailure returns how the agent before this one ended, if [Run] has restarted it. Otherwise it returns "".
func LastFailure() string { return os.Getenv(failureKey) }

// Run starts this program again as a child process with the same arguments, forwards signals to the child,
// and restarts the child after a crash or when it hangs. It returns when the child exits normally, when the
// child keeps crashing, or when ctx ends.
func Run(ctx context.Context, log *slog.Logger) error {
	caught := make(chan os.Signal, 1)
	signal.Notify(caught, syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGQUIT)
	failure := ""
	return restartCrashed(ctx, log, func(ctx context.Context) error {
		err := runChild(ctx, os.Args[1:], caught, failureKey+"="+failure)
		failure = describeEnd(err)
		return err
	})
}

// describeEnd explains the result of runChild to a user who does not have the log.
func describeEnd(err error) string {
	switch {
	case err == nil:
		return ""
	case errors.Is(err, errHung):
		return "hung: " + err.Error()
	case errors.Is(err, ErrPrinted):
		return "ended with an error"
	}
	return "crashed or was killed (" + err.Error() + ")"
}

// runChild runs this program as a child process and forwards the caught signals to it. The kernel kills the
// child if this process dies. runChild returns nil if the child exits cleanly, also after ctx ends.
func runChild(ctx context.Context, args []string, caught <-chan os.Signal, env ...string) error {
	// Keep this goroutine on its OS thread while the child process runs. The kernel kills the child
	// (Pdeathsig) as soon as the thread that started it exits.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	pulse, err := newPulseFile()
	if err != nil {
		return err
	}
	defer pulse.Close()
	copies, closeCopies, err := holdCopies()
	if err != nil {
		return err
	}
	defer closeCopies()
	child := exec.CommandContext(ctx, "/proc/self/exe", args...)
	child.Args[0] = os.Args[0]
	child.Env = append(os.Environ(), childKey+"=1", pulseKey+"=3", copiesKey+"=4")
	child.Env = append(child.Env, env...)
	child.ExtraFiles = []*os.File{pulse, copies}
	child.Stdout = os.Stdout
	child.Stderr = os.Stderr
	child.Cancel = func() error { return child.Process.Signal(syscall.SIGTERM) }
	child.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := child.Start(); err != nil {
		return err
	}
	began := time.Now()
	running, ended := context.WithCancel(ctx)
	hung := make(chan bool, 1)
	go func() { hung <- killIfHung(running, child.Process, pulse) }()
	exited := make(chan struct{})
	defer close(exited)
	go func() {
		for {
			select {
			case s := <-caught:
				// Do not forward signals to the child process during its first second: they would kill an
				// agent that has not installed its signal handlers yet. Dropping a SIGHUP is harmless,
				// because a starting agent reads the kernel's state anyway.
				if time.Since(began) > time.Second {
					_ = child.Process.Signal(s)
				}
			case <-exited:
				return
			}
		}
	}()
	err = child.Wait()
	ended()
	switch {
	case <-hung:
		return errHung
	case errors.Is(err, ctx.Err()):
		return nil
	case child.ProcessState.ExitCode() == 1:
		return ErrPrinted
	default:
		return err
	}
}

// restartCrashed calls run until run returns nil or ctx ends. It restarts a crashed agent immediately, then
// after 1 s, 2 s and so on. The kubelet would wait 10 s to 5 minutes, and the node's ports would drop all
// frames during that time.
func restartCrashed(ctx context.Context, log *slog.Logger, run func(context.Context) error) error {
	for crashes := 1; ; crashes++ {
		began := time.Now()
		err := run(ctx)
		if err == nil || ctx.Err() != nil {
			return err
		}
		if time.Since(began) >= stableAfter {
			crashes = 1
		}
		if crashes > maxCrashes {
			return err
		}
		pause := time.Duration(crashes-1) * time.Second
		if !errors.Is(err, ErrPrinted) {
			log.Error("the agent failed and is started again", "error", err, "crashes", crashes, "after", pause)
		}
		if !retry.Sleep(ctx, pause) {
			return err
		}
	}
}
