// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/netns"
)

// AgentOptions describe how an agent is started.
type AgentOptions struct {
	Name      string // the name by which error messages refer to the agent, such as "node node1"
	Picot     string // the path of the picot binary; if empty, the agent cannot be started
	Namespace *netns.Namespace
	Args      []string // all arguments of picot, including the subcommand
	RunDir    string   // the directory of the agent's control socket; must equal --run-dir in Args
	LogFile   string   // the file to which each agent process appends its stdout and stderr
	// PreviousBuild, if set, is the path of an older picot binary. The agent's processes then alternate
	// between the older and the current binary, beginning with the older one. So each restart or takeover is
	// an upgrade or a rollback.
	PreviousBuild string
	// Detach gives the agent a process group of its own. Ctrl-C then reaches only the caller, which
	// can stop the agent in order or leave it running.
	Detach bool
	// Cgroup, if set, is the directory of the cgroup in which the processes start.
	Cgroup string
	Logf   func(format string, args ...any) // if set, Logf logs the start of each agent process
}

// Agent starts, replaces and stops the agent processes of one node. Labs, tests and benchmarks all
// use it. Only one goroutine at a time may start or stop processes; any may call the other methods.
type Agent struct {
	options AgentOptions
	current atomic.Pointer[process] // the agent process that was started last, or nil before the first start
	spawned int                     // the number of agent processes started so far
	used    atomic.Int64            // the CPU time of the processes that have exited, in nanoseconds
}

// process is one process of an Agent.
type process struct {
	*os.Process
	done chan struct{} // this channel is closed when the agent process has exited
	err  error         // the error with which the process exited; read it only after done is closed
}

// NewAgent returns an Agent that is not running yet.
func NewAgent(o AgentOptions) *Agent { return &Agent{options: o} }

// Args returns a copy of the arguments with which picot is started.
func (a *Agent) Args() []string { return slices.Clone(a.options.Args) }

// AddArgs appends arguments for the processes that start from now on.
func (a *Agent) AddArgs(args ...string) { a.options.Args = append(a.Args(), args...) }

// SetCgroup sets the directory of the cgroup for the processes that start from now on.
func (a *Agent) SetCgroup(dir string) { a.options.Cgroup = dir }

// RunDir returns the agent's --run-dir.
func (a *Agent) RunDir() string { return a.options.RunDir }

// LogFile returns the path of the log that all processes of the agent append to.
func (a *Agent) LogFile() string { return a.options.LogFile }

// Start starts the agent and waits until it answers on its control socket. The agent may not be
// ready yet; see [Agent.WaitReady]. ctx limits only the wait: the agent runs until Stop or Kill.
func (a *Agent) Start(ctx context.Context) error {
	if err := a.Launch(ctx); err != nil {
		return err
	}
	return a.waitAnswer(ctx)
}

// Launch starts the agent and returns at once, for callers that measure or disturb the agent's
// start. The agent inherits the nice value of the calling thread.
func (a *Agent) Launch(ctx context.Context) error {
	if a.Running() {
		return fmt.Errorf("%s: the agent is already running", a.options.Name)
	}
	_, err := a.spawn(ctx)
	return err
}

// TakeOver upgrades the agent in place, as [Agent.Replace] does, and then waits until the new
// process answers on the control socket.
func (a *Agent) TakeOver(ctx context.Context) error {
	if err := a.Replace(ctx); err != nil {
		return err
	}
	return a.waitAnswer(ctx)
}

// Replace starts a second process with --takeover, and waits until the old process has exited.
func (a *Agent) Replace(ctx context.Context) error {
	old, err := a.running()
	if err != nil {
		return err
	}
	next, err := a.spawn(ctx, "--takeover")
	if err != nil {
		return err
	}
	select {
	case <-old.done:
		return a.exitError("the old agent", old)
	case <-next.done:
		a.current.Store(old)
		return errors.Join(fmt.Errorf("%s: the new agent exited before the old one", a.options.Name), a.exitError("the new agent", next))
	case <-ctx.Done():
		next.kill()
		a.current.Store(old)
		return fmt.Errorf("%s: no takeover: %w; the log ends:\n%s", a.options.Name, ctx.Err(), a.LogTail())
	}
}

