// SPDX-License-Identifier: Apache-2.0

package dhcp

import (
	"testing"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/testkit"
)

func TestScheduleNoticesAChangeOfOnlyAPortOrANetwork(t *testing.T) {
	f := newFixture()
	b := table.NewBuilder()
	testkit.Must(t, b.SetNetwork(f.network), b.SetPort(f.port))
	var s schedule
	s.update(b.Snapshot())
	f.network.MTU = 1300
	testkit.Must(t, b.SetNetwork(f.network))
	if s.isFor(b.Snapshot()) {
		t.Error("the new MTU is not advertised")
	}
	s.update(b.Snapshot())
	b.DeletePort(f.port.ID)
	if s.isFor(b.Snapshot()) {
		t.Error("the deleted port still gets advertisements")
	}
}
