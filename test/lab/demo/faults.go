// SPDX-License-Identifier: Apache-2.0

package demo

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cilium/ebpf/link"
	"github.com/vishvananda/netlink"

	"picot.dev/picot/test/lab"
	"picot.dev/picot/xsk/xdp"
)

// kill ends the first node's agent by SIGKILL, and checks that a pod's frames then reach neither a pod nor the node.
func (c *Cluster) kill(ctx context.Context) (string, error) {
	from := c.Red[0]
	node := from.Node
	if err := node.Kill(); err != nil {
		return "", err
	}
	pods, err := watchPods(from, c.Red, c.Blue)
	if err != nil {
		return "", err
	}
	defer pods.close()
	stack, err := watchStack(from)
	if err != nil {
		return "", err
	}
	defer stack.close()
	marker := newMarker()
	var frames [][]byte
	for _, k := range kinds() {
		frames = append(frames, k.frame(from, marker))
	}
	if err := send(from.Do, lab.PodDevice, frames); err != nil {
		return "", err
	}
	// This ping must get no replies, so ignore the error that reports missing replies.
	if got, _ := echoes(ctx, from, c.Red[1].IP4(), pingCount, 200*time.Millisecond, marker); got > 0 {
		return "", fmt.Errorf("%d pings were answered without an agent", got)
	}
	for _, w := range slices.Concat(pods, stack) {
		if err := w.drain(); err != nil {
			return "", err
		}
		if n := w.with(marker); n > 0 {
			return "", fmt.Errorf("the port of %s is open without an agent: %s saw %d frames", from.Name, w.name, n)
		}
	}
	return fmt.Sprintf("SIGKILL for the agent of %s: a pod's frames reach neither a pod nor the node", node.Name), nil
}

// portAttrs returns the kernel's description of the node's end of a pod's veth.
func portAttrs(pod *lab.Pod) (attrs *netlink.LinkAttrs, err error) {
	err = pod.Node.Do(func() error {
		l, err := netlink.LinkByName(pod.Device)
		if err == nil {
			attrs = l.Attrs()
		}
		return err
	})
	return attrs, err
}

func hasProgram(port *netlink.LinkAttrs) bool { return port.Xdp != nil && port.Xdp.Attached }

// restart starts the killed agent again.
func (c *Cluster) restart(ctx context.Context) (string, error) {
	if err := c.Nodes[0].Launch(ctx); err != nil {
		return "", err
	}
	return "a new agent has opened the ports, and pings pass again", c.waitForwarding(ctx)
}

// waitForwarding waits until the agents are ready, and the first pod of each network reaches all others.
func (c *Cluster) waitForwarding(ctx context.Context) error {
	if _, err := c.ready(ctx); err != nil {
		return err
	}
	for _, pods := range [][]*lab.Pod{c.Red, c.Blue} {
		for _, to := range pods[1:] {
			if err := waitReply(ctx, pods[0], to); err != nil {
				return err
			}
		}
	}
	return nil
}

// repair takes a port out of its bridge, and detaches its XDP program as "bpftool link detach" does. It waits until the
// agent has undone both.
func (c *Cluster) repair(ctx context.Context) (string, error) {
	pod := c.Red[0]
	before, err := portAttrs(pod)
	if err != nil {
		return "", err
	}
	if _, err := pod.Node.Run(ctx, "ip", "link", "set", pod.Device, "nomaster"); err != nil {
		return "", err
	}
	lost := "its bridge"
	if hasProgram(before) {
		lost += " and its XDP program"
		if err := c.detachProgram(pod); err != nil {
			return "", err
		}
	}
	err = eventually(ctx, func() error {
		now, err := portAttrs(pod)
		if err == nil && (now.MasterIndex == 0 || hasProgram(now) != hasProgram(before)) {
			return fmt.Errorf("%s is not repaired yet", pod.Device)
		}
		return err
	})
	if err != nil {
		return "", err
	}
	return "a port lost " + lost + ": the agent repaired it, and pings pass", c.waitForwarding(ctx)
}

func (c *Cluster) detachProgram(pod *lab.Pod) error {
	dir := filepath.Join(c.Lab.BPFFS(), xdp.DirName(pod.Node.Name))
	pinned, err := link.LoadPinnedLink(filepath.Join(dir, pod.Device, "link"), nil)
	if err != nil {
		return fmt.Errorf("open the XDP link of %s: %w", pod.Device, err)
	}
	if err := errors.Join(pinned.Detach(), pinned.Close()); err != nil {
		return fmt.Errorf("detach the XDP program of %s: %w", pod.Device, err)
	}
	return nil
}

// upgrade replaces the first node's agent while a pod pings the other node, and checks that no ping is lost.
func (c *Cluster) upgrade(ctx context.Context) (string, error) {
	node := c.Nodes[0]
	pinging, abort := context.WithCancel(ctx)
	finish := keepPinging(pinging, c.Red[0], c.Red[2])
	err := node.TakeOver(ctx)
	_, cause, cold := strings.Cut(node.Log(), `"no takeover: cold start"`)
	if err != nil || cold {
		abort() // do not wait for the lost replies
	}
	answered, loss := finish()
	abort()
	switch {
	case err != nil:
		return "", err
	case cold:
		cause, _, _ = strings.Cut(cause, "\n")
		return "", fmt.Errorf("the new agent did not take over the sockets:%s", cause)
	case loss != nil:
		return "", loss
	}
	return fmt.Sprintf("a new agent took over the sockets during %d pings, and none was lost", answered), c.waitForwarding(ctx)
}

// keepPinging pings a pod until the caller calls finish, which returns an error if a ping was lost. Each request
// waits for the previous reply, so that no queue overflows on a slow machine.
func keepPinging(ctx context.Context, from, to *lab.Pod) (finish func() (answered int, err error)) {
	var stop atomic.Bool
	answered := 0
	ended := make(chan error, 1)
	go func() {
		for {
			n, err := echoes(ctx, from, to.IP4(), 1, patience, nil)
			answered += n
			if err != nil || stop.Load() {
				ended <- err
				return
			}
		}
	}()
	return func() (int, error) {
		stop.Store(true)
		err := <-ended
		return answered, err
	}
}
