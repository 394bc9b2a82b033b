// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"testing"

	"picot.dev/picot/fastpath/table"
	. "picot.dev/picot/fastpath/walk/walktest"
)

func TestReplacingAPortResetsOnlyThatPort(t *testing.T) {
	r := newRig(t, Config{Workers: 1})
	for _, id := range []table.PortID{r.PortA, r.PortC} {
		r.deliver(r.kernels[id], UDPFrame(MACUnknown, MACA, false, 5, 30))
		r.accounted(id, 1)
	}
	r.Must(r.RemovePort(r.PortA.Index()))
	if fds := r.PortSockets(r.PortA.Index()); len(fds) != 0 {
		t.Errorf("the removed port has the sockets %v", fds)
	}
	r.plug(r.PortA)
	if r.Counters(r.PortA.Index()).RX != 0 || r.Counters(r.PortC.Index()).RX != 1 {
		t.Error("want new counters only for the replaced port")
	}
}
