// SPDX-License-Identifier: Apache-2.0

// Package server serves picot pcap on the agent's control socket.
//
// Each capture is one HTTP request on the control socket. The request's goroutine is the only reader of the
// frames that the workers capture. The event loop starts the capture, and stops it when the client
// disconnects, is too slow or asks to stop, when the frame count or duration is reached, or when the port is
// removed.
package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"picot.dev/picot/agent/capture"
	"picot.dev/picot/agent/node/ports"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/panics"
)

const (
	// captureEvery is the interval at which captured frames are read from the workers. It is short, so that
	// the workers' capture buffers do not fill up.
	captureEvery = 2 * time.Millisecond
	// With a snaplen of at most headersSnaplen bytes, those buffers hold several times as many frames. They are then
	// read every headersEvery, because each read takes CPU time from the workloads.
	headersSnaplen = 256
	headersEvery   = 10 * time.Millisecond
	// readWithin is how long a capture client may stop reading before the agent ends the capture.
	readWithin = 10 * time.Second
	// lookupInterval limits how often a running capture asks the agent for the endpoint names of the ports.
	// The capture asks when it sees a port that was added after it started.
	lookupInterval = time.Second
)

// Node is the part of the agent's state that a capture needs. The server calls it only in the event loop.
type Node interface {
	NetworkID(name string) (table.NetworkID, bool)
	Ports() map[string]ports.Port
	UplinkNames() []string
}

// Server runs one capture at a time. Set all exported fields before calling Handle.
type Server struct {
	NodeName  string
	Transport model.Transport
	Node      Node
	Engine    *fastpath.Engine
	Log       *slog.Logger
	Guard     *panics.Guard
	// InLoop runs f in the agent's event loop and waits for it. It fails if ctx ends first.
	InLoop func(ctx context.Context, f func()) error
	// ForRequest is InLoop for a handler. If f cannot run, it answers the request and returns false.
	ForRequest func(w http.ResponseWriter, r *http.Request, f func()) bool

	// running is the running capture, or nil. Only the event loop uses this field.
	running *capturing
}

// capturing is the state of a running capture.
type capturing struct {
	*ledger.Capture
	request capture.Request
	device  ledger.Device // the device to capture; the zero value means all devices
	since   time.Time
	stop    chan struct{}

	// Once the packet capture has started, only the goroutine that serves its HTTP request uses the following
	// fields.
	server     *Server
	ctx        context.Context // this context is cancelled when the agent stops
	uplinks    []string
	endpoints  map[table.PortID]string
	lastLookup time.Time
}

// Handle registers the handlers. All captures end when ctx ends.
func (s *Server) Handle(ctx context.Context, mux *http.ServeMux) {
	mux.HandleFunc("GET /capture", func(w http.ResponseWriter, r *http.Request) { s.serveCapture(ctx, w, r) })
	mux.HandleFunc("POST /capture/stop", func(w http.ResponseWriter, r *http.Request) {
		found := false
		if !s.ForRequest(w, r, func() {
			if c := s.running; c != nil && c.request.ID != "" && c.request.ID == r.URL.Query().Get("id") {
				found = true
				select {
				case c.stop <- struct{}{}:
				default: // another request to stop the capture is already pending
				}
			}
		}) {
			return
		}
		if !found {
			http.Error(w, "no such capture: it has already ended", http.StatusNotFound)
		}
	})
}

func (s *Server) serveCapture(ctx context.Context, w http.ResponseWriter, r *http.Request) {
	request, err := capture.ParseQuery(r.URL.Query())
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	var c *capturing
	if !s.ForRequest(w, r, func() { c, err = s.startCapture(ctx, request) }) {
		return
	}
	if err != nil {
		code := http.StatusBadRequest
		if errors.Is(err, fastpath.ErrCapturing) {
			code = http.StatusConflict
		}
		http.Error(w, err.Error(), code)
		return
	}
	s.Log.Info("capture started", "filter", request.Query().Encode())
	why, err := c.serve(r.Context(), w)
	s.Log.Info("capture ended", "why", why, "error", err)
}

