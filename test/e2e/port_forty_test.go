// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// Forty ports of four kinds on one node, and a pod on another node, form a circle in which each sends to the next.
func TestEightWorkersAndFortyPorts(t *testing.T) {
	requireAFXDP(t)
	t.Parallel()
	c := newCluster(t, defaults, lab.Routed)
	n := c.node(lab.NodeOptions{Workers: 8, Queues: 8, Args: []string{"--max-ports", "128"}})
	for i := 10; i < 50; i += 5 {
		c.nativePod(n, i, 4)
		c.pod(n, i+1)
		c.nativePod(n, i+2, 1)
		c.nativePod(n, i+3, 1)
		virtualize(c, c.pod(n, i+4), tunAll)
	}
	c.pod(c.node(lab.NodeOptions{Workers: 2}), 50)
	c.start(1)
	c.must(n.WaitReady(c.ctx, 40))
	var circle [][2]*lab.Pod
	for i, p := range c.Pods() {
		circle = append(circle, [2]*lab.Pod{p, c.Pods()[(i+1)%len(c.Pods())]})
	}
	c.pinNeighbors(circle)
	c.wantOrderThroughUpgrade(n, circle)
	c.wantTCPWithoutHandoff(n, circle)
	c.wantTCPPastHeldWorker(n, circle[:39])
}

// pinNeighbors keeps the pods from checking each other by unicast ARP and ND, which would count as handoffs of TCP.
// Such a frame for a held worker could also block its sender's socket (fastpath/forward_handoff.go).
func (c *cluster) pinNeighbors(pairs [][2]*lab.Pod) {
	for _, p := range pairs {
		for end, pod := range p {
			peer := p[1-end]
			for _, f := range families {
				c.on(pod, "ip neigh replace "+f.of(peer).String()+" lladdr "+peer.MAC+" dev "+lab.PodDevice)
			}
		}
	}
}

func (c *cluster) wantOrderThroughUpgrade(n *lab.Node, pairs [][2]*lab.Pod) {
	var all []udpFlows
	for i, p := range pairs {
		all = append(all, c.udpFlows(p[0], p[1], families[i%2].of(p[1]), 4))
	}
	ctx, stop := context.WithCancel(c.ctx)
	var sending sync.WaitGroup
	defer sending.Wait()
	defer stop()
	for some := range slices.Chunk(all, 10) {
		sending.Go(func() {
			for last := false; !last; {
				last = ctx.Err() != nil
				for _, flows := range some {
					if err := flows.burst(slices.Repeat([]int{100, 1200}, 8)...); err != nil {
						c.t.Error(err)
						return
					}
				}
			}
		})
	}
	c.must(n.TakeOver(c.ctx))
}

func (c *cluster) wantTCPWithoutHandoff(n *lab.Node, pairs [][2]*lab.Pod) {
	before := handoffs(c.status(n))
	for i, p := range pairs {
		c.must(lab.Upload(p[0], p[1], families[i%2].of(p[1]), 200_000))
	}
	if frames := handoffs(c.status(n)) - before; frames > 0 {
		c.t.Errorf("%d frames of TCP passed a second worker", frames)
	}
}

// wantTCPPastHeldWorker holds each worker in turn. Data must arrive from every pod that this worker does not read,
// also at the worker's own ports. The data fits TCP's first window, so it needs no acknowledgement.
func (c *cluster) wantTCPPastHeldWorker(n *lab.Node, pairs [][2]*lab.Pod) {
	var readers []map[int]uint64
	for _, p := range pairs {
		readers = append(readers, c.readBy(p[0]))
	}
	for worker := range 8 {
		var connections [][2]net.Conn
		for i, p := range pairs {
			if _, reads := readers[i][worker]; reads {
				continue
			}
			client, server, err := lab.Connect(c.ctx, p[0], p[1], p[1].IP4())
			c.must(err)
			c.t.Cleanup(func() { client.Close() })
			c.t.Cleanup(func() { server.Close() })
			connections = append(connections, [2]net.Conn{client, server})
		}
		if len(connections) < len(pairs)/2 {
			c.t.Errorf("worker %d reads all but %d ports", worker, len(connections))
		}
		c.holdWorker(n, worker, func() {
			data := make([]byte, 1000)
			for _, ends := range connections {
				_, err := ends[0].Write(data)
				c.must(err)
				c.must(ends[1].SetReadDeadline(time.Now().Add(patience)))
				_, err = io.ReadFull(ends[1], data)
				c.must(err)
			}
		})
	}
}

// holdWorker stops a worker's thread while f runs. It stops the thread in its sleep, because elsewhere Go's garbage
// collector would wait for it, and hold the other workers too.
func (c *cluster) holdWorker(n *lab.Node, worker int, f func()) {
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", n.PID()))
	c.must(err)
	i := slices.IndexFunc(threads, func(dir string) bool {
		name, _ := os.ReadFile(dir + "/comm")
		return string(name) == fmt.Sprintf("picot-work-%d\n", worker)
	})
	if i < 0 {
		c.t.Fatalf("worker %d has no thread", worker)
	}
	id := atoi(c.t, filepath.Base(threads[i]))
	runtime.LockOSThread() // only the thread that has attached may use ptrace
	defer runtime.UnlockOSThread()
	testkit.Until(c.t, "the worker is stopped in its sleep", func() bool {
		c.must(unix.PtraceSeize(id))
		c.must(unix.PtraceInterrupt(id))
		var state unix.WaitStatus
		_, err := unix.Wait4(id, &state, unix.WALL, nil)
		c.must(err)
		defer func() { c.must(unix.PtraceDetach(id)) }()
		call, err := os.ReadFile(threads[i] + "/syscall")
		c.must(err)
		// The fourth argument of epoll_pwait is the timeout, which is 0 if the worker only polls.
		fields := strings.Fields(string(call))
		asleep := len(fields) > 4 && fields[0] == strconv.Itoa(unix.SYS_EPOLL_PWAIT) && fields[4] != "0x0"
		if asleep {
			f()
		}
		return asleep
	})
}
