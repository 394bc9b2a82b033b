// SPDX-License-Identifier: Apache-2.0

package udp

import (
	"testing"

	"picot.dev/picot/internal/savedtest"
	"picot.dev/picot/internal/testkit"
)

func TestSavedOrderOfDescriptors(t *testing.T) {
	testkit.RequireRoot(t)
	f, err := newFilter()
	testkit.Must(t, err)
	defer f.prefixes.Close()
	defer f.counts.Close()
	s := Sockets{bound: []int{-1}, Send: []int{-2}, filter: f}
	names := map[int]string{-1: "bound", -2: "sending", f.prefixes.FD(): "prefixes", f.counts.FD(): "counts"}
	var order []string
	for _, fd := range s.FDs() {
		order = append(order, names[fd])
	}
	savedtest.Want(t, "descriptors", map[string]any{
		"order": order, "all": Descriptors, "bound": boundSockets, "handshakes": handshakeSocket, "drops": dropSocket,
	})
}
