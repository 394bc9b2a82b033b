// SPDX-License-Identifier: Apache-2.0

package upgrade

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/node"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/xsk"
)

// takeover is the new agent's connection to the old one, and the resources that it has received.
type takeover struct {
	conn  *net.UnixConn
	offer offer
	mem   *xsk.Memory
	// touched is closed once all pages of the old agent's frame memory are mapped in this
	// process. The pages are mapped in the background while the old agent still forwards.
	touched chan struct{}
	pins    *os.File
	// netnsLock is the abstract unix socket that the old agent used as a lock, to keep other agents
	// out of the network namespace. It is nil if the old agent did not pass the socket on, or after the
	// socket has been given to this agent's Owner.
	netnsLock *net.UnixListener
	closed    bool
	// refused is the reason why the old agent has refused the takeover. If it is set, offer is the only
	// other valid field.
	refused error
}

// memory returns the old agent's frame memory, which the caller then owns. It first waits until
// all pages of that memory are mapped in this process.
func (t *takeover) memory() *xsk.Memory {
	<-t.touched
	mem := t.mem
	t.mem = nil
	return mem
}

// close closes the connection to the old agent and the resources received from it. It keeps the
// lock on the directory of BPF pins. Further calls do nothing.
func (t *takeover) close() error {
	if t.closed {
		return nil
	}
	t.closed = true
	err := t.conn.Close()
	if t.netnsLock != nil {
		err = errors.Join(err, t.netnsLock.Close())
	}
	if t.mem != nil {
		err = errors.Join(err, t.memory().Close())
	}
	return err
}

// ErrOldEnded means that the old agent has exited or closed the connection during the takeover.
var ErrOldEnded = errors.New("the old agent ended, or cancelled the takeover")

// ErrInterrupted means that a takeover has failed, that the old agent keeps forwarding, and that the next start of
// the new agent may succeed.
var ErrInterrupted = errors.New("the takeover was interrupted")

// ErrOldLeaves marks a reason against a takeover if the old agent is about to end anyway. The new agent then starts cold.
var ErrOldLeaves = errors.New("the old agent's pod is being stopped")

// errIncompatible means that this agent can never use the old agent's sockets.
var errIncompatible = errors.New("cannot take over from the old agent")

// errNoHandover is the errIncompatible of a kernel before Linux 6.4. A takeover of other sockets works there.
var errNoHandover = fmt.Errorf("%w: it has AF_XDP sockets, which this kernel cannot hand over", errIncompatible)

// PollInterval is how often a new agent checks whether the old one is still there.
const PollInterval = 100 * time.Millisecond

// OldEnded reports whether the old agent has exited. Call it before TakeOver.
func (a *Owner) OldEnded() bool {
	if a.old.refused == nil {
		return hungUp(a.old.conn)
	}
	pins, err := lockPins(&a.config, 0)
	if err == nil {
		// Release the lock on the pin directory, which was taken only to test whether the old agent has
		// exited. StartCold takes the lock again.
		_ = pins.Close()
	}
	return !errors.Is(err, ErrRuns)
}

// OldFunction returns the value of the SRv6 function field in the old agent's SIDs, or 0 if the old agent did
// not report it.
func (a *Owner) OldFunction() uint16 { return a.old.offer.Function }

// OldHugePages reports whether the old agent's frames are on huge pages. offered is false if it has refused the takeover.
func (a *Owner) OldHugePages() (huge, offered bool) {
	if a.old.refused != nil {
		return false, false
	}
	return a.old.mem.HugePages(), true
}

// successor holds the new agent's state while it takes over from the old agent.
type successor struct {
	*Owner
	node     *node.Node
	engine   *fastpath.Engine
	pause    time.Duration
	prepared func(*fastpath.Engine)
}

