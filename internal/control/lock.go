// SPDX-License-Identifier: Apache-2.0

package control

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// A network namespace may have only one agent, regardless of node name and directories, because two agents
// would remove each other's routes and XDP programs. The lock is an abstract unix socket: its name belongs to
// the network namespace (unix(7)), and the kernel releases it when the last descriptor is closed. Any process
// in the namespace can connect to the socket to find the agent.

// lockSocket is the name of the abstract socket that locks a network namespace. The "@" stands for the
// leading zero byte.
const lockSocket = "@picot.dev/agent"

// lockTimeout limits the wait for the agent's reply on the lock socket.
const lockTimeout = time.Second

// RunningAgent describes the agent of a network namespace, with the settings that tools need to find its
// files.
type RunningAgent struct {
	Node   string `json:"node"`
	BPFFS  string `json:"bpffs"`
	RunDir string `json:"runDir"`
	PID    int    `json:"pid"` // the agent's process ID in its own PID namespace
}

func (l RunningAgent) String() string {
	if l.Node == "" {
		return fmt.Sprintf("process %d, which does not report its settings", l.PID)
	}
	return fmt.Sprintf("node %s, process %d, --bpffs %s, --run-dir %s", l.Node, l.PID, l.BPFFS, l.RunDir)
}

// ErrAgentRunning means that [LockNetns] failed because this network namespace already has an agent.
var ErrAgentRunning = errors.New("this network namespace already has an agent")

// ErrNotAnAgent means that a process other than an agent holds the lock socket. Any user can bind an abstract
// socket.
var ErrNotAnAgent = errors.New("the socket " + lockSocket + " belongs to a process that is not an agent: find it with ss -axp, and end it")

// LockNetns makes sure that only one agent runs in the calling thread's network namespace. The returned listener
// is the lock. It is held until the listener and all duplicates of its descriptor are closed. If another
// agent holds the lock, LockNetns waits for at most the given duration. The caller must serve the listener with
// [RunningAgent.Answer].
func LockNetns(wait time.Duration) (*net.UnixListener, error) { return lockNetns(wait, lockTimeout) }

func lockNetns(wait, replyWithin time.Duration) (*net.UnixListener, error) {
	until := time.Now().Add(wait)
	for asked := false; ; time.Sleep(20 * time.Millisecond) {
		l, err := net.ListenUnix("unix", &net.UnixAddr{Name: lockSocket, Net: "unix"})
		switch {
		case err == nil:
			return l, nil
		case !errors.Is(err, unix.EADDRINUSE):
			return nil, fmt.Errorf("lock the network namespace: %w", err)
		case time.Now().Before(until):
			continue
		}
		// Find out whether an agent or another program has bound the lock socket. An agent listens with a
		// backlog of thousands, so a refused connection or a full backlog indicates another program.
		if who, err := findRunningAgent(replyWithin); who != nil && !errors.Is(err, ErrNotAnAgent) && !errors.Is(err, unix.EAGAIN) {
			return nil, fmt.Errorf("%w: %s", ErrAgentRunning, who)
		}
		// Report that another program holds the lock socket only after the second attempt to reach an agent.
		// The first attempt can also fail because an agent has just started or exited.
		if asked {
			return nil, ErrNotAnAgent
		}
		asked = true
	}
}

// Answer sends the agent's description as JSON to every process that connects to the listener, until the
// listener is closed.
func (l RunningAgent) Answer(at *net.UnixListener) {
	text, err := json.Marshal(l)
	if err != nil {
		return
	}
	for {
		conn, err := at.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		// Try again after a pause, because an error of accept(2) may be temporary, such as running out of
		// file descriptors.
		if err != nil {
			time.Sleep(lockTimeout)
			continue
		}
		// A slow client cannot block this loop, because the reply has only a few hundred bytes, which always
		// fit into the socket's buffer.
		_, _ = conn.Write(text)
		_ = conn.Close()
	}
}

// FindRunningAgent returns the agent of the calling thread's network namespace, or nil if there is none. An
// agent that is starting, exiting or hung may not reply. The result then has only the PID, and the error
// gives the cause.
func FindRunningAgent() (*RunningAgent, error) { return findRunningAgent(lockTimeout) }

func findRunningAgent(replyWithin time.Duration) (*RunningAgent, error) {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: lockSocket, Net: "unix"})
	if errors.Is(err, unix.ECONNREFUSED) {
		return nil, nil
	}
	if err != nil {
		return &RunningAgent{}, fmt.Errorf("query the agent of this network namespace: %w", err)
	}
	defer conn.Close()
	peer := peerOf(conn)
	who := RunningAgent{PID: int(peer.Pid)}
	if peer.Uid != 0 && int(peer.Uid) != os.Geteuid() {
		return &who, ErrNotAnAgent
	}
	err = conn.SetDeadline(time.Now().Add(replyWithin))
	if err == nil {
		err = json.NewDecoder(conn).Decode(&who)
	}
	if err != nil {
		return &RunningAgent{PID: who.PID}, fmt.Errorf("the agent of this network namespace does not report its settings: %w", err)
	}
	return &who, nil
}

// peerOf returns the credentials of the process at the other end of conn, or zero if they cannot be read.
func peerOf(conn *net.UnixConn) (peer unix.Ucred) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return peer
	}
	_ = raw.Control(func(fd uintptr) {
		if u, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
			peer = *u
		}
	})
	return peer
}

// BuildID identifies the build of a program by the size and CRC of its file. It returns "" if the file
// cannot be read. A restarting agent waits for the result while its ports are closed, and SHA-256 takes a
// quarter of a second on a CPU without instructions for it.
func BuildID(path string) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	h := crc32.NewIEEE()
	size, err := io.Copy(h, f)
	if err != nil {
		return ""
	}
	return fmt.Sprintf("%d-%08x", size, h.Sum32())
}