// startCapture starts a capture in the workers. Only the event loop may call it.
func (s *Server) startCapture(ctx context.Context, r capture.Request) (*capturing, error) {
	if c := s.running; c != nil {
		return nil, fmt.Errorf("%w since %s: stop it first", fastpath.ErrCapturing, c.since.Format(time.TimeOnly))
	}
	o := r.Options()
	if r.Network != "" {
		id, ok := s.Node.NetworkID(r.Network)
		if !ok {
			return nil, fmt.Errorf(`%w: --network %q: no such network on node %s: choose one of "picot show fdb"`, capture.ErrRequest, r.Network, s.NodeName)
		}
		o.Network = id
	}
	if r.Port != "" {
		d, ok := s.deviceOf(r.Port)
		if !ok {
			return nil, fmt.Errorf("%w: --port %q: %s", capture.ErrRequest, r.Port, s.whyNoDevice(r.Port))
		}
		o.Device = d
	}
	c := &capturing{request: r, device: o.Device, since: time.Now(), stop: make(chan struct{}, 1), server: s, ctx: ctx, endpoints: s.endpointNames()}
	c.uplinks = s.Node.UplinkNames()
	var err error
	c.Capture, err = s.Engine.StartCapture(o)
	if err != nil {
		return nil, err
	}
	s.running = c
	return c, nil
}

// deviceOf returns the port with the given device or endpoint name, or the transport's uplink with that name.
func (s *Server) deviceOf(name string) (ledger.Device, bool) {
	for device, p := range s.Node.Ports() {
		if p.ID != 0 && (device == name || p.Endpoint.String() == name) {
			return ledger.PortDevice(p.ID), true
		}
	}
	if s.Transport == model.UDP {
		return ledger.UplinkDevice(s.Engine.UDPUplink()), name == status.UDPUplink
	}
	i := slices.Index(s.Node.UplinkNames(), name)
	return ledger.UplinkDevice(i), i >= 0
}

// whyNoDevice explains why deviceOf has refused a name, and what to use instead.
func (s *Server) whyNoDevice(name string) string {
	uplinks := s.Node.UplinkNames()
	if slices.Contains(uplinks, name) {
		return fmt.Sprintf("node %s uses the UDP transport, whose packets picot does not read from this device: use --port %s", s.NodeName, status.UDPUplink)
	}
	if name == status.UDPUplink {
		return fmt.Sprintf("node %s uses native SRv6: choose an uplink of [%s]", s.NodeName, strings.Join(uplinks, " "))
	}
	remedy := `choose one of "picot show ports"`
	if _, err := strconv.ParseUint(name, 10, 16); err == nil {
		remedy = "for a TCP or UDP port, use --l4-port " + name
	}
	return fmt.Sprintf("no such port or uplink on node %s: %s", s.NodeName, remedy)
}

func (s *Server) endpointNames() map[table.PortID]string {
	names := map[table.PortID]string{}
	for _, p := range s.Node.Ports() {
		if p.ID != 0 {
			names[p.ID] = p.Endpoint.String()
		}
	}
	return names
}

// end stops the packet capture in the workers. It returns when the capture has stopped or the agent is
// shutting down.
func (c *capturing) end() {
	_ = c.server.InLoop(c.ctx, func() {
		if c.server.running == c {
			c.server.Engine.EndCapture(c.Capture)
			c.server.running = nil
		}
	})
}

// serve streams the capture to the client and returns the reason why the capture ended. The workers have
// stopped capturing when serve returns.
func (c *capturing) serve(ctx context.Context, w http.ResponseWriter) (why string, err error) {
	ended := false
	defer func() {
		if !ended {
			c.end()
		}
	}()
	h := w.Header()
	h.Set("Content-Type", "application/x-pcapng")
	h.Set("Trailer", status.CaptureEnd+", "+status.CaptureFrames+", "+status.CaptureMissed)
	out := &deadlineWriter{w, http.NewResponseController(w)}
	first := c.device
	if first == (ledger.Device{}) {
		first = ledger.UplinkDevice(0)
	}
	file, err := capture.NewWriter(out, c.request, c, c.server.NodeName, first)
	if err == nil {
		err = out.flush()
	}
	if err == nil {
		why, err = c.copy(ctx, file, out)
	}
	if err != nil {
		return "the reader disconnected, or read nothing for " + readWithin.String(), err
	}
	c.end()
	ended = true
	if err := c.drain(file); err != nil {
		return why, err
	}
	var missed uint64
	c.Missed(func(_ bool, _ int, frames uint64) { missed += frames })
	h.Set(status.CaptureEnd, why)
	h.Set(status.CaptureFrames, strconv.FormatUint(file.Frames(), 10))
	h.Set(status.CaptureMissed, strconv.FormatUint(missed, 10))
	return why, errors.Join(file.Close(c.Missed), out.flush())
}

