// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// request runs redis-benchmark with the additional arguments args in the first pod, and redis-server in the second.
// The result's value is the number of requests per second. redis-benchmark cannot run for a given time, so each
// request increments a counter, which is read from the server before and after d.
func (p *podPair) request(ctx context.Context, d time.Duration, args ...string) (result, error) {
	// Otherwise closed connections would use up the client's ports.
	if err := p.pods[0].Sysctl("net.ipv4.tcp_tw_reuse=1"); err != nil {
		return result{}, err
	}
	dir := p.nodeOf(1).dir
	socket := filepath.Join(dir, "redis.sock")
	server := p.command(ctx, 1, "redis-server", "--save", "", "--protected-mode", "no", "--dir", dir, "--unixsocket", socket)
	err := server.Start()
	if err != nil {
		return result{}, fmt.Errorf("start redis-server: %w", err)
	}
	defer kill(server)
	var conn net.Conn
	if waitFor(patience, func() bool {
		conn, err = net.Dial("unix", socket)
		return err == nil || ctx.Err() != nil
	}) != nil || err != nil {
		return result{}, fmt.Errorf("wait for redis-server: %w", err)
	}
	defer conn.Close()
	var (
		answers = bufio.NewReader(conn)
		count   float64
	)
	// countAbove waits until the counter is above a value, and returns the time at which it read the counter.
	countAbove := func(value float64) time.Time {
		timeout := waitFor(patience, func() bool {
			_, err = fmt.Fprint(conn, "INCRBY requests 0\r\n")
			if err == nil {
				_, err = fmt.Fscanf(answers, ":%g\r\n", &count)
			}
			return err != nil || count > value
		})
		err = errors.Join(err, timeout)
		return time.Now()
	}
	var stderr strings.Builder
	client := p.command(ctx, 0, "redis-benchmark", append(args, "-h", portAddr(1).Addr().String(), "-n", "2000000000", "INCR", "requests")...)
	client.Stderr = &stderr
	if err := client.Start(); err != nil {
		return result{}, fmt.Errorf("start redis-benchmark: %w", err)
	}
	const warmUpRequests = 100
	began := countAbove(warmUpRequests)
	before, ended := count, began
	if err == nil {
		err = sleep(ctx, d)
	}
	if err == nil {
		ended = countAbove(before)
	}
	kill(client)
	if err != nil || client.ProcessState.Exited() {
		return result{}, fmt.Errorf("run redis-benchmark: %s: %w", strings.TrimSpace(stderr.String()), errors.Join(err, errNothingArrived))
	}
	return result{value: (count - before) / ended.Sub(began).Seconds()}, nil
}

// kill ends a process and waits for it. The process may have exited already.
func kill(cmd *exec.Cmd) { _, _ = cmd.Process.Kill(), cmd.Wait() }
