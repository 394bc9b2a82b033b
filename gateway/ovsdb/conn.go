// SPDX-License-Identifier: Apache-2.0

package ovsdb

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/cenkalti/rpc2"
	"github.com/cenkalti/rpc2/jsonrpc"
)

// conn is a JSON-RPC connection to an OVSDB server (RFC 7047 section 4). Any failure ends it.
type conn struct {
	rpc *rpc2.Client
	// alive ends with the connection, and its cause is the reason.
	alive context.Context
	// fail ends the connection and records the reason. Later calls have no effect.
	fail context.CancelCauseFunc
}

// newConn takes ownership of socket, and closes it when ctx ends or the connection fails. For each notification
// of a monitor, it calls the handler of that method with the table updates. Handlers run one at a time, in the
// order of the notifications, and an error of a handler ends the connection.
func newConn(ctx context.Context, socket net.Conn, handlers map[string]func(updates json.RawMessage) error) *conn {
	c := &conn{rpc: rpc2.NewClientWithCodec(jsonrpc.NewJSONCodec(socket))}
	c.alive, c.fail = context.WithCancelCause(ctx)
	context.AfterFunc(c.alive, func() { socket.Close() })
	c.rpc.SetBlocking(true)
	c.rpc.Handle("echo", func(_ *rpc2.Client, params []any, reply *[]any) error {
		*reply = params
		return nil
	})
	for method, handle := range handlers {
		c.rpc.Handle(method, func(_ *rpc2.Client, params []json.RawMessage, _ *[]any) error {
			// The parameters are the monitor's ID and the table updates (RFC 7047 section 4.1.6).
			if len(params) != 2 {
				c.fail(fmt.Errorf("notification %s has %d parameters, want 2", method, len(params)))
			} else if err := handle(params[1]); err != nil {
				c.fail(err)
			}
			return nil
		})
	}
	go c.read()
	return c
}

// read processes the server's messages until the connection ends.
func (c *conn) read() {
	defer func() {
		// rpc2 v1.0.8 panics on a JSON object without a method and an ID, which only another service sends.
		if r := recover(); r != nil {
			c.fail(fmt.Errorf("process a message: %v: check that this is the address of an OVSDB server", r))
		}
	}()
	c.rpc.Run()
	c.fail(errors.New("connection lost"))
}

// call sends a request and decodes the answer into reply. If ctx ends or the timeout passes first, call ends the
// connection, which also interrupts a write to a server that does not read. After an error the caller must not
// read reply, because the decoder may still be writing it.
func (c *conn) call(ctx context.Context, timeout time.Duration, method string, params []any, reply any) error {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("no answer within %v: %w", timeout, context.DeadlineExceeded))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { c.fail(context.Cause(ctx)) })
	defer stop()
	if err := c.rpc.CallWithContext(c.alive, method, params, reply); err != nil {
		c.fail(err)
		return context.Cause(c.alive)
	}
	return nil
}
