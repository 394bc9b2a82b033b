// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"strconv"
	"time"

	"picot.dev/picot/bench/barenode"
)

// A traffic generator or a forwarder needs its own process to have its own CPU cgroup. Where no other program does the
// job, the benchmark starts its own program again, with a role.

// role is the job of such a process, and its first argument.
type role string

const (
	roleSendSegments  role = "role:send-segments"  // SIZE
	roleCountSegments role = "role:count-segments" // DURATION
	roleBareNode      role = "role:bare-node"      // PINS PORT PORT
	roleBareTunnel    role = "role:bare-tunnel"    // PINS PORT PEER
	roleSupervise     role = "role:supervise"      // PROGRAM ARGUMENT...
)

// RunRole reports whether [Run] has started this process, whose arguments are args. If so, it has done the job of the
// process, and the caller must exit. A program that calls Run must call RunRole before it parses its flags.
func RunRole(args []string) (bool, error) {
	if len(args) == 0 {
		return false, nil
	}
	if role(args[0]) == roleSupervise && len(args) > 1 {
		return true, superviseProgram(args[1:]) // like an agent, it has no input and ends by a signal
	}
	job := role(args[0]).job(args[1:])
	if job == nil {
		return false, nil
	}
	done := make(chan error, 2)
	go func() { done <- job() }()
	go func() {
		// The input ends if the benchmark is killed.
		_, err := io.Copy(io.Discard, os.Stdin)
		done <- err
	}()
	return true, <-done
}

// job returns the function that does the role's job, or nil if the role or the number of its arguments is unknown.
func (r role) job(args []string) func() error {
	switch {
	case r == roleSendSegments && len(args) == 1:
		return func() error {
			size, err := strconv.Atoi(args[0])
			if err != nil {
				return err
			}
			return sendSegments(size)
		}
	case r == roleCountSegments && len(args) == 1:
		return func() error {
			d, err := time.ParseDuration(args[0])
			if err != nil {
				return err
			}
			return countSegments(os.Stdout, d)
		}
	case r == roleBareNode && len(args) == 3:
		return func() error { return barenode.Connect(args[0], args[1], args[2]) }
	case r == roleBareTunnel && len(args) == 3:
		return func() error {
			peer, err := netip.ParseAddr(args[2])
			if err != nil {
				return err
			}
			return barenode.Tunnel(args[0], args[1], peer, uplinkMTU)
		}
	}
	return nil
}

// roleCommand returns the command that runs this program with a role, in the given pod or node.
func roleCommand(ctx context.Context, in place, r role, args ...string) (*exec.Cmd, error) {
	program, programErr := os.Executable()
	cmd := in.command(ctx, program, append([]string{string(r)}, args...)...)
	cmd.Stderr = os.Stderr
	_, err := cmd.StdinPipe()
	return cmd, errors.Join(programErr, err)
}

// startRole is like roleCommand, but also starts the command. The caller must kill it.
func startRole(ctx context.Context, in place, r role, args ...string) (*exec.Cmd, error) {
	cmd, err := roleCommand(ctx, in, r, args...)
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", r, err)
	}
	return cmd, nil
}
