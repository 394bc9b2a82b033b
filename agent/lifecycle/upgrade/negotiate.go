// SPDX-License-Identifier: Apache-2.0

package upgrade

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/control"
	"picot.dev/picot/xsk"
)

// This file decides how a new agent becomes the owner of the node's ports. There are three cases: no agent is
// running, the new agent takes over the sockets, or the old agent must be stopped. Only the lock on the pin
// directory shows reliably whether an agent is running; an agent may be running even if its socket does not
// answer.
//
// During an upgrade either agent can die or hang, and a third can start. No order of these events may leave a node
// without an agent, or with two. A new agent repeats a handshake that breaks off, and starts from the checkpoint if the
// old one dies.

const (
	// helloTimeout is how long a new agent waits for the old agent to answer its first message, the hello. It
	// is long because the old agent may be busy with another new agent.
	helloTimeout = prepareTimeout + freezeTimeout + 3*time.Second
	// maxHellos is how many times a new agent tries to contact the running agent if that agent closes the
	// connection without an answer.
	maxHellos = 5
	// exitTimeout is how long a new agent waits for an exiting agent to release its lock on the pin
	// directory. The kernel closes the exiting agent's descriptors one by one, and releases the lock last.
	exitTimeout = 3 * time.Second
)

// takeOverOrLock asks the running agent for its sockets. It returns a takeover that records the
// agent's answer, which may be a refusal. If no agent is running, it locks the pin directory instead, and
// returns the locked directory.
func takeOverOrLock(c *Config) (older *takeover, pins *os.File, err error) {
	if c.Takeover != Never {
		// Compute this build's ID only if it is needed, because that reads the whole executable.
		build := sync.OnceValue(buildID)
		for range maxHellos {
			older, err = requestTakeover(c, build)
			if !peerClosed(err) {
				break
			}
			// The old agent closed the connection because it has exited, or another agent has taken over.
			// Wait briefly, and contact whichever agent runs then.
			time.Sleep(PollInterval)
		}
	}
	switch {
	case older != nil:
		return older, nil, nil
	case errors.Is(err, errOtherNode):
		return nil, nil, fmt.Errorf("--run-dir %s: %w", c.RunDir, err)
	case errors.Is(err, errElsewhere):
		// The running agent uses another network namespace or bpffs. Do not stop it, because this agent could
		// not take over its devices.
		return nil, nil, err
	case errors.Is(err, errSameBuild):
		// The running agent has the same build as this process, so this process was probably started by
		// mistake. Do not ask the running agent to stop. Only try once to lock the pin directory.
		pins, err = lockPins(c, 0)
	case err != nil:
		older = &takeover{refused: err, closed: true}
		if no := new(refusal); errors.As(err, &no) {
			older.offer = no.offer
		}
		pins, err = lockPins(c, 0)
		if errors.Is(err, ErrRuns) {
			return older, nil, nil
		}
	default:
		pins, err = lockPins(c, exitTimeout)
	}
	return nil, pins, err
}

// stopOldAndLock locks the pin directory. If an agent holds the lock, it first asks that agent to stop.
func stopOldAndLock(c *Config, instance string) (*os.File, error) {
	pins, err := lockPins(c, 0)
	if !errors.Is(err, ErrRuns) {
		return pins, err
	}
	asked := requestStop(c, instance)
	pins, err = lockPins(c, exitTimeout)
	if err != nil {
		err = errors.Join(asked, err)
	}
	return pins, err
}

// requestTakeover asks the agent at the run directory's socket for a takeover. It returns nil and no error if
// no agent listens there, and an error if the agent refuses or does not answer in time.
func requestTakeover(c *Config, build func() string) (*takeover, error) {
	// Compute the build ID before connecting to the old agent. On a busy node, hashing the executable takes
	// longer than the old agent waits for the first message of a connection.
	id := ""
	if _, err := os.Stat(c.SocketPath()); err == nil && c.Takeover != Always {
		id = build()
	}
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: c.SocketPath(), Net: "unix"})
	if err != nil {
		return nil, nil // no agent listens on the takeover socket, so there is nothing to take over
	}
	t := &takeover{conn: conn}
	err = t.greet(c, id)
	if err == nil {
		return t, nil
	}
	return nil, errors.Join(err, conn.Close())
}

// errSameBuild means that the running agent is of the same build, so there is nothing to upgrade.
var errSameBuild = errors.New("the running agent is of the same build")

// errOtherNode means that the agent in this run directory has another node name.
var errOtherNode = errors.New("it is used by another agent")

