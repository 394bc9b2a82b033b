// SPDX-License-Identifier: Apache-2.0

package control

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// One agent lives in a network namespace, of any name and with any directories:
// two would take each other's routes, guard and programs away. An abstract unix
// socket is the lock: its name belongs to the network namespace (unix(7)), and the
// kernel frees it with its last descriptor. Any process of the namespace may ask
// there who lives.

// livingSocket is the name; "@" stands for the zero byte.
const livingSocket = "@picot.dev/agent"

// answerWithin bounds the question who lives.
const answerWithin = time.Second

// Living is the agent of a network namespace, and the settings that find it.
type Living struct {
	Node   string `json:"node"`
	BPFFS  string `json:"bpffs"`
	RunDir string `json:"runDir"`
	PID    int    `json:"pid"` // in its own PID namespace
}

func (l Living) String() string {
	if l.Node == "" {
		return fmt.Sprintf("process %d, which does not report its settings", l.PID)
	}
	return fmt.Sprintf("node %s, process %d, --bpffs %s, --run-dir %s", l.Node, l.PID, l.BPFFS, l.RunDir)
}

// ErrLives is wrapped by the error of [Claim] if an agent lives in this network
// namespace.
var ErrLives = errors.New("this network namespace already has an agent")

// ErrNotAnAgent reports that another program has the name. Any user can bind an abstract socket.
var ErrNotAnAgent = errors.New("the socket " + livingSocket + " belongs to a process that is not an agent: find it with ss -axp, and end it")

// Claim takes the calling thread's network namespace for one agent, until the
// listener and every duplicate of its descriptor are closed. A process that ends
// may take wait to do so. The caller has [Living.Answer] serve the listener.
func Claim(wait time.Duration) (*net.UnixListener, error) {
	until := time.Now().Add(wait)
	for asked := false; ; time.Sleep(20 * time.Millisecond) {
		l, err := net.ListenUnix("unix", &net.UnixAddr{Name: livingSocket, Net: "unix"})
		switch {
		case err == nil:
			return l, nil
		case !errors.Is(err, unix.EADDRINUSE):
			return nil, fmt.Errorf("claim the network namespace: %w", err)
		case time.Now().Before(until):
			continue
		}
		// An agent listens, and has room for thousands of connections.
		if who, err := FindLiving(); who != nil && !errors.Is(err, ErrNotAnAgent) && !errors.Is(err, unix.EAGAIN) {
			return nil, fmt.Errorf("%w: %s", ErrLives, who)
		}
		if asked { // twice: an agent may have started or ended just then
			return nil, ErrNotAnAgent
		}
		asked = true
	}
}

// Answer sends each process that connects to l the living agent, until l is closed.
func (l Living) Answer(at *net.UnixListener) {
	text, err := json.Marshal(l)
	if err != nil { // texts and a number
		return
	}
	for {
		conn, err := at.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // no descriptors left, for one: it may pass
			time.Sleep(answerWithin)
			continue
		}
		// A few hundred bytes always fit into the socket's buffer.
		_ = conn.SetDeadline(time.Now().Add(answerWithin))
		_, _ = conn.Write(text)
		_ = conn.Close()
	}
}

// FindLiving returns the agent that lives in the calling thread's network
// namespace, nil if none does. One that starts or ends, or hangs, may not say its
// name: then only its PID is set, and the error has the cause.
func FindLiving() (*Living, error) {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: livingSocket, Net: "unix"})
	if errors.Is(err, unix.ECONNREFUSED) {
		return nil, nil
	}
	if err != nil {
		return &Living{}, fmt.Errorf("query the agent of this network namespace: %w", err)
	}
	defer conn.Close()
	peer := peerOf(conn)
	who := Living{PID: int(peer.Pid)}
	if peer.Uid != 0 && int(peer.Uid) != os.Geteuid() {
		return &who, ErrNotAnAgent
	}
	err = conn.SetDeadline(time.Now().Add(answerWithin))
	if err == nil {
		err = json.NewDecoder(conn).Decode(&who)
	}
	if err != nil {
		return &Living{PID: who.PID}, fmt.Errorf("the agent of this network namespace does not report its settings: %w", err)
	}
	return &who, nil
}

// peerOf is the process that made the socket at the other end; zero: not known.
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

// BuildID identifies the build of a program by the SHA-256 of its file. It returns "" if the file
// cannot be read.
func BuildID(path string) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		return ""
	}
	return hex.EncodeToString(h.Sum(nil))
}
