// SPDX-License-Identifier: Apache-2.0

package bridge

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
)

// ofproto/trace answers only in text, in which these are two actions. The tests of package gateway compare the count
// with a real switch.
const (
	normalAction   = " NORMAL\n"
	resubmitAction = "resubmit("
)

// Resubmits returns how many extra flow table look-ups (OpenFlow resubmits) the bridge makes for a frame before
// the action NORMAL, which may send it to another router. It only traces the frame, and does not send it.
func (d *Driver) Resubmits(ctx context.Context, frame string) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	text, err := d.control(ctx, "ofproto/trace", d.opt.Bridge, frame)
	text, _, _ = strings.Cut(text, normalAction)
	return strings.Count(text, resubmitAction), err
}

// control sends one JSON-RPC command to ovs-vswitchd's control socket, as ovs-appctl(8) does.
func (d *Driver) control(ctx context.Context, method string, params ...string) (string, error) {
	var dialer net.Dialer
	c, err := dialer.DialContext(ctx, "unix", controlSocket(filepath.Dir(d.opt.Socket)))
	if err != nil {
		return "", d.connError(method, err)
	}
	defer c.Close()
	if deadline, ok := ctx.Deadline(); ok {
		if err := c.SetDeadline(deadline); err != nil {
			return "", d.connError(method, err)
		}
	}
	var reply struct {
		Result string `json:"result"`
		Error  any    `json:"error"`
	}
	request := map[string]any{"id": 0, "method": method, "params": params}
	if err := errors.Join(json.NewEncoder(c).Encode(request), json.NewDecoder(c).Decode(&reply)); err != nil {
		return "", d.connError(method, err)
	}
	if reply.Error != nil {
		return "", fmt.Errorf("bridge %s: %s: %w: %s", d.opt.Bridge, method, ErrRejected, strings.TrimSpace(fmt.Sprint(reply.Error)))
	}
	return reply.Result, nil
}

// controlSocket returns the path of ovs-vswitchd's control socket in dir. The socket's name contains the
// process ID from the pidfile.
func controlSocket(dir string) string {
	if pid, err := os.ReadFile(filepath.Join(dir, "ovs-vswitchd.pid")); err == nil {
		path := filepath.Join(dir, "ovs-vswitchd."+strings.TrimSpace(string(pid))+".ctl")
		if _, err := os.Stat(path); err == nil {
			return path
		}
	}
	return filepath.Join(dir, "ovs-vswitchd.ctl")
}
