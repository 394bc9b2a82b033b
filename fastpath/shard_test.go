// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/internal/testkit"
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

// The kernel drops a whole packet unless the fill ring has chunks for all of it.
func TestPortOfACrowdedShardCanReceiveTheLongestPacket(t *testing.T) {
	e, err := New(optiontest.Override(DefaultConfig(), Config{MaxPorts: 8, PortsPerShard: 8, ChunksPerShard: 8 * minShare}))
	testkit.Must(t, err)
	xs, _ := xsktest.New(t, e.Memory(), e.Memory().Shard(0), xsk.Options{})
	unused, err := unix.Eventfd(0, unix.EFD_CLOEXEC) // a real packet socket would need root
	testkit.Must(t, err)
	testkit.Must(t, e.AddWholePort(1, Place{}, xs, xsk.PacketFromFD(unused)))
	if n := e.Frames().Fill; n < maxParts {
		t.Errorf("the port has %d chunks to receive into, want at least %d", n, maxParts)
	}
	testkit.Must(t, e.Stop())
}
