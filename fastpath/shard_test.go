// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"testing"

	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xsktest"
)

// Several ports share the frame buffers of one shard, and the port that is added last still gets its share. Idle ports
// never return buffers, so the earlier ports must not take the buffers that later or busy ports need.
func TestLastPortOfAShardHasItsShare(t *testing.T) {
	const seats = fullShard
	e, err := New(optiontest.Override(DefaultConfig(), Config{Workers: 1, MaxPorts: seats}))
	if err != nil {
		t.Fatal(err)
	}
	for port := 1; port <= seats; port++ {
		at, err := e.Place()
		if err != nil {
			t.Fatal(err)
		}
		xs, _ := xsktest.New(t, e.Memory(), e.Memory().Shard(at.Shard), xsk.Options{})
		if err := e.AddPort(port, 0, at, xs); err != nil {
			t.Fatal(err)
		}
	}
	socks, err := e.Sockets()
	if err != nil {
		t.Fatal(err)
	}
	const share = 512 // the number of buffers that an idle port gets at the start
	for _, s := range socks {
		if s.Filled < share {
			t.Errorf("idle port %d in shard %d has %d frames to receive into, want %d", s.Port, s.Shard, s.Filled, share)
		}
	}
	if free := e.Audit().Free; free < xsk.DefaultChunksPerShard/8 {
		t.Errorf("only %d buffers are left for frames in flight", free)
	}
	if err := e.Stop(); err != nil {
		t.Error(err)
	}
}
