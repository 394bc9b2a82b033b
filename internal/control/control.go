// SPDX-License-Identifier: Apache-2.0

// Package control is the client of a running agent's control socket, which serves HTTP with JSON bodies. It
// also ensures that a network namespace has only one agent. The functions are safe for concurrent use and
// keep no connection open between requests.
package control

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"picot.dev/picot/internal/control/status"
)

// DefaultRunDir is the default directory of the control socket.
const DefaultRunDir = "/run/picot"

// PodRunDir holds the sockets on which the controller and the OVN gateway answer their probes. Each pod has its own.
const PodRunDir = "/dev/shm"

// ErrNoAgent means that no agent listens on the control socket.
var ErrNoAgent = errors.New("no agent answers")

// responseTimeout limits the wait for the agent's response. It is longer than the five seconds that the agent
// waits for its own event loop, so that the agent can still report a hung loop.
const responseTimeout = 10 * time.Second

// Socket returns the path of the control socket in an agent's run directory.
func Socket(runDir string) string { return filepath.Join(runDir, "picot.sock") }

// errTimeout means that the agent accepted a request but did not respond in time.
var errTimeout = errors.New("it accepts the request but does not answer: restart it")

// Get requests a path, such as /status, from the agent in runDir and returns the response body. Paths that
// begin with /gateway are sent to the OVN gateway instead.
func Get(ctx context.Context, runDir, path string) ([]byte, error) {
	if strings.HasPrefix(path, "/gateway") {
		return getGateway(ctx, runDir, path, responseTimeout)
	}
	return get(ctx, runDir, path, responseTimeout)
}

// Post sends a command, such as /fdb/clear, to the agent in runDir and returns the response body. The
// command's parameters are in the query of path.
func Post(ctx context.Context, runDir, path string) ([]byte, error) {
	return request(ctx, http.MethodPost, runDir, path, nil, responseTimeout)
}

// Send posts v as JSON to the agent in runDir, waits at most wait, and returns the response body. If the
// agent rejects the request, Send returns both the body and an error.
func Send(ctx context.Context, runDir, path string, v any, wait time.Duration) ([]byte, error) {
	body, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	return request(ctx, http.MethodPost, runDir, path, body, wait)
}

func get(ctx context.Context, runDir, path string, wait time.Duration) ([]byte, error) {
	return request(ctx, http.MethodGet, runDir, path, nil, wait)
}

func request(ctx context.Context, method, runDir, path string, send []byte, wait time.Duration) ([]byte, error) {
	socket := Socket(runDir)
	ctx, cancel := context.WithTimeoutCause(ctx, wait, errTimeout)
	defer cancel()
	res, err := do(ctx, method, socket, path, send)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		return nil, requestError(ctx, socket, err)
	}
	if res.StatusCode != http.StatusOK {
		return body, fmt.Errorf("agent at %s: %w", socket, errors.New(strings.TrimSpace(string(body))))
	}
	return body, nil
}

// do sends a request to the socket and returns as soon as the response header has arrived.
func do(ctx context.Context, method, socket, path string, body []byte) (*http.Response, error) {
	client := http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "unix", socket)
		},
	}}
	req, err := http.NewRequestWithContext(ctx, method, "http://agent"+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	res, err := client.Do(req)
	if errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ECONNREFUSED) {
		return nil, fmt.Errorf("%w at %s: start one, or give its --run-dir", ErrNoAgent, socket)
	}
	if err != nil {
		return nil, requestError(ctx, socket, err)
	}
	return res, nil
}

// requestError wraps the error of a failed request with the socket's path and, where possible, a remedy.
func requestError(ctx context.Context, socket string, err error) error {
	if errors.Is(context.Cause(ctx), errTimeout) {
		err = errTimeout
	}
	if asked, ok := errors.AsType[*url.Error](err); ok {
		// Remove the request's URL from the error message, because the URL's host name is only a placeholder.
		err = asked.Err
	}
	// Only the user that runs the agent, normally root, may connect to the control socket.
	if errors.Is(err, fs.ErrPermission) {
		err = fmt.Errorf("%w: run this as root", fs.ErrPermission)
	}
	return fmt.Errorf("agent at %s: %w", socket, err)
}

// Status returns the status of the agent in runDir.
func Status(ctx context.Context, runDir string) (status.Status, error) {
	var s status.Status
	body, err := Get(ctx, runDir, "/status")
	if err != nil {
		return s, err
	}
	if err := json.Unmarshal(body, &s); err != nil {
		return s, fmt.Errorf("agent at %s: %w", Socket(runDir), err)
	}
	return s, nil
}

// SuccessorBlocked reports whether the pod that replaces the agent in runDir cannot start until that agent's pod has ended.
// It waits for at most wait, because that pod may not exist yet. Without an answer it returns false.
func SuccessorBlocked(ctx context.Context, runDir string, wait time.Duration) (blocked bool) {
	body, err := get(ctx, runDir, "/successor", wait)
	return err == nil && json.Unmarshal(body, &blocked) == nil && blocked
}
