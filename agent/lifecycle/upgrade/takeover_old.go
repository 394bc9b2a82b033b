// SPDX-License-Identifier: Apache-2.0

package upgrade

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/node"
	"picot.dev/picot/agent/node/keys"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/retry"
)

// This file is the old agent's side of a takeover.

// takeoverFormat is the version of the takeover protocol. Raise it for an incompatible change to a message or
// the state page; the upgrade is then a cold start. A new field is compatible if an older build may ignore it, and
// its zero value is safe.
const takeoverFormat = 10

type hello struct {
	Format   int
	Node     string
	Geometry string
	Build    string
	// AutoWorkers is the number of workers in Geometry if the new agent accepts any other number too, and otherwise 0.
	AutoWorkers int
	// Always requests a takeover even if both agents are of the same build.
	Always bool
	// Leave asks the old agent to stop, so that the new one can start cold. If Instance is set, only the
	// agent with that instance ID stops.
	Leave    bool
	Instance string
	Home     environment
}

type offer struct {
	Refused string // the reason why the old agent refuses the takeover; empty if it agrees
	// SameBuild is true if the takeover is refused because both agents are of the same build.
	SameBuild bool
	// OtherNode is true if the takeover is refused because the agents have different node names.
	OtherNode bool
	// Elsewhere is true if the takeover is refused because the agents use different network namespaces or pin
	// directories.
	Elsewhere bool
	// Claim is true if the old agent also sends the descriptor of the abstract unix socket that keeps other
	// agents out of its network namespace. That socket is the lock of the namespace. The field cannot be renamed,
	// because gob matches the fields of two builds by name.
	Claim     bool
	Instance  string // a random ID of the old agent's process
	Function  uint16 // the value of the SRv6 function field in the old agent's SIDs
	Workers   int
	Transport model.Transport
	HashKey   packet.HashKey
	Ports     []manager.OpenPort
	Uplinks   []manager.OpenUplink
	PathMTUs  map[string]manager.PathMTU
}

// ready is the message in which the old agent lists its sockets. The list does not change during the
// takeover. After this message the old agent sends the sockets' file descriptors. It then sends the three
// file descriptors of the statePage that both agents share.
//
// The fields cannot be renamed, because gob matches the fields of two builds by name.
type ready struct {
	Handover fastpath.Offer
	Ports    []manager.OpenPort
	Uplinks  []manager.OpenUplink
	Sessions []keys.Offered
}

const (
	// messageTimeout is how long the old agent allows for reading a new agent's first message (the hello),
	// and for sending its answer (the offer).
	messageTimeout = 5 * time.Second
	// prepareTimeout is the longest time that the old agent pauses its event loop while the new one prepares. Its
	// workers keep forwarding.
	prepareTimeout = 10 * time.Second
	// freezeTimeout is how long the old agent's workers stay paused during a takeover. If the new agent has
	// not taken over by then, they resume forwarding.
	freezeTimeout = 2 * time.Second
)

// Server lets a new agent take over from the running one.
type Server struct {
	*Owner
	Engine *fastpath.Engine
	Node   *node.Node
	// InLoop runs a function in the agent's event loop. If Replaced returns true after the function has run,
	// the event loop must end.
	InLoop func(context.Context, func()) error

	hashed sync.Once
	id     string
}

// build returns this executable's buildID. It computes it only once.
func (a *Server) build() string {
	a.hashed.Do(func() { a.id = buildID() })
	return a.id
}

// Serve starts accepting takeover requests from new agents in the background. To shut it down, end ctx and
// then call stop, which closes the socket and waits for the open connections to finish.
func (a *Server) Serve(ctx context.Context) (stop func(), err error) {
	path := a.config.SocketPath()
	l, err := listen(path)
	if err != nil {
		return nil, fmt.Errorf("takeover socket: %w", err)
	}
	var conversations sync.WaitGroup
	conversations.Go(func() {
		for {
			conn, err := l.AcceptUnix()
			switch {
			case errors.Is(err, net.ErrClosed):
				return
			case err != nil:
				// Accepting a connection can fail temporarily, for example with too many open files, so retry
				// after a pause.
				a.config.Log.Warn("takeover socket", "error", err)
				retry.Sleep(ctx, acceptRetryDelay)
				continue
			}
			conversations.Go(func() {
				if err := a.serveTakeover(ctx, conn); err != nil {
					a.config.Log.Warn("takeover by a new agent failed", "error", err)
					_ = conn.Close()
				}
			})
		}
	})
	return func() {
		a.release(l, path)
		conversations.Wait()
	}, nil
}

