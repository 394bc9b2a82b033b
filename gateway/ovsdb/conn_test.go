// SPDX-License-Identifier: Apache-2.0

package ovsdb

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

// receive starts a conn, and sends it one message. It returns the server's end of the connection.
func receive(t *testing.T, message string) (*conn, net.Conn) {
	t.Helper()
	client, server := net.Pipe()
	s := &Session{}
	c := newConn(testkit.Context(t), client, map[string]func(json.RawMessage) error{"update2": s.update})
	_, err := io.WriteString(server, message)
	testkit.Must(t, err)
	return c, server
}

// A server closes a TCP connection on which its echo requests get no answer (RFC 7047 section 4.1.11).
func TestEchoIsAnswered(t *testing.T) {
	_, server := receive(t, `{"id":"echo","method":"echo","params":[]}`)
	var answer json.RawMessage
	testkit.Must(t, json.NewDecoder(server).Decode(&answer))
	if want := `{"id":"echo","result":[],"error":null}`; string(answer) != want {
		t.Fatalf("got %s, want %s", answer, want)
	}
}

func TestInvalidMessageEndsTheConnection(t *testing.T) {
	for message, want := range map[string]string{
		`{"greeting":1}`: "address of an OVSDB server",
		`{"id":null,"method":"update2","params":[]}`:      "0 parameters",
		`{"id":null,"method":"update2","params":["a",1]}`: "decode an update",
	} {
		c, server := receive(t, message)
		_, err := io.ReadAll(server)
		testkit.Must(t, err)
		if err := context.Cause(c.alive); !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %q, want %q", message, err, want)
		}
	}
}
