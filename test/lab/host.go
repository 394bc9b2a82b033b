// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"picot.dev/picot/internal/netns"
)

// Host is one network namespace of a lab: a node, a pod or the underlay.
type Host struct {
	lab       *Lab
	name      string // the name of the namespace, as `ip netns` shows it
	namespace *netns.Namespace
}

// addHost creates a Host in a new network namespace. Lab.Close removes the namespace, even if addHost has
// failed.
func (l *Lab) addHost(label string) (h *Host, err error) {
	h = &Host{lab: l, name: l.tag + "-" + label}
	l.hosts = append(l.hosts, h)
	if err := netns.Add(l.life, h.name); err != nil {
		return nil, err
	}
	h.namespace, err = netns.Open(h.Netns())
	return h, err
}

// destroy terminates the processes in the hosts' namespaces, and deletes the namespaces.
func destroy(ctx context.Context, hosts ...*Host) error {
	var names []string
	var errs []error
	for _, h := range hosts {
		names = append(names, h.name)
		if h.namespace != nil {
			errs = append(errs, h.namespace.Close())
		}
	}
	return errors.Join(append(errs, netns.Destroy(ctx, names...))...)
}

// Netns returns the path of the host's network namespace.
func (h *Host) Netns() string { return netns.Path(h.name) }

// Do runs f in the host's network namespace; see [netns.Namespace.Do].
func (h *Host) Do(f func() error) error { return h.namespace.Do(f) }

// Sysctl sets kernel parameters in the host's network namespace. Each has the form name=value.
func (h *Host) Sysctl(settings ...string) error { return h.namespace.Sysctl(settings...) }

// Command prepares a command that runs in the host's network namespace. The command is killed when
// ctx ends or the lab is closed.
func (h *Host) Command(ctx context.Context, name string, args ...string) *exec.Cmd {
	ctx, cancel := context.WithCancel(ctx)
	context.AfterFunc(h.lab.life, cancel)
	cmd := h.namespace.Command(ctx, name, args...)
	// Limit how long cmd.Wait waits for the command's output, because a child process may keep the output
	// pipes open after the command has exited. A busy machine can take seconds to read the last output.
	cmd.WaitDelay = 20 * time.Second
	return cmd
}

// Run runs a command in the host's network namespace, and returns its stdout and stderr together.
func (h *Host) Run(ctx context.Context, name string, args ...string) (string, error) {
	return netns.Output(h.Command(ctx, name, args...))
}

// ip runs each line as a command of ip(8) in the host's network namespace.
func (h *Host) ip(lines ...string) error {
	cmd := h.namespace.Command(h.lab.life, "ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join(lines, "\n") + "\n")
	if _, err := netns.Output(cmd); err != nil {
		return fmt.Errorf("%w (%s)", err, strings.Join(lines, "; "))
	}
	return nil
}