// TakeOver takes over the old agent's ports and sockets. The managers in n must already
// know the desired state and the devices. TakeOver returns the running engine, and for how long forwarding
// was paused. Pass an error to StartCold.
//
// TakeOver calls "prepared" with the new engine before its workers read their first frame.
func (a *Owner) TakeOver(n *node.Node, prepared func(*fastpath.Engine)) (*fastpath.Engine, time.Duration, error) {
	if a.old.refused != nil {
		return nil, 0, a.old.refused
	}
	if old := a.old.offer.Transport; old != n.Transport() {
		return nil, 0, fmt.Errorf("%w: its sockets are for the transport %q, not for %s", errIncompatible, old, n.Transport())
	}
	s := &successor{Owner: a, node: n, prepared: prepared}
	r, err := s.takeSockets(a.old)
	if errors.Is(err, unix.EBUSY) && !xsk.CanHandOver() {
		return nil, 0, errNoHandover
	}
	portsChanged := false
	for tries := 1; errors.Is(err, unix.EBUSY) && tries < maxPrepareTries; tries++ {
		before := a.old.offer.Ports
		err = a.restartTakeover(err)
		if err == nil {
			// The first offer is as old as this process, so a change since then explains nothing.
			portsChanged = portsChanged || (tries > 1 && !samePorts(before, a.old.offer.Ports))
			r, err = s.takeSockets(a.old)
		}
	}
	if errors.Is(err, unix.EBUSY) && !portsChanged {
		return nil, 0, fmt.Errorf("%w: %w: run picot doctor to check whether this kernel lets a new agent map the rings of the old one", errIncompatible, err)
	}
	if err != nil {
		return nil, 0, err
	}
	n.TookOver(manager.Inventory{Ports: r.Ports, Uplinks: r.Uplinks})
	// Wait until the old agent closes the connection. By then it has released its control socket and stopped
	// writing to the API.
	_ = a.old.conn.SetDeadline(time.Now().Add(15 * time.Second))
	if _, err := a.old.conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		a.config.Log.Warn("the old agent is still running", "error", err)
	} else {
		a.oldEnded = true
	}
	// The connection to the old agent is the only resource of the takeover that is still open. Close it.
	_ = a.old.close()
	return s.engine, s.pause, nil
}

// StartCold abandons a takeover that has failed with the error "cause", and makes this process the owner of the
// node's ports. It stops the old agent only if that agent is leaving, or if no further attempt could take over from
// it. Otherwise it returns ErrInterrupted, unless the old agent has ended.
func (a *Owner) StartCold(n *node.Node, cause error) (err error) {
	if err := errors.Join(a.dropOffer(), n.Disinherit()); err != nil {
		a.config.Log.Warn("discard the prepared takeover", "error", err)
	}
	old := a.old
	a.old = nil
	if errors.Is(cause, ErrOldLeaves) || needsColdStart(cause) {
		a.pins, err = stopOldAndLock(&a.config, old.offer.Instance)
	} else {
		a.pins, err = lockPins(&a.config, exitTimeout)
		if errors.Is(err, ErrRuns) {
			return fmt.Errorf("%w: %w: start this agent again; if that keeps failing, stop the running agent, which interrupts traffic", ErrInterrupted, cause)
		}
	}
	if err != nil || old.refused == nil {
		return err
	}
	return a.lockNetns()
}

// needsColdStart reports whether every takeover from the same old agent would fail with err. A timeout, a closed
// connection and a failed system call may all pass.
func needsColdStart(err error) bool {
	if errors.Is(err, errIncompatible) || errors.Is(err, xsk.ErrMemoryGeometry) || errors.As(err, new(*refusal)) {
		return true
	}
	return errors.Is(err, fastpath.ErrTakeover) && !errors.As(err, new(unix.Errno))
}

func (a *Owner) dropOffer() error {
	err := a.old.close()
	if a.pins != nil {
		err = errors.Join(err, a.pins.Close())
		a.pins = nil
	}
	return err
}

// maxPrepareTries is the maximum number of attempts at a takeover. An attempt fails with EBUSY if a device is
// deleted before the new agent has mapped the rings of that device's AF_XDP socket (net/xdp/xsk.c). The old
// agent must close that socket before the next attempt.
const maxPrepareTries = 5

// restartTakeover abandons a failed takeover attempt, and asks the old agent to begin a new one.
func (a *Owner) restartTakeover(cause error) error {
	a.config.Log.Warn("takeover restarted: a device may have been deleted meanwhile", "error", cause)
	if err := a.dropOffer(); err != nil {
		return errors.Join(cause, err)
	}
	time.Sleep(PollInterval)
	t, err := requestTakeover(&a.config, buildID)
	if err != nil || t == nil {
		return errors.Join(ErrOldEnded, err)
	}
	// Close the second copy of the socket that keeps other agents out of the network namespace. The old agent
	// sends that socket with every takeover attempt, and this process still has the copy from the first
	// attempt.
	if t.netnsLock != nil {
		_ = t.netnsLock.Close()
		t.netnsLock = nil
	}
	a.old, a.pins = t, t.pins
	return nil
}

