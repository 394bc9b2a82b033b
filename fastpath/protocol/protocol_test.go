// SPDX-License-Identifier: Apache-2.0

package protocol_test

import (
	"testing"

	"picot.dev/picot/fastpath/protocol"
	"picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
)

func FuzzOf(f *testing.F) {
	for _, c := range walktest.PortCases(f) {
		f.Add(c.Frame)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var l packet.Layout
		if !packet.Parse(b, &l) {
			return
		}
		if id := protocol.Of(b, &l); (id.String() == "") != (id == protocol.Unknown) || (id.IsDiscovery() && l.Proto != packet.ProtoUDP) {
			t.Errorf("protocol %d, named %q, for %+v", id, id, l)
		}
	})
}