// spawn starts a process and makes it the current one, even if another process is running.
func (a *Agent) spawn(ctx context.Context, moreArgs ...string) (*process, error) {
	o := a.options
	if o.Picot == "" {
		return nil, fmt.Errorf("%s has no agent", o.Name)
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	log, err := os.OpenFile(o.LogFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, fmt.Errorf("%s: log: %w", o.Name, err)
	}
	defer log.Close()
	a.spawned++
	if o.PreviousBuild != "" && a.spawned%2 == 1 {
		o.Picot = o.PreviousBuild
	}
	cmd := exec.Command(o.Picot, slices.Concat(o.Args, moreArgs)...)
	if o.Cgroup != "" {
		// A shell joins the cgroup before it becomes the agent, so that all of the agent's memory is charged there.
		cmd = exec.Command("sh", append([]string{"-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, o.Cgroup}, cmd.Args...)...)
	}
	cmd.Stdout = log
	cmd.Stderr = log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: o.Detach}
	// Start the agent directly in its namespace. Starting it through nsenter would add to the time that the
	// restart benchmark measures.
	if err := o.Namespace.Do(cmd.Start); err != nil {
		return nil, fmt.Errorf("%s: start the agent: %w", o.Name, err)
	}
	if o.Logf != nil {
		o.Logf("%s: agent runs as process %d", o.Name, cmd.Process.Pid)
	}
	p := &process{Process: cmd.Process, done: make(chan struct{})}
	go func() {
		p.err = cmd.Wait()
		if exited := cmd.ProcessState; exited != nil {
			a.used.Add(int64(exited.UserTime() + exited.SystemTime()))
		}
		close(p.done)
	}()
	a.current.Store(p)
	return p, nil
}

// kill sends SIGKILL and waits until the process has exited.
func (p *process) kill() {
	// The error of Kill is ignored, because the agent may have exited already.
	_ = p.Kill()
	<-p.done
}

// exitError returns nil if an exited process had status 0, or else an error with the log's end.
func (a *Agent) exitError(role string, p *process) error {
	if p.err == nil {
		return nil
	}
	return fmt.Errorf("%s: %s: %w; the log ends:\n%s", a.options.Name, role, p.err, a.LogTail())
}

// running returns the current process, or an error if there is none or it has exited.
func (a *Agent) running() (*process, error) {
	if p := a.current.Load(); p != nil {
		select {
		case <-p.done:
		default:
			return p, nil
		}
	}
	return nil, fmt.Errorf("%s: the agent does not run", a.options.Name)
}

// Running reports whether the agent's process is running.
func (a *Agent) Running() bool { return a.PID() != 0 }

// PID returns the agent's process ID, or 0 if the agent is not running.
func (a *Agent) PID() int {
	p, err := a.running()
	if err != nil {
		return 0
	}
	return p.Pid
}

// ExitedCPU returns the CPU time of the agent's processes that have exited.
func (a *Agent) ExitedCPU() time.Duration { return time.Duration(a.used.Load()) }

// Stop sends SIGTERM and waits until the agent has exited. It returns an error if the exit status
// is not 0. If ctx ends first, Stop kills the agent.
func (a *Agent) Stop(ctx context.Context) error {
	p, err := a.running()
	if err != nil {
		return err
	}
	// An error in sending SIGTERM is ignored, because the agent may have exited already.
	_ = p.Signal(syscall.SIGTERM)
	select {
	case <-p.done:
		return a.exitError("agent", p)
	case <-ctx.Done():
		p.kill()
		return fmt.Errorf("%s: the agent did not exit after SIGTERM: %w", a.options.Name, ctx.Err())
	}
}

// Kill sends SIGKILL and waits until the agent has exited. It returns an error if the agent had
// failed by itself.
func (a *Agent) Kill() error {
	p, err := a.running()
	if err != nil {
		return err
	}
	p.kill()
	if exit := (*exec.ExitError)(nil); errors.As(p.err, &exit) && !exit.Exited() {
		return nil
	}
	return a.exitError("agent", p)
}

// Log returns the output of all processes of the agent so far.
func (a *Agent) Log() string {
	// A read error is ignored, because the log file does not exist before the agent's first start.
	b, _ := os.ReadFile(a.options.LogFile)
	return string(b)
}

// LogTail returns the last ten lines of the agent's log, for error messages.
func (a *Agent) LogTail() string {
	lines := strings.Split(strings.TrimRight(a.Log(), "\n"), "\n")
	return strings.Join(lines[max(0, len(lines)-10):], "\n")
}

// Status requests the agent's status over its control socket. On a busy machine the agent's event loop can miss its own
// limit for an answer. Status then asks again, for up to four minutes.
func (a *Agent) Status(ctx context.Context) (status.Status, error) {
	for began := time.Now(); ; {
		s, err := control.Status(ctx, a.options.RunDir)
		busy := err != nil && strings.Contains(err.Error(), "the agent does not respond: "+context.DeadlineExceeded.Error())
		if !busy || time.Since(began) > readyTimeout {
			return s, err
		}
	}
}

func (a *Agent) waitAnswer(ctx context.Context) error {
	_, err := a.WaitStatus(ctx, func(status.Status) error { return nil })
	return err
}

// readyTimeout limits the wait for an agent's status if the caller's context has no deadline.
const readyTimeout = 4 * time.Minute

// WaitReady waits until the agent is ready, the uplinks that it needs are attached, it has a next hop to every
// other node, and at least the given number of workload ports are up without an error.
func (a *Agent) WaitReady(ctx context.Context, ports int) error {
	_, err := a.WaitStatus(ctx, func(s status.Status) error { return ready(s, ports) })
	return err
}

func ready(s status.Status, ports int) error {
	if !s.Ready {
		return fmt.Errorf("not ready: %s", strings.Join(s.Findings.Only(finding.Unready).Strings(), "; "))
	}
	for _, u := range s.Uplinks {
		if u.Idle == "" && (u.Queues == 0 || !u.Up) {
			return fmt.Errorf("uplink %s: up %t, %d queues in use: %s", u.Device, u.Up, u.Queues, u.Error)
		}
	}
	for _, x := range s.Nodes {
		if len(x.NextHops) == 0 {
			return fmt.Errorf("no next hop to node %s: %s", x.Node, x.Error)
		}
	}
	good := 0
	var bad []string
	for _, p := range s.Ports {
		if p.Up && p.Error == "" && len(p.Sockets) > 0 {
			good++
		} else {
			bad = append(bad, fmt.Sprintf("%s (up %t, %d sockets) %s", p.Device, p.Up, len(p.Sockets), p.Error))
		}
	}
	if good < ports {
		return fmt.Errorf("%d of %d ports are up; not: %s", good, ports, strings.Join(bad, "; "))
	}
	return nil
}

// WaitStatus polls the agent's status until check returns nil, and returns that status. It gives up when the
// agent exits or ctx ends, or after four minutes if ctx has no deadline. The error then contains the last
// error of check and the end of the agent's log.
func (a *Agent) WaitStatus(ctx context.Context, check func(status.Status) error) (status.Status, error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, readyTimeout)
		defer cancel()
	}
	var last error
	for pause := 10 * time.Millisecond; ; pause = min(2*pause, 100*time.Millisecond) {
		s, err := a.Status(ctx)
		if err == nil {
			err = check(s)
		}
		if err == nil {
			return s, nil
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		if !a.Running() {
			return s, fmt.Errorf("%s: the agent does not run (%w); its log ends:\n%s", a.options.Name, last, a.LogTail())
		}
		select {
		case <-ctx.Done():
			return s, fmt.Errorf("%s: %w: %w; its log ends:\n%s", a.options.Name, ctx.Err(), last, a.LogTail())
		case <-time.After(pause):
		}
	}
}