// takeSockets takes over the old agent's sockets. If it succeeds, this agent's workers are running and the
// old agent is about to exit.
func (a *successor) takeSockets(t *takeover) (*ready, error) {
	inv := manager.Inventory{Ports: t.offer.Ports, Uplinks: t.offer.Uplinks, PathMTUs: t.offer.PathMTUs}
	a.node.Inherit(inv)
	// Wait until the old agent's frame memory is mapped in this process. Waiting later would prolong the
	// pause of the old agent's event loop.
	<-t.touched
	if err := t.conn.SetDeadline(time.Now().Add(prepareTimeout)); err != nil {
		return nil, err
	}
	r, page, err := a.prepare(t)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err := page.close(); err != nil {
			a.config.Log.Warn("close the takeover's shared memory", "error", err)
		}
	}()
	if !samePorts(t.offer.Ports, r.Ports) {
		inv.Ports = r.Ports
		inv.Uplinks = r.Uplinks
		a.node.Inherit(inv)
	}
	a.node.ResolveNodes()
	a.node.InheritSessions(r.Sessions)
	a.engine.Publish(a.node.Compile())
	a.prepared(a.engine)
	runtime.GC() // collect garbage now, so that no collection runs while forwarding is paused
	pause, err := a.switchOver(t, r, page)
	if err != nil {
		return nil, errors.Join(err, a.engine.Abandon())
	}
	a.pause = pause
	a.config.Log.Info("took over", "sockets", len(r.Handover.Sockets), "pause", pause.String())
	return r, nil
}

// prepare builds the data path on the old agent's sockets, while that agent still forwards.
func (a *successor) prepare(t *takeover) (*ready, *statePage, error) {
	if err := sendMessage(t.conn, "prepare"); err != nil {
		return nil, nil, err
	}
	r := &ready{}
	if err := receiveMessage(t.conn, r); err != nil {
		return nil, nil, fmt.Errorf("read the old agent's state: %w", err)
	}
	sockets := r.Handover.Descriptors()
	fds, err := receiveFDs(t.conn, sockets+pageFDs)
	if err != nil {
		return nil, nil, fmt.Errorf("sockets: %w", err)
	}
	page, err := openStatePage(&r.Handover, [pageFDs]int(fds[sockets:]))
	// fastpath.Prepare takes ownership of the frame memory and the sockets, even if it fails.
	engine, perr := fastpath.Prepare(a.config.Engine, &r.Handover, t.memory(), fds[:sockets])
	if perr == nil && err != nil {
		perr = engine.Abandon()
	} else if perr != nil && err == nil {
		err = page.close()
	}
	if err := errors.Join(err, perr); err != nil {
		return nil, nil, err
	}
	a.engine = engine
	a.node.SetDataPath(manager.DataPathOf(engine))
	return r, page, nil
}

// switchOver stops the old agent's workers and starts the new ones. It returns how long forwarding paused.
func (a *successor) switchOver(t *takeover, r *ready, page *statePage) (time.Duration, error) {
	// The two short messages always fit into the socket's buffer, so only page.await needs a timeout.
	if err := t.conn.SetDeadline(time.Time{}); err != nil {
		return 0, err
	}
	pause, err := a.engine.Adopt(&r.Handover, page.data,
		func() error {
			if err := sendMessage(t.conn, "go"); err != nil {
				return err
			}
			return page.await(t.conn, freezeTimeout)
		},
		func() error {
			if !page.take() {
				return errors.New("too late: the old agent keeps forwarding")
			}
			return nil
		})
	if err != nil {
		return 0, err
	}
	if err := sendMessage(t.conn, "done"); err != nil {
		a.config.Log.Warn("the old agent ended before it was notified", "error", err)
	}
	return pause, nil
}

// samePorts reports whether two lists have the same ports, in any order.
func samePorts(a, b []manager.OpenPort) bool {
	had := map[manager.OpenPort]bool{}
	for _, p := range a {
		had[p] = true
	}
	return len(a) == len(b) && !slices.ContainsFunc(b, func(p manager.OpenPort) bool { return !had[p] })
}