// copy writes the captured frames to the client until the capture ends, and returns the reason for the end.
func (c *capturing) copy(ctx context.Context, file *capture.Writer, out *deadlineWriter) (why string, err error) {
	every := captureEvery
	if c.request.Snaplen <= headersSnaplen {
		every = headersEvery
	}
	tick := time.NewTicker(every)
	defer tick.Stop()
	var over <-chan time.Time
	if c.request.Duration > 0 {
		over = time.After(c.request.Duration)
	}
	for {
		select {
		case <-ctx.Done():
			return "", ctx.Err()
		case <-c.ctx.Done():
			return "the agent stopped", nil
		case <-c.stop:
			return "stopped", nil
		case <-over:
			return "duration", nil
		case <-tick.C:
		}
		before := file.Frames()
		if err := c.drain(file); err != nil {
			return "", err
		}
		if file.Frames() > before {
			if err := errors.Join(file.Flush(), out.flush()); err != nil {
				return "", err
			}
		}
		if p := c.Panic(); p != nil {
			c.server.Guard.Record("GET /capture", p.Value, func() []byte { return p.Stack })
			return "it has hit a bug in picot; see the agent's log", nil
		}
		if file.Full() {
			return "count", nil
		}
		if c.gone() {
			return "port " + c.request.Port + " is gone", nil
		}
	}
}

func (c *capturing) drain(file *capture.Writer) (err error) {
	c.Drain(func(r *ledger.Captured) {
		if err == nil {
			err = file.Write(r)
		}
	})
	return err
}

// gone reports whether the capture is limited to one port and that port has been removed.
func (c *capturing) gone() bool {
	id := c.device.Port
	if id == 0 {
		return false
	}
	s := c.Snapshot()
	return id.Index() >= len(s.Ports) || s.Ports[id.Index()].ID != id
}

// Snapshot returns the current forwarding tables, from which a capture.Writer reads port and network names.
func (c *capturing) Snapshot() *table.Snapshot { return c.server.Engine.Published() }

// Uplink returns the name of the uplink with the given index. The UDP transport follows the devices.
func (c *capturing) Uplink(number int) string {
	if number < len(c.uplinks) {
		return c.uplinks[number]
	}
	return status.UDPUplink
}

// Endpoint returns the name of a port's endpoint. For an unknown port it asks the event loop, at most once
// per lookupInterval.
func (c *capturing) Endpoint(id table.PortID) string {
	if name, ok := c.endpoints[id]; ok || time.Since(c.lastLookup) < lookupInterval {
		return name
	}
	// Measure lookupInterval from the end of this lookup. Otherwise a lookup that timed out on a busy event
	// loop would be repeated immediately.
	defer func() { c.lastLookup = time.Now() }()
	ctx, cancel := context.WithTimeout(c.ctx, lookupInterval)
	defer cancel()
	var names map[table.PortID]string
	if c.server.InLoop(ctx, func() { names = c.server.endpointNames() }) == nil {
		c.endpoints = names
	}
	return c.endpoints[id]
}

// deadlineWriter is an HTTP response writer whose writes fail if the client reads nothing for readWithin.
type deadlineWriter struct {
	http.ResponseWriter
	control *http.ResponseController
}

func (p *deadlineWriter) Write(b []byte) (int, error) {
	if err := p.control.SetWriteDeadline(time.Now().Add(readWithin)); err != nil {
		return 0, err
	}
	return p.ResponseWriter.Write(b)
}

func (p *deadlineWriter) flush() error {
	return errors.Join(p.control.SetWriteDeadline(time.Now().Add(readWithin)), p.control.Flush())
}