// acceptRetryDelay is the pause after a connection that could not be accepted.
const acceptRetryDelay = time.Second

// serveTakeover runs the old agent's side of a takeover on one connection. Several new agents may be connected at
// once, so that one that is still syncing does not block the others; the first to finish preparing takes
// over. After a successful takeover the connection stays open until this agent has released all its
// resources.
func (a *Server) serveTakeover(ctx context.Context, conn *net.UnixConn) error {
	end := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer end()
	if err := conn.SetDeadline(time.Now().Add(messageTimeout)); err != nil {
		return err
	}
	var h hello
	if err := receiveMessage(conn, &h); err != nil {
		return fmt.Errorf("hello: %w", err)
	}
	if h.Leave {
		return a.leave(ctx, conn, h, end)
	}
	if !h.Always {
		// Compute and cache the build ID now, outside the event loop, because hashing the executable is slow.
		a.build()
	}
	var o offer
	// pins is the open, locked directory of the BPF pins. Its descriptor is sent to the new
	// agent below. The event loop closes this file if it has to recreate the directory. If that happens
	// before the descriptor is sent, the takeover fails.
	var pins *os.File
	if err := a.InLoop(ctx, func() { o, pins = a.offer(h), a.pins }); err != nil {
		return err
	}
	// Renew the connection's deadline, which may have passed during the wait for the event loop. The
	// following message must not time out, because the new agent cannot take over without it.
	if err := conn.SetDeadline(time.Now().Add(messageTimeout)); err != nil {
		return err
	}
	if err := sendMessage(conn, o); err != nil || o.Refused != "" {
		return errors.Join(err, errors.New(o.Refused))
	}
	fds := []int{a.Engine.Memory().FD(), int(pins.Fd())}
	if o.Claim {
		fds = append(fds, a.netnsLockFD())
	}
	if err := sendFDs(conn, fds); err != nil {
		return fmt.Errorf("memory: %w", err)
	}
	a.config.Log.Info("a new agent prepares to take over")
	// Remove the connection's deadline, because the new agent now lists the devices and objects, which can
	// take any time.
	if err := conn.SetDeadline(time.Time{}); err != nil {
		return err
	}
	var prepare string
	if err := receiveMessage(conn, &prepare); err != nil {
		return fmt.Errorf("the new agent gave up: %w", err)
	}
	end()
	var err error
	asked := a.InLoop(ctx, func() { err = a.transfer(conn) })
	return errors.Join(asked, err)
}

// leave stops this agent at the request of a new agent, which will then open its own sockets instead of
// taking these over. It ignores the request if it is meant for another agent, or if the new agent has
// disconnected meanwhile.
func (a *Server) leave(ctx context.Context, conn *net.UnixConn, h hello, end func() bool) error {
	elsewhere := h.Home.differs(environmentOf(&a.config))
	switch {
	case h.Node != a.config.NodeName:
		return fmt.Errorf("stop request from node %s, but this agent is node %s", h.Node, a.config.NodeName)
	case elsewhere != "":
		return fmt.Errorf("stop request: %w: %s", errElsewhere, elsewhere)
	case h.Instance != "" && h.Instance != a.config.Instance:
		return errors.New("stop request for the agent before this one")
	}
	end()
	late := false
	if err := a.InLoop(ctx, func() {
		late = hungUp(conn)
		if !late {
			a.successor = conn
		}
	}); err != nil {
		return err
	}
	if late {
		return errors.New("stop request, but the new agent is gone")
	}
	a.config.Log.Info("stopping for a cold start of the new agent")
	return nil
}