// errElsewhere means that the running agent uses another network namespace or bpffs than the new one.
var errElsewhere = errors.New("cannot upgrade the running agent, which keeps forwarding")

// refusal is the error for an old agent that refuses the takeover.
type refusal struct{ offer offer }

func (r *refusal) Error() string { return "the old agent refused: " + r.offer.Refused }

// buildID returns an identifier of this executable. By default, an agent takes over only from an agent whose
// identifier differs.
func buildID() string { return control.BuildID("/proc/self/exe") }

func (t *takeover) greet(c *Config, build string) error {
	if err := t.conn.SetDeadline(time.Now().Add(helloTimeout)); err != nil {
		return err
	}
	h := hello{
		Format: takeoverFormat, Node: c.NodeName, Geometry: c.Engine.Geometry(), Build: build, Always: c.Takeover == Always, Home: environmentOf(c),
	}
	if c.KeepWorkers {
		h.AutoWorkers = c.Engine.Workers
	}
	err := sendMessage(t.conn, h)
	if err == nil {
		err = receiveMessage(t.conn, &t.offer)
	}
	if err != nil {
		return fmt.Errorf("hello: %w", err)
	}
	if t.offer.SameBuild {
		return errSameBuild
	}
	if t.offer.OtherNode {
		return fmt.Errorf("%w: %s: stop it, or give another --run-dir", errOtherNode, t.offer.Refused)
	}
	if t.offer.Elsewhere {
		return fmt.Errorf("%w: %s", errElsewhere, t.offer.Refused)
	}
	if t.offer.Refused != "" {
		return &refusal{t.offer}
	}
	if c.KeepWorkers && t.offer.Workers > 0 {
		c.Engine.Workers = t.offer.Workers
	}
	want := 2
	if t.offer.Claim {
		want++
	}
	fds, err := receiveFDs(t.conn, want)
	if err != nil {
		return fmt.Errorf("memory: %w", err)
	}
	if t.offer.Claim {
		t.netnsLock, err = netnsLockOf(fds[2])
		if err != nil {
			return errors.Join(err, closeFDs(fds[:2]))
		}
	}
	o, err := c.Engine.MemoryOptions()
	if err == nil {
		t.mem, err = xsk.MemoryFromFD(fds[0], o)
	}
	if err != nil {
		err = errors.Join(fmt.Errorf("memory: %w", err), closeFDs(fds[:2]))
		if t.netnsLock != nil {
			err = errors.Join(err, t.netnsLock.Close())
		}
		return err
	}
	t.pins = os.NewFile(uintptr(fds[1]), "pins")
	t.touched = make(chan struct{})
	go func(mem *xsk.Memory) {
		defer close(t.touched)
		// Map the pages of the old agent's frame memory now, to avoid page faults while forwarding.
		mem.TouchAllocated()
	}(t.mem)
	return t.conn.SetDeadline(time.Time{})
}

// requestStop asks the old agent to stop, and waits until it has stopped. If instance is not empty, the
// request applies only to the agent with that instance ID. This protects another agent that has taken over
// the node in the meantime.
func requestStop(c *Config, instance string) error {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: c.SocketPath(), Net: "unix"})
	if err != nil {
		return nil
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(15 * time.Second)); err != nil {
		return err
	}
	if err := sendMessage(conn, hello{Leave: true, Node: c.NodeName, Instance: instance, Home: environmentOf(c)}); err != nil {
		return fmt.Errorf("ask the old agent to stop: %w", err)
	}
	n, err := conn.Read(make([]byte, 1))
	switch {
	case n > 0:
		return errors.New("the old agent does not stop: unexpected answer")
	case !peerClosed(err):
		return fmt.Errorf("the old agent does not stop: %w", err)
	}
	return nil
}

// peerClosed reports whether err means that the other agent has closed the connection.
func peerClosed(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, unix.ECONNRESET) || errors.Is(err, unix.EPIPE)
}

// hungUp reports whether the peer has closed the connection.
func hungUp(c *net.UnixConn) bool {
	raw, err := c.SyscallConn()
	if err != nil {
		return true
	}
	gone := false
	err = raw.Control(func(fd uintptr) {
		n, _, err := unix.Recvfrom(int(fd), make([]byte, 1), unix.MSG_PEEK|unix.MSG_DONTWAIT)
		gone = (n == 0 && err == nil) || (err != nil && peerClosed(err))
	})
	return gone || err != nil
}
