// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/netns"
)

// newNamespace creates an unnamed network namespace in which only the benchmark sends frames.
func newNamespace() (*netns.Namespace, error) {
	ns, err := netns.New()
	if err != nil {
		return nil, err
	}
	// Turn off IPv6, because the kernel would otherwise send its own frames during the benchmark: router
	// solicitations and duplicate address detection probes.
	err = ns.Sysctl("net.ipv6.conf.all.disable_ipv6=1", "net.ipv6.conf.default.disable_ipv6=1")
	// Keep bridges from calling the IP firewall's hooks. They do so if the module br_netfilter is loaded,
	// which would make the Linux bridge slower in the comparison.
	for _, tables := range []string{"iptables", "ip6tables", "arptables"} {
		if off := ns.Sysctl("net.bridge.bridge-nf-call-" + tables + "=0"); !errors.Is(off, os.ErrNotExist) {
			err = errors.Join(err, off)
		}
	}
	if err != nil {
		return nil, errors.Join(err, ns.Close())
	}
	return ns, nil
}

// runIn runs a command in a namespace and waits until the command has exited.
func runIn(ns *netns.Namespace, name string, args ...string) error {
	_, err := netns.Output(ns.Command(context.Background(), name, args...))
	return err
}

// script runs shell commands in a namespace, and stops at the first command that fails.
func script(ns *netns.Namespace, format string, args ...any) error {
	return runIn(ns, "sh", "-ec", fmt.Sprintf(format, args...))
}

// uniqueName returns a device name that no other process and no other test setup uses. The kernel names NAPI
// threads after their devices, and the benchmark finds the threads by these names.
func uniqueName(lane int, role string) string { return uniquePrefix() + strconv.Itoa(lane) + role }

func uniquePrefix() string { return "p" + strconv.FormatInt(int64(os.Getpid()), 36) + "-" }

// receiveOnForwardCPU makes a device receive in a NAPI kernel thread on forwardCPU. A forwarder inside the kernel
// then runs on the same CPU as a picot worker, and not on the source's CPU.
func receiveOnForwardCPU(ns *netns.Namespace, device string) error {
	// Turn on threaded NAPI for the device through a newly mounted sysfs. The existing /sys does not show the
	// device, because a sysfs shows only the devices of the network namespace in which it was mounted.
	err := runIn(ns, "unshare", "--mount", "sh", "-ec", `mount -t sysfs sysfs /sys && echo 1 >"/sys/class/net/$0/threaded"`, device)
	if err != nil {
		return fmt.Errorf("turn on threaded NAPI for %s: %w", device, err)
	}
	var tid int
	if err := waitFor(patience, func() bool {
		tid = threadNamed("napi/" + device + "-")
		return tid != 0
	}); err != nil {
		return fmt.Errorf("wait for the NAPI thread of %s: %w", device, err)
	}
	if err := unix.Setpriority(unix.PRIO_PROCESS, tid, niceHighest); err != nil {
		return fmt.Errorf("raise the priority of thread %d: %w", tid, err)
	}
	return pin(tid, forwardCPU)
}

func threadNamed(prefix string) int {
	for _, dir := range kernelThreads(prefix) {
		if pid, err := strconv.Atoi(filepath.Base(dir)); err == nil {
			return pid
		}
	}
	return 0
}

// pin binds a thread to one CPU. The thread ID 0 means the calling thread.
func pin(tid, cpu int) error {
	var set unix.CPUSet
	set.Set(cpu)
	if err := unix.SchedSetaffinity(tid, &set); err != nil {
		return fmt.Errorf("bind thread %d to CPU %d: %w", tid, cpu, err)
	}
	return nil
}