func (a *Server) offer(h hello) offer {
	o := offer{Instance: a.config.Instance, Function: a.Node.Function(), Transport: a.Node.Transport(), HashKey: a.Node.HashKey(), Claim: a.netnsLock != nil}
	elsewhere := h.Home.differs(environmentOf(&a.config))
	switch {
	case h.Node != a.config.NodeName:
		o.OtherNode = true
		o.Refused = fmt.Sprintf("the new agent is node %s, this agent is node %s", h.Node, a.config.NodeName)
	case elsewhere != "":
		o.Elsewhere = true
		o.Refused = elsewhere
	case h.Format != takeoverFormat:
		o.Refused = fmt.Sprintf("takeover format %d, this agent has %d", h.Format, takeoverFormat)
	case !h.Always && h.Build == a.build():
		o.SameBuild = true
		o.Refused = "same build"
	case !a.fits(h):
		o.Refused = fmt.Sprintf("geometry %s, this agent has %s", h.Geometry, a.Engine.Geometry())
	}
	if o.Refused != "" {
		return o
	}
	inv := a.Node.Inventory()
	o.Workers = len(a.Engine.Beats())
	o.Ports = inv.Ports
	o.Uplinks = inv.Uplinks
	o.PathMTUs = inv.PathMTUs
	return o
}

// fits reports whether the new agent can use this agent's frame memory and sockets.
func (a *Server) fits(h hello) bool {
	if h.AutoWorkers == 0 {
		return h.Geometry == a.Engine.Geometry()
	}
	c := a.config.Engine
	c.Workers = h.AutoWorkers
	return h.Geometry == c.Geometry()
}

// transfer sends the sockets to the new agent, waits until that agent is ready to forward, and then lets it
// take over the forwarding. transfer runs in the event loop, so no socket is opened or closed meanwhile. If
// the new agent does not confirm in time, this agent keeps forwarding.
func (a *Server) transfer(conn *net.UnixConn) (err error) {
	if err := conn.SetDeadline(time.Now().Add(prepareTimeout)); err != nil {
		return err
	}
	h, fds := a.Engine.Offer()
	page, err := newStatePage(h)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, page.close()) }()
	inv := a.Node.Inventory()
	r := ready{Handover: *h, Ports: inv.Ports, Uplinks: inv.Uplinks, Sessions: a.Node.Sessions()}
	if err := sendMessage(conn, r); err != nil {
		return err
	}
	if err := sendFDs(conn, append(fds, page.fds[:]...)); err != nil {
		return fmt.Errorf("sockets: %w", err)
	}
	var start string
	if err := receiveMessage(conn, &start); err != nil {
		return fmt.Errorf("the new agent does not get ready: %w", err)
	}
	return a.freeze(conn, page, len(fds))
}

func (a *Server) freeze(conn *net.UnixConn, page *statePage, sockets int) error {
	resume := a.Engine.Freeze(page.data, page.signal)
	since := time.Now() // Freeze may have kept forwarding for a while
	if err := awaitDone(conn); err != nil && page.take() {
		resume()
		return fmt.Errorf("forwarding resumed after a pause of %v: %w", time.Since(since), err)
	}
	a.takenOver = true
	a.config.Log.Info("taken over by a new agent", "sockets", sockets, "pause", time.Since(since).String())
	// Setting a.successor makes this agent's event loop end. The connection stays open until the last step of
	// Owner.Close. When it closes, the new agent knows that this agent has released everything.
	a.successor = conn
	return nil
}

// awaitDone waits for the message with which the new agent confirms that it forwards.
func awaitDone(conn *net.UnixConn) error {
	if _, err := poll(conn, unix.POLLIN, -1, freezeTimeout); err != nil {
		return err
	}
	// The message arrives in one piece. If this deadline passes anyway, the state page's token decides who forwards.
	if err := conn.SetDeadline(time.Now().Add(PollInterval)); err != nil {
		return err
	}
	var done string
	return receiveMessage(conn, &done)
}
