// SPDX-License-Identifier: Apache-2.0

package upgrade

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"

	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/xsk/xdp"
)

// Config identifies the node and this agent. It also sets how this agent takes over from an agent that is
// already running.
type Config struct {
	NodeName, RunDir, BPFFS string
	Instance                string // a random ID by which new agents tell this process from other agents
	Takeover                Mode
	Engine                  fastpath.Config
	Log                     *slog.Logger
	// KeepWorkers lets a takeover keep the old agent's number of workers, in place of the number in Engine.
	KeepWorkers bool
}

// Mode selects in which cases a new agent takes over from a running agent.
type Mode string

// The values of Mode.
const (
	// Auto takes over from a running agent only if that agent is of another build.
	Auto   Mode = "auto"
	Always Mode = "always"
	// Never forbids a takeover: a new agent fails to start if another agent is running.
	Never Mode = "never"
)

// PinDir returns the directory of this node's pins. Each node name has its own, so several agents can share a
// machine and a bpffs.
func (c Config) PinDir() string {
	return filepath.Join(xdp.LocalPath(c.BPFFS), xdp.DirName(c.NodeName))
}

// SocketPath returns the path of the socket at which a new agent contacts the running one.
func (c Config) SocketPath() string { return filepath.Join(c.RunDir, "takeover.sock") }

// ErrRuns reports that an agent of this node is running.
var ErrRuns = errors.New("an agent of this node is running: stop it first")

// Owner holds the locks that make this process the only agent of the node's pins and network namespace. The
// zero value holds nothing.
type Owner struct {
	config Config
	pins   *os.File // the pin directory, which this process keeps open and locked to exclude other agents
	// netnsLock is an abstract unix socket that this process keeps open, so that no other agent can start in the
	// same network namespace.
	netnsLock *net.UnixListener

	old       *takeover     // the takeover from the old agent; nil if this agent starts without a takeover
	successor *net.UnixConn // the connection from a new agent that waits for this agent to exit, or nil
	takenOver bool          // true once a new agent has taken over this agent's AF_XDP sockets
	oldEnded  bool          // the old agent has closed its connection after the takeover
}

// Acquire makes this process the owner of the node's ports. If an old agent is running, Acquire only prepares
// to replace it, and the old agent keeps running until TakeOver or StartCold is called. The error wraps
// [ErrRuns] if the running agent must not be replaced.
func Acquire(c Config) (a *Owner, err error) {
	a = &Owner{config: c}
	a.old, a.pins, err = takeOverOrLock(&a.config)
	if err != nil {
		return nil, err
	}
	if t := a.old; t != nil {
		a.pins = t.pins
		a.netnsLock = t.netnsLock
		t.netnsLock = nil
	}
	if a.netnsLock == nil && (a.old == nil || a.old.refused == nil) {
		if err := a.lockNetns(); err != nil {
			return nil, errors.Join(err, a.Close())
		}
	}
	if a.old == nil {
		moved, err := xdp.MoveHere(c.PinDir())
		if err != nil {
			c.Log.Warn("pins of another node name were not taken over", "error", err)
		}
		if len(moved) > 0 {
			c.Log.Info("took over the pins of this node's former name", "from", moved)
		}
	}
	return a, nil
}

func (a *Owner) lockNetns() (err error) {
	a.netnsLock, err = lockNetns()
	if errors.Is(err, control.ErrNotAnAgent) {
		a.config.Log.Warn("a second agent with other directories would not be noticed", "error", err)
		return nil
	}
	return err
}

// Exclude prevents agents from starting until Close. It fails with [ErrRuns] if one is running.
func Exclude(c Config) (a *Owner, err error) {
	a = &Owner{config: c}
	a.netnsLock, err = lockNetns()
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(c.PinDir()); err == nil {
		a.pins, err = lockPins(&c, exitTimeout)
		if err != nil {
			return nil, errors.Join(err, a.Close())
		}
	}
	return a, nil
}

// Announce starts answering picot doctor and other agents that ask which agent runs in this network
// namespace.
func (a *Owner) Announce() {
	if a.netnsLock != nil {
		go control.RunningAgent{Node: a.config.NodeName, BPFFS: a.config.BPFFS, RunDir: a.config.RunDir, PID: os.Getpid()}.Answer(a.netnsLock)
	}
}

// Cold reports whether this agent starts without a takeover: no old agent was running, or StartCold was
// called.
func (a *Owner) Cold() bool { return a.old == nil }

// Workers returns the number of workers that this agent has if its takeover succeeds.
func (a *Owner) Workers() int { return a.config.Engine.Workers }

// Alone reports whether no earlier agent can still write to the API server. That agent may have failed to release
// the node's Lease.
func (a *Owner) Alone() bool { return a.Cold() || a.oldEnded }

// Replaced reports whether a new agent is waiting for this agent to exit. If it returns true, the caller must
// stop using the workers.
func (a *Owner) Replaced() bool { return a.successor != nil }

// TakenOver reports whether a new agent has taken over the sockets.
func (a *Owner) TakenOver() bool { return a.takenOver }

// HashKey returns the secret key of the flow hash. During a takeover this is the old agent's key, so that
// flows keep their paths; otherwise it is a new random key.
func (a *Owner) HashKey() packet.HashKey {
	if a.old != nil && a.old.refused == nil {
		return a.old.offer.HashKey
	}
	var key [16]byte
	rand.Read(key[:])
	return packet.HashKey{binary.NativeEndian.Uint64(key[:8]), binary.NativeEndian.Uint64(key[8:])}
}

// KeepPinDir recreates and locks the pin directory if it was removed or its bpffs was unmounted. lost reports
// whether that was necessary. Call it periodically: the lock keeps the mount busy, so inotify does not report
// a lazy unmount.
func (a *Owner) KeepPinDir() (lost bool, err error) {
	if a.pins == nil {
		return false, nil
	}
	locked, err := a.pins.Stat()
	if err != nil {
		return true, err
	}
	if named, err := os.Stat(a.config.PinDir()); err == nil && os.SameFile(locked, named) {
		return false, nil
	}
	return true, a.moveLock()
}

// moveLock creates the pin directory again after it was removed or unmounted. It locks the new directory, and
// releases the lock on the old one.
func (a *Owner) moveLock() error {
	if err := xdp.EnsureBPFFS(a.config.BPFFS); err != nil {
		return err
	}
	if err := os.MkdirAll(a.config.PinDir(), 0o700); err != nil {
		return err
	}
	pins, err := lockPins(&a.config, 0)
	if err != nil {
		return err
	}
	old := a.pins
	a.pins = pins
	return old.Close()
}

// Close releases the locks, and then signals a waiting new agent that it may continue.
func (a *Owner) Close() (err error) {
	if a.old != nil {
		err = a.old.close()
	}
	if a.pins != nil {
		err = errors.Join(err, a.pins.Close())
	}
	if a.netnsLock != nil {
		err = errors.Join(err, a.netnsLock.Close())
	}
	if a.successor != nil {
		_ = a.successor.Close()
	}
	return err
}
